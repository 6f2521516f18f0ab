package sqlservertest_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/fake/sqlservertest"
	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
)

// A hung instance responds on neither old nor new connections, and recovers afterwards.
func TestHang(t *testing.T) {
	i := sqlservertest.Start(t, fastOptions())
	db := i.DB(t, "master")
	want(t, "before", queryTexts(t, db, "SELECT 1"), "1")
	i.Knobs().HangClients(true)
	for what, at := range map[string]interface{ PingContext(context.Context) error }{"old": db, "new": i.DB(t, "master")} {
		ctx, cancel := context.WithTimeout(t.Context(), 60*time.Millisecond)
		begun := time.Now()
		// The driver ignores deadlines during login, so the fake cannot be expected to unblock it.
		done := make(chan error, 1)
		go func() { done <- at.PingContext(ctx) }()
		select {
		case err := <-done:
			t.Errorf("%s connection: answered %v after %v", what, err, time.Since(begun))
		case <-ctx.Done():
		}
		cancel()
	}
	i.Knobs().HangClients(false)
	want(t, "afterwards", queryTexts(t, i.DB(t, "master"), "SELECT 1"), "1")
}

func TestKnobsOfClients(t *testing.T) {
	i := sqlservertest.Start(t, fastOptions())
	i.Exec(t, "CREATE DATABASE app", "CREATE TABLE app..t (v int)")
	k, db := i.Knobs(), i.DB(t, "app")
	if err := k.Listener(false); err != nil {
		t.Fatal(err)
	}
	if err := i.DB(t, "app").PingContext(t.Context()); err == nil {
		t.Error("a client connected to a closed port")
	}
	if err := k.Listener(true); err != nil {
		t.Fatal(err)
	}
	k.Diagnostics("io_subsystem", "error")
	k.LogUsed("app", 93)
	if got := queryTexts(t, db, "EXEC sp_server_diagnostics"); !strings.HasSuffix(got[3], "|instance|io_subsystem|3|error|<io_subsystem/>") {
		t.Errorf("diagnostics: got %q", got)
	}
	used := queryTexts(t, db, "SELECT instance_name, cntr_value FROM sys.dm_os_performance_counters"+
		" WHERE object_name LIKE N'%:Databases%' AND counter_name = N'Percent Log Used'")
	want(t, "log", strings.Fields(used[len(used)-1]), "app", "|93")
	for _, c := range []struct {
		disk      model.Disk
		statement string
		number    int32
	}{
		{model.Disk{LogFull: true}, "INSERT INTO t VALUES (2)", 9002},
		{model.Disk{DataBad: true}, "SELECT v FROM t", 823},
		{model.Disk{}, "SELECT v FROM t", 0},
	} {
		k.Disk("app", c.disk)
		if _, err := i.DB(t, "app").ExecContext(t.Context(), c.statement); numberOf(err) != c.number {
			t.Errorf("%+v: got %v, want error %d", c.disk, err, c.number)
		}
	}
	k.FailNext("app", model.Failover, &model.Error{Number: 1404, Class: 16, State: 1, Message: "busy"})
	if _, err := db.ExecContext(t.Context(), "ALTER DATABASE app SET PARTNER FAILOVER"); numberOf(err) != 1404 {
		t.Errorf("FAILOVER that is made to fail: got %v", err)
	}
}

// A commit that waits for an unresponsive mirror is not acknowledged until the mirror times out.
func TestCommitWaitsForTheMirror(t *testing.T) {
	a, b := sqlservertest.Start(t, fastOptions()), sqlservertest.Start(t, fastOptions())
	sqlservertest.Mirror(t, []string{"app"}, a, b, nil, 50)
	db := a.DB(t, "app")
	want(t, "before", queryTexts(t, db, "SELECT v FROM t"))
	begun := time.Now()
	// The timeout counts from the mirror's last message, which is now later than begun.
	execSQL(t, db, "INSERT INTO t VALUES ('heard')")
	a.Knobs().Cut(b.Endpoint(), true, true)
	execSQL(t, db, "INSERT INTO t VALUES ('exposed')")
	if took := time.Since(begun); took < 50*fastOptions().Second {
		t.Errorf("acknowledged after %v, with a partner timeout of %v", took, 50*fastOptions().Second)
	}
	want(t, "state", queryTexts(t, db, "SELECT m.mirroring_state_desc"+mirrored), "DISCONNECTED")
	logs := queryTexts(t, db, "SELECT name, log_reuse_wait_desc FROM sys.databases")
	want(t, "log", logs[len(logs)-1:], "app|DATABASE_MIRRORING")
}
