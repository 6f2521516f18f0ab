//go:build linux

package postgres

import (
	"net"
	"slices"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
)

func TestWaitingSessions(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	check(t, a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()))
	thaw := b.freezeReceiver()
	client := a.startWaitingCommit("insert into t values (1)").Conn().LocalAddr().(*net.TCPAddr).AddrPort()
	want := []lease.Waiter{{Addr: client.Addr().Unmap(), Port: client.Port(), Logged: true}}
	a.awaitState("lists the session", func(s engine.State) bool { return slices.Equal(s.Mirror.Waiting, want) })
	a.mustWait("insert into t values (2)")
	a.awaitState("reports the canceled wait", func(s engine.State) bool { return s.Mirror.CanceledWaits })
	thaw()
	a.awaitState("the mirror has both", func(s engine.State) bool {
		return len(s.Mirror.Waiting) == 0 && !s.Mirror.CanceledWaits
	})
}
