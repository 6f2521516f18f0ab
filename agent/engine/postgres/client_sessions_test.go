//go:build linux

package postgres

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

// finishTimeout also bounds the queries of FinishTransactions, which are slow on a busy machine.
const finishTimeout = 4 * time.Second

func (h *host) listSessions() (sessions []engine.ClientSession) {
	eventually(h.t, "the sessions are listed", func() (err error) {
		sessions, err = h.ListSessions(timeoutContext(h.t, eventTimeout))
		return err
	})
	return sessions
}

func TestListSessions(t *testing.T) {
	t.Parallel()
	a, _ := newPair(t)
	c := a.newClient()
	pid := c.queryValue("select pg_backend_pid()")
	for _, step := range []struct {
		sql          string
		listed, busy bool
	}{{"set application_name = 'witness-agent'", false, false}, {"set application_name = app", true, false}, {"begin", true, true}} {
		c.mustExec(step.sql)
		sessions := a.listSessions()
		n := slices.IndexFunc(sessions, func(s engine.ClientSession) bool { return s.ID == pid })
		if (n >= 0) != step.listed || n >= 0 && sessions[n].Busy != step.busy {
			t.Errorf("after %s in %s: %+v", step.sql, pid, sessions)
		}
	}
}

// Idle sessions are closed, an open transaction can still commit, and the mirror receives that commit.
func TestFinishTransactions(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	idle, open := a.newClient(), a.newClient()
	idle.mustExec("set application_name = app")
	open.mustExec("set application_name = app")
	peer := b.asPeer()
	peer.BeforeStop = func(ctx context.Context) error {
		if err := open.exec("begin; insert into t values (1)", eventTimeout); err != nil {
			return err
		}
		if busy, err := a.FinishTransactions(ctx, finishTimeout); busy != 1 || err != nil {
			t.Errorf("%d sessions are busy, want 1: %v", busy, err)
		}
		if idle.exec("select pg_sleep(5)", eventTimeout) == nil {
			t.Error("the idle session is still open")
		}
		return open.exec("commit", eventTimeout)
	}
	if h, err := a.HandOver(timeoutContext(t, eventTimeout), peer); err != nil || !h.MirrorHasEverything {
		t.Errorf("got %+v, %v", h, err)
	}
}

// The next agent completes the shutdown, which one open transaction would otherwise prolong forever.
func TestAgentDiesWhileTransactionsFinish(t *testing.T) {
	t.Parallel()
	a, _ := newPair(t)
	open := a.newClient()
	open.mustExec("set application_name = app")
	open.mustExec("begin")
	a.listSessions() // It opens the connection, as in a handover.
	_, err := a.FinishTransactions(timeoutContext(t, eventTimeout), finishTimeout)
	check(t, err)
	r, err := a.currentRun()
	check(t, err)
	a.awaitState("the shutdown begins", func(engine.State) bool { return !a.acceptsConnections(r) })
	a.reopenEngine()
	a.awaitState("the server exits", func(s engine.State) bool { return !s.Running })
}

// The guide's retry recognizes a commit that only the primary has, and does not succeed until the mirror has it too.
func TestRetryOfCommitInDoubt(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	guide, err := os.ReadFile("../../../docs/guides/clients.md")
	check(t, err)
	_, block, _ := strings.Cut(string(guide), "```sql\n")
	statements := strings.Split(strings.ReplaceAll(block, "$1", "'order-1'"), ";")
	create, claim := statements[0], statements[2]
	check(t, a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()))
	a.mustExec(create)
	a.mustExec("begin;" + claim + "; rollback")
	thaw := b.freezeReceiver()
	a.mustWait(claim)
	retry := a.startWaitingCommit(claim)
	thaw()
	check(t, <-retry.done)
	if got := a.queryValue(claim); got != "3" {
		t.Errorf("the third attempt that commits returned %s", got)
	}
}
