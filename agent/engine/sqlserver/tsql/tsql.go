// Package tsql builds the administrative T-SQL that sets up, examines and removes mirroring sessions and availability
// groups, for SQL Server 2017 to 2025 on Linux and Windows.
//
// Every function quotes the names and values it is given. Each statement is one batch that runs in master and needs no
// session state, so it can be sent on any connection or printed for a person to run.
package tsql

import (
	"encoding/hex"
	"fmt"
	"strings"
)

// Statement is one batch of T-SQL.
type Statement struct {
	Text string
	// Secrets are the parts of Text that must not be logged or recorded, exactly as they appear in it.
	Secrets []string
}

// Rows is a result set. Each row maps column names to the driver's values; NULL is nil.
type Rows []map[string]any

// Hidden replaces a secret in text that is shown or recorded.
const Hidden = "<secret>"

// String returns the text with every secret replaced by Hidden, so that printing a statement reveals none.
func (s Statement) String() string {
	text := s.Text
	for _, secret := range s.Secrets {
		if secret != "" {
			text = strings.ReplaceAll(text, secret, Hidden)
		}
	}
	return text
}

// Name quotes an identifier.
func Name(name string) string { return "[" + strings.ReplaceAll(name, "]", "]]") + "]" }

// Literal quotes a Unicode string.
func Literal(text string) string { return "N'" + strings.ReplaceAll(text, "'", "''") + "'" }

// Bytes decodes a binary column, which the queries of this package return as 0x and hexadecimal digits.
func Bytes(value any) ([]byte, error) {
	text, _ := value.(string)
	digits, ok := strings.CutPrefix(text, "0x")
	decoded, err := hex.DecodeString(digits)
	if !ok || err != nil || len(decoded) == 0 {
		return nil, fmt.Errorf("expected a binary value from SQL Server, got %v", value)
	}
	return decoded, nil
}

func statement(format string, args ...any) Statement {
	return Statement{Text: fmt.Sprintf(format, args...)}
}

// withPassword marks the password, which the text must contain as a Literal.
func (s Statement) withPassword(password string) Statement {
	s.Secrets = append(s.Secrets, Literal(password))
	return s
}

// inDatabase runs a batch in another database without changing the session's.
func inDatabase(database, batch string) Statement {
	return statement("EXEC %s.sys.sp_executesql %s", Name(database), Literal(batch))
}
