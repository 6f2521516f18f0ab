package hold_test

import (
	"testing"

	"github.com/witnessd/witnessd/agent/hold"
)

// TestHandingOver checks that load balancers see a release from its start, while connected clients are still
// served, until its end.
func TestHandingOver(t *testing.T) {
	a := leasedPrimary(t)
	status := func() hold.Status { return a.s.Status(a.now) }
	if s := status(); !s.Serving || s.HandingOver {
		t.Fatalf("before: %+v", s)
	}
	a.witnessResponds(withOrder(hold.OrderHandOver))
	if s := status(); a.do.Op != hold.OpHandOver || !s.Serving || !s.HandingOver {
		t.Errorf("operations %v; %+v", a.dos, s)
	}
	a.finishOp()
	if s := status(); s.Serving || s.HandingOver || a.disk.Released != 1 {
		t.Errorf("released: %+v", s)
	}
}
