//go:build linux

package postgres

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/walreport"
)

// TestDiscardedCommitWarning: a failover discards commits in every case here. Only those that were still waiting for
// the mirror leave no warning.
func TestDiscardedCommitWarning(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name           string
		before, after  func(a, b *host) // the mirror is lost
		unacknowledged bool
	}{
		{name: "waiting", unacknowledged: true, after: func(a, _ *host) { a.startWaitingCommit("insert into t values (1)") }},
		{
			name:   "canceled waits are not logged",
			before: func(a, _ *host) { a.mustExec("alter database postgres set log_min_messages = error") },
			after:  func(a, _ *host) { a.mustWait("insert into t values (1)") },
		},
		{name: "terminated", after: func(a, _ *host) {
			a.startWaitingCommit("insert into t values (1)")
			a.mustExec("select pg_terminate_backend(pid, 60000) from pg_stat_activity where wait_event = 'SyncRep'")
		}},
		{name: "released", after: func(a, _ *host) {
			check(a.t, a.ReleaseCommits(timeoutContext(a.t, eventTimeout)))
			a.mustExec("insert into t values (1)")
		}},
		{name: "held again before the mirror has caught up", after: func(a, b *host) {
			check(a.t, a.ReleaseCommits(timeoutContext(a.t, eventTimeout)))
			a.mustExec("insert into t values (1)")
			check(a.t, a.HoldCommits(timeoutContext(a.t, eventTimeout), b.asPeer()))
		}},
		{
			name:   "a role that does not wait",
			before: func(a, _ *host) { a.mustExec("create role batch; alter role batch set synchronous_commit = local") },
			after:  func(a, _ *host) { a.mustExec("set synchronous_commit = local; insert into t values (1)") },
		},
		{name: "more commits than sessions", after: func(a, _ *host) {
			a.mustExec("set synchronous_commit = local")
			a.mustExec("do $$ begin for n in 1..200 loop insert into t values (n); commit; end loop; end $$")
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			if test.unacknowledged {
				t.Parallel()
			} else {
				startLongTest(t)
			}
			a, b := newPair(t)
			check(t, a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()))
			if test.before != nil {
				test.before(a, b)
			}
			a.mustExec("insert into t values (0)")
			check(t, b.Stop(timeoutContext(t, eventTimeout)))
			test.after(a, b)
			a.crashServer()
			b.becomePrimary(a)
			check(t, b.ReleaseCommits(timeoutContext(t, eventTimeout)))
			a.rejoin(b)

			s := a.readSummary()
			if s.Committed == 0 || s.Unacknowledged != test.unacknowledged {
				t.Fatalf("summary: %+v", s.Discarded)
			}
			readme, err := os.ReadFile(filepath.Join(s.Directory, walreport.ReadmeFile))
			check(t, err)
			if strings.Contains(string(readme), "NOT ACKNOWLEDGED") != test.unacknowledged {
				t.Errorf("README:\n%s", readme)
			}
			warnings, err := a.discardedWarning(t.Context(), nil, nil)
			if err != nil || (len(warnings) == 0) != test.unacknowledged {
				t.Errorf("warnings: %+v, %v", warnings, err)
			}
		})
	}
}

func TestHeldSinceCovers(t *testing.T) {
	held := heldSince{Pair: "p", Host: "b", Timeline: 2, Position: 100}
	b := engine.Peer{Pair: "p", Host: "b"}
	for name, test := range map[string]struct {
		primary     engine.Peer
		common, end pgwal.Point
		want        bool
	}{
		"diverged at the position": {b, pgwal.Point{Timeline: 2, At: 100}, pgwal.Point{Timeline: 2, At: 200}, true},
		"diverged before it":       {b, pgwal.Point{Timeline: 2, At: 99}, pgwal.Point{Timeline: 2, At: 200}, false},
		"an earlier timeline":      {b, pgwal.Point{Timeline: 1, At: 150}, pgwal.Point{Timeline: 2, At: 200}, false},
		"a later timeline":         {b, pgwal.Point{Timeline: 2, At: 150}, pgwal.Point{Timeline: 3, At: 200}, false},
		"another host": {engine.Peer{Pair: "p", Host: "c"}, pgwal.Point{Timeline: 2, At: 150},
			pgwal.Point{Timeline: 2, At: 200}, false},
		"another pair": {engine.Peer{Pair: "q", Host: "b"}, pgwal.Point{Timeline: 2, At: 150},
			pgwal.Point{Timeline: 2, At: 200}, false},
	} {
		if got := held.covers(test.primary, test.common, test.end); got != test.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
