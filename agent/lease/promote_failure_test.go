package lease_test

import (
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

// TestFailedPromotionKeepsServerRunning: a server that runs may not start again, so it is stopped only for a partner
// that can serve.
func TestFailedPromotionKeepsServerRunning(t *testing.T) {
	a := startAgent(t, "a", fileOf("a", 1, "a"), lease.Mark{})
	failures := 0
	for range 20 {
		a.now = a.now.Add(2500 * time.Millisecond)
		a.witnessResponds()
		a.observeEngine()
		if a.do.Op == lease.OpPromote {
			a.finishOp(withFailure)
			failures++
		}
	}
	if failures < 15 || slices.Contains(a.dos, lease.OpStop) || a.fences > 0 {
		t.Fatalf("after %d failed promotions: operations %v, %d fences", failures, a.dos, a.fences)
	}
	a.partnerRequests(func(s *lease.PartnerMessage) { s.AskLease, s.Engine.Promotable = false, true })
	if a.do.Op != lease.OpStop {
		t.Errorf("the partner can serve, but the epoch is not released: %v", a.dos)
	}
}
