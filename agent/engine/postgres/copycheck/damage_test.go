//go:build linux

package copycheck

import (
	"fmt"
	"io"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

func TestSuggestsDamage(t *testing.T) {
	answer := func(severity, code, file string) *pgconn.PgError {
		return &pgconn.PgError{SeverityUnlocalized: severity, Code: code, File: file}
	}
	for name, c := range map[string]struct {
		err  error
		want bool
	}{
		"invalid page":          {answer("ERROR", "XX001", "bufmgr.c"), true},
		"lost catalog row":      {answer("ERROR", "42883", "parse_func.c"), true},
		"zeroed index at login": {answer("FATAL", "XX002", "nbtpage.c"), true},
		"lost shared memory":    {sqlconn.UnusableError{Cause: answer("FATAL", "58P01", "dsm_impl.c")}, true},
		"lock timeout":          {answer("ERROR", "55P03", "postgres.c"), false},
		"recovery conflict":     {answer("ERROR", "40001", "postgres.c"), false},
		"out of memory":         {answer("ERROR", "53200", "mcxt.c"), false},
		"pg_hba.conf":           {answer("FATAL", "28000", "auth.c"), false},
		"connection limit":      {answer("FATAL", "53300", "proc.c"), false},
		"missing locale":        {answer("FATAL", "XX000", "postinit.c"), false},
		"missing library":       {sqlconn.UnusableError{Cause: answer("FATAL", "58P01", "dfmgr.c")}, false},
		"an extension refuses":  {answer("FATAL", "XX000", "credcheck.c"), false},
		"lost connection":       {io.ErrUnexpectedEOF, false},
	} {
		if got := SuggestsDamage(fmt.Errorf("query: %w", c.err)); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
