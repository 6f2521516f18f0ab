package hold_test

import (
	"testing"

	"github.com/witnessd/witnessd/agent/hold"
)

// TestFirstEpochLearnedFromPartner checks that a serving database keeps running when its pair begins, even if the
// mirror's agent learns of that first.
func TestFirstEpochLearnedFromPartner(t *testing.T) {
	a := startAgent(t, "a", hold.File{Pair: "p1", Name: "payroll", Peer: hold.Peer{Host: "b"}}, hold.Mark{})
	a.engine.Running, a.engine.Role = true, hold.RolePrimary
	a.observeEngine()
	a.partnerRequests(func(s *hold.PartnerMessage) { s.Epoch, s.Primary, s.AskLease = 1, "a", false })
	if a.fences != 0 || a.do.Op == hold.OpStop {
		t.Fatalf("fenced %d times, operations %v", a.fences, a.dos)
	}
	// A lost file is different: the running database may have lost its right.
	a.partnerRequests(func(s *hold.PartnerMessage) { s.Epoch, s.Primary, s.AskLease = 2, "a", false })
	if a.fences != 1 {
		t.Errorf("fenced %d times", a.fences)
	}
}

// TestRemovedBeforeItBegan checks that removing a forming pair stops no database.
func TestRemovedBeforeItBegan(t *testing.T) {
	a := startAgent(t, "a", hold.File{Pair: "p1", Name: "payroll", Peer: hold.Peer{Host: "b"}}, hold.Mark{})
	a.engine.Running, a.engine.Role = true, hold.RolePrimary
	a.observeEngine()
	a.step(hold.Forget{})
	if a.fences != 0 || a.do.Op != hold.OpNone {
		t.Errorf("fenced %d times, operations %v", a.fences, a.dos)
	}
}
