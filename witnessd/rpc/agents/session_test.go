package agents

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/internal/protocol/timing"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// TestLeaderChangeIsSpread: a primary that needs a lease learns of a new leader at once, the rest within an interval.
func TestLeaderChangeIsSpread(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const hosts = 2000
		all := newSessionTable()
		var primary *session
		for i := range hosts {
			primary, _ = all.addSession(leader.Agent{Host: pair.HostID(fmt.Sprint("h", i))})
		}
		primary.needsLease.Store(true)
		notified := func() (n int) {
			for _, s := range all.all() {
				n += len(s.ready)
			}
			return n
		}
		all.setRoute(newRelay())
		time.Sleep(100 * time.Millisecond)
		if n := notified(); len(primary.ready) == 0 || n > hosts/10 {
			t.Errorf("%d are notified at first; the primary: %t", n, len(primary.ready) > 0)
		}
		if time.Sleep(timing.ReportInterval(hosts)); notified() != hosts {
			t.Errorf("%d of %d are notified after an interval", notified(), hosts)
		}
	})
}

// TestSlowSession: an agent that does not read loses answers, and blocks nothing.
func TestSlowSession(t *testing.T) {
	s := newSession(1, leader.Agent{Host: "a"})
	for i := range 1000 {
		s.Answer(leader.Answer{Sequence: uint64(i)})
		s.Nudge()
	}
	s.End(&pair.Refusal{Reason: "FIRST"})
	s.End(&pair.Refusal{Reason: "SECOND"})
	m := s.takeOutbox()
	why, ok := errors.AsType[*pair.Refusal](m.end)
	if len(m.answers) != limits.SessionQueue || !m.nudge || !ok || why.Reason != "FIRST" {
		t.Errorf("%d answers wait, a nudge: %t, ended by %v", len(m.answers), m.nudge, m.end)
	}
}
