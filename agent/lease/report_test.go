package lease_test

import (
	"testing"

	"github.com/witnessd/witnessd/agent/lease"
)

// TestHandingOver checks that load balancers see a release from its start, while connected clients are still
// served, until its end.
func TestHandingOver(t *testing.T) {
	a := leasedPrimary(t)
	status := func() lease.Status { return a.s.Status(a.now) }
	if s := status(); !s.Serving || s.HandingOver {
		t.Fatalf("before: %+v", s)
	}
	a.witnessResponds(withOrder(lease.OrderHandOver))
	if s := status(); a.do.Op != lease.OpHandOver || !s.Serving || !s.HandingOver {
		t.Errorf("operations %v; %+v", a.dos, s)
	}
	a.finishOp()
	if s := status(); s.Serving || s.HandingOver || a.disk.Released != 1 {
		t.Errorf("released: %+v", s)
	}
}

// TestUnobservedIsNotDown checks that a report tells a database that was not observed yet from one that is down, and
// that the difference is sent without waiting for the report interval.
func TestUnobservedIsNotDown(t *testing.T) {
	a := startAgent(t, "a", fileOf("a", 1, "a"), lease.Mark{Epoch: 1, Endless: true})
	a.witnessResponds(withSoleRight)
	before := a.report()
	if before.Engine.Began != 0 {
		t.Errorf("before the first health check: %+v", before.Engine)
	}
	a.engine = lease.Observation{}
	a.observeEngine()
	if after := a.report(); after.Engine.Began == 0 || after.SameState(&before) {
		t.Errorf("after a health check that found the database down: %+v", after)
	}
}
