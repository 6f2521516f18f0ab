package sqlservertest_test

import (
	"database/sql"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"

	mssql "github.com/microsoft/go-mssqldb"
	"github.com/microsoft/go-mssqldb/msdsn"

	"github.com/witnessd/witnessd/test/fake/sqlservertest"
)

// mirrored is the FROM clause with which the engines query mirroring sessions.
const mirrored = " FROM sys.database_mirroring m JOIN sys.databases d ON d.database_id = m.database_id" +
	" WHERE m.mirroring_guid IS NOT NULL"

func TestMirroring(t *testing.T) {
	a, b, w := sqlservertest.Start(t, fastOptions()), sqlservertest.Start(t, fastOptions()), sqlservertest.Start(t, fastOptions())
	sqlservertest.Mirror(t, []string{"rtcab", "rtcxds"}, a, b, w, longPartnerTimeout)
	const query = "SELECT d.name, m.mirroring_role_desc, m.mirroring_state_desc, m.mirroring_safety_level_desc," +
		" m.mirroring_connection_timeout, m.mirroring_witness_state_desc" + mirrored
	want(t, "on the principal", queryTexts(t, a.DB(t, "master"), query),
		"rtcab|PRINCIPAL|SYNCHRONIZED|FULL|500|CONNECTED", "rtcxds|PRINCIPAL|SYNCHRONIZED|FULL|500|CONNECTED")
	want(t, "on the mirror", queryTexts(t, b.DB(t, "master"), query),
		"rtcab|MIRROR|SYNCHRONIZED|FULL|500|CONNECTED", "rtcxds|MIRROR|SYNCHRONIZED|FULL|500|CONNECTED")
	const guids = "SELECT m.mirroring_guid" + mirrored
	want(t, "mirroring_guid", queryTexts(t, a.DB(t, "master"), guids), queryTexts(t, b.DB(t, "master"), guids)...)
}

// A client whose commit is in flight during a crash does not learn its outcome.
func TestCrashDuringCommit(t *testing.T) {
	a, b := sqlservertest.Start(t, fastOptions()), sqlservertest.Start(t, fastOptions())
	sqlservertest.Mirror(t, []string{"app"}, a, b, nil, 1000)
	db := a.DB(t, "app")
	execSQL(t, db, "INSERT INTO t VALUES ('before')")
	a.Knobs().Cut(b.Endpoint(), true, true)
	waiting := make(chan error, 1)
	go func() {
		_, err := db.ExecContext(t.Context(), "INSERT INTO t VALUES ('open')")
		waiting <- err
	}()
	sqlservertest.Eventually(t, "the commit waits", func() (bool, string) {
		rows, err := a.Model().Select("app", "t")
		return len(rows) == 2, fmt.Sprint(rows, err)
	})
	a.Crash()
	if err := <-waiting; err == nil || numberOf(err) != 0 {
		t.Errorf("got %v, want the end of the connection", err)
	}
	a.Restart(t)
	sqlservertest.Synchronized(t, a, "app")
}

// A client whose database fails over is disconnected, and gets an error when it reconnects.
func TestFailoverEndsSessions(t *testing.T) {
	a, b := sqlservertest.Start(t, fastOptions()), sqlservertest.Start(t, fastOptions())
	sqlservertest.Mirror(t, []string{"app", "other"}, a, b, nil, longPartnerTimeout)
	db, beside := a.DB(t, "app"), a.DB(t, "other")
	db.SetMaxOpenConns(1)
	execSQL(t, db, "INSERT INTO t VALUES ('before')")
	execSQL(t, beside, "INSERT INTO t VALUES ('before')")
	one, err := db.Conn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer one.Close()
	kept, err := beside.Conn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer kept.Close()

	a.Exec(t, "ALTER DATABASE app SET PARTNER FAILOVER")
	sqlservertest.Synchronized(t, b, "app")
	if _, err := one.ExecContext(t.Context(), "SELECT 1"); err == nil {
		t.Error("the session of the database that moved is still open")
	}
	if err := kept.PingContext(t.Context()); err != nil {
		t.Errorf("the session of the database that stayed has ended: %v", err)
	}
	for what, err := range map[string]error{
		"login":                a.DB(t, "app").PingContext(t.Context()),
		"three-part":           errOf(a.DB(t, "master").ExecContext(t.Context(), "SELECT v FROM app.dbo.t")),
		"cross-database write": errOf(a.DB(t, "master").ExecContext(t.Context(), "INSERT INTO app..t VALUES (1)")),
	} {
		if numberOf(err) != 954 {
			t.Errorf("%s to a mirror: got %v, want error 954", what, err)
		}
	}
	want(t, "on b", queryTexts(t, b.DB(t, "app"), "SELECT v FROM t"), "before")
	execSQL(t, b.DB(t, "app"), "INSERT INTO t VALUES ('after')")
	sqlservertest.Synchronized(t, b, "app", "other")
}

func errOf(_ sql.Result, err error) error { return err }

// The driver falls back to its configured failover partner when the first host refuses the login.
func TestFailoverPartner(t *testing.T) {
	a, b := sqlservertest.Start(t, fastOptions()), sqlservertest.Start(t, fastOptions())
	sqlservertest.Mirror(t, []string{"app"}, a, b, nil, longPartnerTimeout)
	host, port, err := net.SplitHostPort(b.Address())
	if err != nil {
		t.Fatal(err)
	}
	_, partner, err := net.SplitHostPort(a.Address())
	if err != nil {
		t.Fatal(err)
	}
	params, err := msdsn.Parse("server=" + host + ";port=" + port + ";user id=sa;password=fake;database=app;encrypt=disable;" +
		"failoverpartner=127.0.0.1;failoverport=" + partner)
	if err != nil {
		t.Fatal(err)
	}
	db := sql.OpenDB(mssql.NewConnectorConfig(params))
	defer db.Close()
	want(t, "through the mirror's address", queryTexts(t, db, "SELECT @@SERVERNAME"), a.Name())
}

func TestLogins(t *testing.T) {
	i := sqlservertest.Start(t, fastOptions())
	host, port, err := net.SplitHostPort(i.Address())
	if err != nil {
		t.Fatal(err)
	}
	i.Exec(t, "CREATE DATABASE app")
	for _, c := range []struct {
		what, extra string
		number      int32
	}{
		{"right", "user id=SA;password=fake", 0},
		{"its database", "user id=sa;password=fake;database=APP", 0},
		{"wrong password", "user id=sa;password=fakes", 18456},
		{"unknown user", "user id=sam;password=fake", 18456},
		{"no such database", "user id=sa;password=fake;database=nowhere", 18456},
	} {
		db, err := sql.Open("sqlserver", "server="+host+";port="+port+";encrypt=disable;"+c.extra)
		if err != nil {
			t.Fatal(err)
		}
		err = db.PingContext(t.Context())
		var e mssql.Error
		errors.As(err, &e)
		if e.Number != c.number || (c.number == 0) != (err == nil) {
			t.Errorf("%s: got %v, want error %d", c.what, err, c.number)
		}
		if strings.HasPrefix(c.what, "no such") && (len(e.All) != 2 || e.All[0].Number != 4060) {
			t.Errorf("%s: got %v, want error 4060 before it", c.what, e.All)
		}
		if err := db.Close(); err != nil {
			t.Error(err)
		}
	}
}

func TestGroup(t *testing.T) {
	a, b := sqlservertest.Start(t, fastOptions()), sqlservertest.Start(t, fastOptions())
	c := sqlservertest.Start(t, sqlservertest.Options{Ping: fastOptions().Ping, Second: fastOptions().Second, EndpointRole: "WITNESS"})
	sqlservertest.Group(t, "pool", []string{"app", "other"}, a, b, c)
	const query = "SELECT ag.name, ag.cluster_type_desc, ars.role_desc FROM sys.availability_groups ag" +
		" JOIN sys.dm_hadr_availability_replica_states ars ON ars.group_id = ag.group_id AND ars.is_local = 1 WHERE ag.name = @p1"
	want(t, "on a", queryTexts(t, a.DB(t, "master"), query, "pool"), "pool|EXTERNAL|PRIMARY")
	want(t, "on b", queryTexts(t, b.DB(t, "master"), query, "pool"), "pool|EXTERNAL|SECONDARY")
	execSQL(t, a.DB(t, "app"), "INSERT INTO t VALUES ('x')")
	db := a.DB(t, "app")
	want(t, "on a", queryTexts(t, db, "SELECT v FROM t"), "x")
	a.Exec(t, "ALTER AVAILABILITY GROUP pool OFFLINE")
	sqlservertest.Eventually(t, "a is RESOLVING", func() (bool, string) {
		got := queryTexts(t, a.DB(t, "master"), query, "pool")
		return got[0] == "pool|EXTERNAL|RESOLVING", got[0]
	})
	if err := a.DB(t, "app").PingContext(t.Context()); numberOf(err) != 983 {
		t.Errorf("login to a database of a replica that is RESOLVING: got %v, want error 983", err)
	}
	b.Exec(t, "EXEC sp_set_session_context @key = N'external_cluster', @value = N'yes'; ALTER AVAILABILITY GROUP pool FAILOVER")
	sqlservertest.Eventually(t, "b serves", func() (bool, string) {
		err := b.DB(t, "app").PingContext(t.Context())
		return err == nil, "not yet"
	})
	want(t, "on b", queryTexts(t, b.DB(t, "app"), "SELECT v FROM t"), "x")
}
