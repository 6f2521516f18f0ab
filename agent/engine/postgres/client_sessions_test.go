//go:build linux

package postgres

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
)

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
		sessions, err := a.ListSessions(timeoutContext(t, eventTimeout))
		check(t, err)
		n := slices.IndexFunc(sessions, func(s engine.ClientSession) bool { return s.ID == pid })
		if (n >= 0) != step.listed || n >= 0 && sessions[n].Busy != step.busy {
			t.Errorf("after %s in %s: %+v", step.sql, pid, sessions)
		}
	}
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
