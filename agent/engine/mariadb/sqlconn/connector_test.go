//go:build linux

package sqlconn

import (
	"context"
	"database/sql/driver"
	"errors"
	"strings"
	"testing"

	"github.com/go-sql-driver/mysql"
)

// errSetUp ends a session's setup after its settings.
var errSetUp = errors.New("all settings were applied")

// serverWithout is a connection to a server that does not know one variable.
type serverWithout struct {
	driver.Conn
	variable string
}

func (s serverWithout) ExecContext(_ context.Context, text string, _ []driver.NamedValue) (driver.Result, error) {
	if strings.Contains(text, s.variable) {
		return nil, &mysql.MySQLError{Number: CodeNoVariable}
	}
	return driver.ResultNoRows, nil
}

func (serverWithout) QueryContext(context.Context, string, []driver.NamedValue) (driver.Rows, error) {
	return nil, errSetUp
}

// TestRemovedVariable checks that a session tolerates the variable that MariaDB 12 has removed, and no other.
func TestRemovedVariable(t *testing.T) {
	for variable, want := range map[string]bool{"big_tables": true, "sql_select_limit": false} {
		c := connector{session: &Session{}, settings: sessionSettings()}
		if err := c.initSession(t.Context(), serverWithout{variable: variable}); errors.Is(err, errSetUp) != want {
			t.Errorf("without %s: got %v, want a session: %v", variable, err, want)
		}
	}
}
