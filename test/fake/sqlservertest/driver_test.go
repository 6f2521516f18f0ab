package sqlservertest_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	mssql "github.com/microsoft/go-mssqldb"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/test/fake/sqlservertest"
)

// longPartnerTimeout is 20 s, as a fake second is 40 ms, so that a briefly paused machine does not disconnect the
// partners. A crash is detected immediately.
const longPartnerTimeout = 500

// fastOptions returns options for instances that quickly detect an unreachable partner.
func fastOptions() sqlservertest.Options {
	return sqlservertest.Options{Ping: 20 * time.Millisecond, Second: 40 * time.Millisecond}
}

func numberOf(err error) int32 {
	e, _ := errors.AsType[mssql.Error](err)
	return e.Number
}

func execSQL(t *testing.T, db *sql.DB, statement string, args ...any) int64 {
	t.Helper()
	r, err := db.ExecContext(t.Context(), statement, args...)
	if err != nil {
		t.Fatalf("%s: %v", statement, err)
	}
	n, err := r.RowsAffected()
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func queryTexts(t *testing.T, db *sql.DB, query string, args ...any) []string {
	t.Helper()
	rows, err := db.QueryContext(t.Context(), query, args...)
	if err != nil {
		t.Fatalf("%s: %v", query, err)
	}
	defer rows.Close()
	columns, err := rows.Columns()
	if err != nil {
		t.Fatal(err)
	}
	all := []string{}
	for rows.Next() {
		values := make([]sql.NullString, len(columns))
		into := make([]any, len(columns))
		for i := range values {
			into[i] = &values[i]
		}
		if err := rows.Scan(into...); err != nil {
			t.Fatal(err)
		}
		var line []string
		for _, v := range values {
			if !v.Valid {
				v.String = "NULL"
			}
			line = append(line, v.String)
		}
		all = append(all, strings.Join(line, "|"))
	}
	if err := rows.Err(); err != nil {
		t.Fatal(err)
	}
	return all
}

func want(t *testing.T, what string, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s: got %q, want %q", what, got, want)
	}
}

func TestTables(t *testing.T) {
	i := sqlservertest.Start(t, fastOptions())
	i.Exec(t, "CREATE DATABASE [app]", "CREATE TABLE [app].[dbo].[t] (v nvarchar(200) NOT NULL)")
	db := i.DB(t, "app")
	for value, row := range map[string]string{"N'it''s'": "it's", "7": "7"} {
		if n := execSQL(t, db, "INSERT INTO t VALUES ("+value+")"); n != 1 {
			t.Errorf("%d rows affected, want 1", n)
		}
		rows := queryTexts(t, db, "SELECT v FROM app..t")
		want(t, value, rows[len(rows)-1:], row)
	}
	for _, long := range []string{"한글", strings.Repeat("y", 9000)} {
		execSQL(t, db, "INSERT INTO dbo.t VALUES (@p1)", long)
		rows := queryTexts(t, db, "SELECT v FROM t")
		want(t, "a parameter", rows[len(rows)-1:], long)
	}
}

func TestErrors(t *testing.T) {
	i := sqlservertest.Start(t, fastOptions())
	i.Exec(t, "CREATE DATABASE app", "CREATE TABLE app.dbo.t (v int)")
	db := i.DB(t, "master")
	for _, c := range []struct {
		statement string
		number    int32
		message   string
	}{
		{"SELEKT 1", 102, "SELEKT 1"},
		{"SELECT naam FROM sys.databases", 207, "naam"},
		{"SELECT name FROM sys.databases WHERE owner_sid = 1", 208, "sys.databases WHERE"},
		{"SELECT v FROM app.dbo.nothing", 208, "nothing"},
		{"SELECT v FROM nowhere..t", 911, "nowhere"},
		{"INSERT INTO app..nothing VALUES (1)", 208, "nothing"},
		{"CREATE TABLE app.dbo.T (v int)", 2714, "t"},
		{"CREATE DATABASE APP", 1801, ""},
		{"SELECT 'x", 102, "x"},
		{"ALTER DATABASE app SET PARTNER FAILOVER", 1416, "app"},
		{"ALTER DATABASE app SET PARTNER FAILOVR", 102, "FAILOVR"},
	} {
		_, err := db.ExecContext(t.Context(), c.statement)
		if numberOf(err) != c.number || !strings.Contains(err.Error(), c.message) {
			t.Errorf("%.60s: got error %d %v, want %d with %q", c.statement, numberOf(err), err, c.number, c.message)
		}
	}
	want(t, "after the errors", queryTexts(t, db, "SELECT 1"), "1")
}

// The fake supports every statement of the engines. A statement may fail because of the instance's state, but not
// with a syntax error, an unknown name or a malformed response.
func TestEveryStatementOfTheEngines(t *testing.T) {
	a, b := sqlservertest.Start(t, fastOptions()), sqlservertest.Start(t, fastOptions())
	sqlservertest.Mirror(t, []string{"rtcxds"}, a, b, nil, longPartnerTimeout)
	a.Exec(t, "CREATE TABLE rtcxds.witness_agent.probe (id tinyint NOT NULL PRIMARY KEY, beat bigint NOT NULL)")
	state := func(i *sqlservertest.Instance) string {
		for _, r := range i.Model().Mirroring() {
			if r.Database == "rtcxds" {
				return r.RoleDesc + " " + r.Desc
			}
		}
		return "not mirrored"
	}
	for _, s := range sqlserver.Statements() {
		var args []any
		if strings.Contains(s.Text(), "@p1") {
			args = append(args, "lync")
		}
		_, err := a.DB(t, "master").ExecContext(t.Context(), s.Text(), args...)
		switch number := numberOf(err); number {
		case 102, 207, 208, 50000:
			t.Errorf("%s\nis not understood: %v", s.Text(), err)
		default:
			t.Logf("%.80s: %v", s.Text(), err)
		}
		if s == sqlserver.PartnerFailover("rtcxds") {
			// The roles switch after the response. Until the mirror connects to its new principal, service could be
			// forced on it, and a later statement stops their endpoint.
			sqlservertest.Eventually(t, "a follows b", func() (bool, string) {
				got := state(a) + ", " + state(b)
				return got == "MIRROR SYNCHRONIZED, PRINCIPAL SYNCHRONIZED", got
			})
		}
	}
	// The probe table was replicated too.
	b.Exec(t, sqlserver.WriteProbe("rtcxds").Text())
}

// A client can cancel a waiting commit, and the connection stays usable.
func TestAttention(t *testing.T) {
	a, b := sqlservertest.Start(t, fastOptions()), sqlservertest.Start(t, fastOptions())
	sqlservertest.Mirror(t, []string{"app"}, a, b, nil, 1000)
	db := a.DB(t, "app")
	one, err := db.Conn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer one.Close()
	a.Knobs().Cut(b.Endpoint(), true, true)
	// The driver discards the connection after a deadline, but not after a cancellation.
	ctx, cancel := context.WithCancel(t.Context())
	waiting := make(chan error, 1)
	go func() {
		_, err := one.ExecContext(ctx, "INSERT INTO t VALUES (1)")
		waiting <- err
	}()
	sqlservertest.Eventually(t, "the commit waits", func() (bool, string) {
		rows, err := a.Model().Select("app", "t")
		return len(rows) == 1, fmt.Sprint(rows, err)
	})
	cancel()
	if err := <-waiting; !errors.Is(err, context.Canceled) {
		t.Fatalf("got %v", err)
	}
	if err := one.PingContext(t.Context()); err != nil {
		t.Errorf("the connection is gone: %v", err)
	}
}

// A crash closes client connections, and acknowledged commits survive it.
func TestCrash(t *testing.T) {
	i := sqlservertest.Start(t, fastOptions())
	i.Exec(t, "CREATE DATABASE app", "CREATE TABLE app.dbo.t (v int)", "INSERT INTO app..t VALUES (1)")
	db := i.DB(t, "app")
	address, begun := i.Address(), queryTexts(t, db, "SELECT sqlserver_start_time FROM sys.dm_os_sys_info")
	i.Crash()
	if err := db.PingContext(t.Context()); err == nil {
		t.Error("a crashed instance answers")
	}
	time.Sleep(2 * time.Millisecond) // the start time has millisecond resolution
	i.Restart(t)
	if i.Address() != address {
		t.Errorf("address %s after the restart, %s before", i.Address(), address)
	}
	want(t, "after the restart", queryTexts(t, db, "SELECT v FROM t"), "1")
	if again := queryTexts(t, db, "SELECT sqlserver_start_time FROM sys.dm_os_sys_info"); slices.Equal(again, begun) {
		t.Errorf("started at %s both times", again)
	}
}
