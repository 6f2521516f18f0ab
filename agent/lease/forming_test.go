package lease_test

import (
	"testing"

	"github.com/witnessd/witnessd/agent/lease"
)

// TestFirstEpochLearnedFromPartner checks that a serving database keeps running when its pair begins, even if the
// mirror's agent learns of that first.
func TestFirstEpochLearnedFromPartner(t *testing.T) {
	a := startAgent(t, "a", lease.File{Pair: "p1", Name: "payroll", Peer: lease.Peer{Host: "b"}}, lease.Mark{})
	a.engine.Running, a.engine.Role = true, lease.RolePrimary
	a.observeEngine()
	a.partnerRequests(func(s *lease.PartnerMessage) { s.Epoch, s.Primary, s.AskLease = 1, "a", false })
	if a.fences != 0 || a.do.Op == lease.OpStop {
		t.Fatalf("fenced %d times, operations %v", a.fences, a.dos)
	}
	// A lost file is different: the running database may have lost its right.
	a.partnerRequests(func(s *lease.PartnerMessage) { s.Epoch, s.Primary, s.AskLease = 2, "a", false })
	if a.fences != 1 {
		t.Errorf("fenced %d times", a.fences)
	}
}

// TestRemovedBeforeItBegan checks that removing a forming pair stops no database.
func TestRemovedBeforeItBegan(t *testing.T) {
	a := startAgent(t, "a", lease.File{Pair: "p1", Name: "payroll", Peer: lease.Peer{Host: "b"}}, lease.Mark{})
	a.engine.Running, a.engine.Role = true, lease.RolePrimary
	a.observeEngine()
	a.step(lease.Forget{})
	if a.fences != 0 || a.do.Op != lease.OpNone {
		t.Errorf("fenced %d times, operations %v", a.fences, a.dos)
	}
}
