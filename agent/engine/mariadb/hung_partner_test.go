//go:build linux

package mariadb

import (
	"testing"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
)

// suspend stops the host's server. The kernel still accepts connections to its port.
func (h *host) suspend() {
	h.t.Helper()
	r, err := h.findServer()
	check(h.t, err)
	check(h.t, r.Signal(unix.SIGSTOP))
}

// TestHandOverToHungMirror checks that a handover soon gives up on a mirror that hangs before or after the login.
func TestHandOverToHungMirror(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	session, err := a.inst.ConnectPartner(timeoutContext(t, eventTimeout), b.asPeer())
	check(t, err)
	defer session.Close()
	b.suspend()
	ctx := timeoutContext(t, backlogTimeout)
	if _, err := a.HandOver(ctx, b.asPeer()); err == nil || ctx.Err() != nil {
		t.Errorf("before the login: %v", err)
	}
	ctx = timeoutContext(t, backlogTimeout)
	if err := a.awaitBacklog(ctx, session); err == nil || ctx.Err() != nil {
		t.Errorf("after the login: %v", err)
	}
}

// TestMirrorOfHungPrimary checks that a mirror stays promotable while it tries to reach its primary.
func TestMirrorOfHungPrimary(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.suspend()
	b.awaitState("replication has stopped", func(s engine.State) bool { return !s.Following })
	var during engine.State
	err := b.Follow(timeoutContext(t, eventTimeout), a.asPeer(), func(engine.Progress) { during = b.mustObserve() })
	if err == nil || !during.Promotable {
		t.Errorf("error %v, state %+v", err, during)
	}
}
