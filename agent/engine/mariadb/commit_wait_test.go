//go:build linux

package mariadb

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

func TestCommitWaitIsMeasured(t *testing.T) {
	t.Parallel()
	a, _ := newPair(t)
	a.mustExec("create database waits", "create table waits.t (n int primary key auto_increment)")
	a.awaitState("a plausible commit wait and rate", func(s engine.State) bool {
		a.mustExec("insert into waits.t values ()")
		return s.Mirror.CommitWait > 10*time.Microsecond && s.Mirror.CommitWait < time.Second &&
			s.CommitRate != nil && *s.CommitRate > 1.5 && *s.CommitRate < 1000
	})
}
