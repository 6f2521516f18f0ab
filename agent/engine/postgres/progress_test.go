//go:build linux

package postgres

import (
	"errors"
	"fmt"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
)

func (h *host) wantProgress(when string, want hosthealth.Progress) {
	h.t.Helper()
	if got, err := h.ReadProgress(h.t.Context()); got != want || err != nil {
		h.t.Errorf("%s: progress %v, error %v; want %v", when, got, err, want)
	}
}

// TestReadProgress checks that only clients' work counts, on a primary and on its mirror.
func TestReadProgress(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.mustExec("create table work (n int)")
	for _, h := range []*host{a, b} {
		h.observeState()
		_, _ = h.ReadProgress(t.Context())
	}
	a.mustExec("checkpoint")
	check(t, a.probeCommit(t.Context(), a.lastRun()))
	a.wantProgress("after a checkpoint and a test commit", hosthealth.NoProgress)
	b.wantProgress("on their mirror", hosthealth.NoProgress)

	a.mustExec("insert into work select generate_series(1, 50000)")
	a.wantProgress("after a large commit", hosthealth.Committing)
	b.wantProgress("on its mirror", hosthealth.Committing)
	a.wantProgress("with nothing since", hosthealth.NoProgress)

	compute := func() {
		c := a.newClient()
		go c.exec("do 'begin loop end loop; end'", time.Minute) //nolint:errcheck // The fence ends it.
	}
	compute()
	time.Sleep(200 * time.Millisecond)
	a.wantProgress("while one session spins", hosthealth.NoProgress)
	if sessions := max(20, 10*runtime.NumCPU()); sessions < parseNumber(t, a.queryValue("show max_connections"))-10 {
		for range sessions {
			compute()
		}
		eventually(t, "many sessions compute", func() error {
			if got, err := a.ReadProgress(t.Context()); got != hosthealth.Computing {
				return errors.Join(fmt.Errorf("progress %v", got), err)
			}
			return nil
		})
	}
	a.signalPostmaster(unix.SIGSTOP)
	eventually(t, "the postmaster is suspended", func() error {
		if _, err := a.ReadProgress(t.Context()); !errors.Is(err, engine.ErrHung) {
			return errors.Join(errors.New("no hang was reported"), err)
		}
		return nil
	})
	a.fence()
}

// TestLockWait checks that a catalog lock is an answer and names its holder, with open sessions and with new ones.
func TestLockWait(t *testing.T) {
	startLongTest(t)
	a, _ := newPair(t)
	a.awaitPairReady()
	holder := a.newClient()
	name := "process " + holder.queryValue("select pg_backend_pid()")
	holder.mustExec("begin; lock table pg_class, pg_proc")
	for _, s := range a.sessions() {
		s.Disconnect(t.Context())
	}
	a.health.expireLogin()
	a.awaitWarning("lock_wait", name)
	before := len(a.serverProcesses())
	got := a.pollFor(4*time.Second, func(s engine.State) bool { return s.Stalled > 2*time.Second })
	if got.Stalled > 2*time.Second || got.Role != engine.RolePrimary {
		t.Errorf("a lock counts as a hang: %+v", got)
	}
	if after := len(a.serverProcesses()); after > before+5 {
		t.Errorf("the agent's logins pile up: %d processes, then %d", before, after)
	}
	holder.mustExec("commit")
	a.awaitState("recovers", func(s engine.State) bool { return s.Refused == "" && warningText(s) == "" })
}
