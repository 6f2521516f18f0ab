//go:build linux

package mariadb

import (
	"errors"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
)

// TestReadProgress checks that only clients' commits count, and that a suspended server makes no progress.
func TestReadProgress(t *testing.T) {
	t.Parallel()
	a, _ := newPair(t)
	want := func(when string, want hosthealth.Progress) {
		t.Helper()
		if got, err := a.ReadProgress(t.Context()); got != want || err != nil {
			t.Errorf("%s: progress %v, error %v; want %v", when, got, err, want)
		}
	}
	a.mustExec("create table shop.work (n int primary key)")
	_, _ = a.ReadProgress(t.Context())
	check(t, a.tryCommit(t.Context()))
	want("after a test commit", hosthealth.NoProgress)
	a.mustExec("insert into shop.work values (1)")
	want("after a client's commit", hosthealth.Committing)
	want("with nothing since", hosthealth.NoProgress)
	a.suspend()
	for end := time.Now().Add(eventTimeout); ; time.Sleep(10 * time.Millisecond) {
		if _, err := a.ReadProgress(t.Context()); errors.Is(err, engine.ErrHung) {
			break
		}
		if time.Now().After(end) {
			t.Fatal("a suspended server is not reported as hung")
		}
	}
}

// TestLockWait checks that each kind of lock is an answer, and names its holder.
func TestLockWait(t *testing.T) {
	t.Parallel()
	a, _ := newPair(t)
	for _, lock := range [][]string{
		{"flush tables with read lock"},
		{"backup stage start", "backup stage block_commit"},
		{"lock tables witness_agent.proof write, witness_agent.pair write"},
	} {
		holder := a.openClient("")
		found, err := holder.QueryRow(t.Context(), "select connection_id() as id")
		check(t, err)
		check(t, holder.ExecAll(timeoutContext(t, eventTimeout), lock...))
		a.awaitWarning("lock_wait", "session "+found["id"]+" ")
		if got := a.mustObserve(); got.Stalled > lockWarningDelay {
			t.Errorf("%q counts as a hang: %+v", lock, got)
		}
		holder.Close()
	}
}
