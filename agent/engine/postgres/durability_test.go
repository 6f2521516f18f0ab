//go:build linux

package postgres

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/lease"
)

// withCode returns the warnings that have a code.
func withCode(all []engine.Warning, code string) []engine.Warning {
	return slices.DeleteFunc(slices.Clone(all), func(w engine.Warning) bool { return w.Code != code })
}

// awaitWarnings waits until the host reports exactly count warnings with a code.
func (h *host) awaitWarnings(code string, count int) []engine.Warning {
	h.t.Helper()
	return withCode(h.awaitState("warnings "+code, func(s engine.State) bool {
		h.expireWarnings()
		return len(withCode(s.Warnings, code)) == count
	}).Warnings, code)
}

// checkText returns the result of a check, which must have succeeded, as one line.
func (h *host) checkText(found []engine.Warning, err error) string {
	h.t.Helper()
	check(h.t, err)
	return lease.JoinWarnings(found)
}

// runRemedy runs a warning's command in a shell, as an operator would.
func runRemedy(t *testing.T, w engine.Warning) {
	t.Helper()
	cmd := exec.CommandContext(timeoutContext(t, eventTimeout), "sh", "-c", w.Command)
	cmd.Dir = "/"
	if out, err := cmd.CombinedOutput(); err != nil || w.Command == "" {
		t.Fatalf("%+v: %v: %s", w, err, out)
	}
}

// TestDurabilityWarnings: subscriptions, roles and databases whose commits do not wait for the mirror are named, and
// the printed commands fix them.
func TestDurabilityWarnings(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	a.becomePrimary(b)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	a.mustExec(`create role "the app" login`)
	a.mustExec(`create database "shop=1"`)
	a.mustExec(`alter role "the app" set synchronous_commit = local`)
	a.mustExec(`alter role "the app" in database "shop=1" set synchronous_commit = remote_write`)
	a.mustExec(`alter database "shop=1" set synchronous_commit = 'FALSE'`)
	a.mustExec("alter role postgres set synchronous_commit = remote_apply")
	const source = " connection 'host=/nonexistent' publication p with (connect = false, synchronous_commit = local)"
	runRemedy(t, engine.Warning{Command: a.inst.Location("", "").PsqlIn("shop=1",
		`create subscription "it's"`+source, `alter subscription "it's" enable`, "create subscription disabled"+source,
		"create unlogged table cart (n int primary key)")})

	found := a.awaitWarnings("commits_not_synchronous", 4)
	for i, want := range []string{
		`subscription "it's" in database shop=1 `, `false for database "shop=1", `, `local for role "the app", `,
		`remote_write for role "the app" in database "shop=1", `,
	} {
		if w := found[i]; !strings.Contains(w.Text, want) || w.Severity != engine.SeverityCritical || w.NotReady {
			t.Errorf("%+v, want %q", w, want)
		}
		runRemedy(t, found[i])
	}
	a.awaitWarnings("commits_not_synchronous", 0)

	if w := a.awaitWarnings("unlogged_tables", 1)[0]; !strings.Contains(w.Text, "database shop=1 ") ||
		!strings.Contains(w.Text, "(public.cart)") || w.Severity != engine.SeverityWarning {
		t.Errorf("%+v", w)
	}

	// One transaction, because a round of checks that is under way could otherwise count only some of the roles.
	a.mustExec(`do $$ begin for n in 1..7 loop
		execute format('create role r%1$s; alter role r%1$s set synchronous_commit = off', n);
	end loop; end $$`)
	check(t, appendText(a.inst.Path("postgresql.auto.conf"), "Synchronous_Commit = off\nnot a setting\n"))
	found = a.awaitWarnings("commits_not_synchronous", 1+checks.MaxWarningsOfKind+1)
	if !strings.Contains(found[6].Text, "all sessions") || !found[6].NotReady ||
		!strings.HasPrefix(found[5].Text, "2 more") {
		t.Errorf("%+v", found)
	}

	// Correct the file without reloading the server.
	a.mustExec("alter role postgres reset synchronous_commit")
	check(t, a.Engine.Close()) // Its sessions have the role's earlier value.
	a.openEngine()
	check(t, os.WriteFile(a.inst.Path(pgconf.AutoConf), []byte("synchronous_commit = off\n"), 0o600))
	a.signalPostmaster(unix.SIGHUP)
	a.awaitState("has reloaded", func(engine.State) bool {
		r, _ := a.currentRun()
		rows, err := a.checkConn.Query(timeoutContext(t, eventTimeout), r, "show synchronous_commit")
		return err == nil && rows[0].Text(0) == "off"
	})
	check(t, os.WriteFile(a.inst.Path(pgconf.AutoConf), nil, 0o600))
	a.awaitState("asks for a reload", func(s engine.State) bool {
		return strings.Contains(warningText(s), "earlier value")
	})
	if err := a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()); err == nil ||
		!strings.Contains(err.Error(), "is off for all") {
		t.Errorf("HoldCommits while commits do not wait: %v", err)
	}
}

// TestFailedCheck: a check that fails keeps its warnings and reports the failure.
func TestFailedCheck(t *testing.T) {
	r := &postmaster.Run{Run: &process.Run{Handle: &process.Handle{ID: "1"}}}
	var failure error
	source := requiredForReadiness((&Engine{}).checkedSource("it",
		func(context.Context, *postmaster.Run, sqlconn.QueryFunc) ([]engine.Warning, error) {
			if failure != nil {
				return nil, failure
			}
			return []engine.Warning{{Code: "found"}}, nil
		}))
	source(t.Context(), r, nil)
	failure = errors.New("no answer")
	got := source(t.Context(), r, nil)
	if len(got) != 2 || got[0].Code != "found" || got[0].NotReady || got[1].Code != "check_failed" ||
		!got[1].NotReady ||
		!strings.Contains(got[1].Text, "no answer") {
		t.Errorf("%+v", got)
	}
}

// TestNewPrimaryWarnsUntilItIsChecked: on a slow disk, the lack of a warning would permit a kill.
func TestNewPrimaryWarnsUntilItIsChecked(t *testing.T) {
	a, b := newPair(t)
	b.awaitState("the standby's checks", func(s engine.State) bool { return len(withCode(s.Warnings, "checks_pending")) == 0 })
	a.mustExec("create role app; alter role app set synchronous_commit = off")
	takeOver(t, a, b)
	b.awaitState("the new primary's check", func(s engine.State) bool {
		found := len(withCode(s.Warnings, "commits_not_synchronous")) == 1
		if !found && len(withCode(s.Warnings, "commits_unchecked")) == 0 {
			t.Fatalf("no warning about commits: %+v", s.Warnings)
		}
		return found
	})
}

func TestCommitCheckAges(t *testing.T) {
	now := time.Unix(1e9, 0)
	old, found := now.Add(-commitCheckMaxAge-time.Second), []engine.Warning{{Code: "found"}}
	for name, c := range map[string]struct {
		check *commitCheck
		want  string
	}{
		"none":        {nil, "commits_unchecked"},
		"another run": {&commitCheck{"0", now, nil}, "commits_unchecked"},
		"old":         {&commitCheck{"1", old, nil}, "commits_unchecked"},
		"old finding": {&commitCheck{"1", old, found}, "found"},
		"recent":      {&commitCheck{"1", now.Add(-commitCheckMaxAge), nil}, ""},
	} {
		got := ""
		for _, w := range c.check.listWarnings("1", now) {
			got += w.Code
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
