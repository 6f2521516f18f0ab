//go:build linux

package postgres

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

func TestCommitWaitIsMeasured(t *testing.T) {
	t.Parallel()
	a, _ := newPair(t)
	a.mustExec("create table waits (n int)")
	a.awaitState("a plausible commit wait and rate", func(s engine.State) bool {
		a.mustExec("insert into waits values (1)")
		return s.Mirror.CommitWait > 10*time.Microsecond && s.Mirror.CommitWait < time.Second &&
			s.CommitRate != nil && *s.CommitRate > 1.5 && *s.CommitRate < 1000
	})
}
