//go:build linux

package mariadb

import (
	"io"
	"net"
	"testing"
	"time"
)

// TestStandbysLearnNewServerID: standbys that reconnect just before a promotion must not keep the earlier timeline.
func TestStandbysLearnNewServerID(t *testing.T) {
	t.Parallel()
	_, a, b, c := newTrio(t, 0)
	a.mustExec("set global connect_timeout = 3600, global read_only = on")
	loggingIn, err := new(net.Dialer).DialContext(t.Context(), "tcp", a.Address())
	check(t, err)
	defer func() { _ = loggingIn.Close() }()
	_, err = loggingIn.Read(make([]byte, 1)) // the greeting shows that the session exists
	check(t, err)

	a.becomePrimary(b)
	check(t, loggingIn.SetDeadline(time.Now().Add(eventTimeout)))
	if _, err := io.Copy(io.Discard, loggingIn); err != nil {
		t.Errorf("a session that was logging in has survived with the earlier ID: %v", err)
	}
	c.awaitPosition(a)
	b.awaitPosition(a)
	a.holdFor(b)
}
