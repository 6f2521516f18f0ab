package peercheck

import (
	"slices"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// graceTimeout outlasts one round of probes that time out, and the review that follows it.
const graceTimeout = 7 * time.Second

// Reliability remembers the leader's reviews for the readiness of pairs, which must not flap with one slow probe. The
// zero value is ready for use, from any goroutine.
type Reliability struct {
	mu         sync.Mutex
	unreliable map[string]bool
	lastSound  map[string]time.Time
}

// Record accepts nodes that have been through [Review]. Unless the review is confirmed, a node that was sound a moment
// ago stays so despite a failed probe. A late report changes nothing.
func (r *Reliability) Record(nodes []*witnessv1.NodeStatus, confirmed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.unreliable == nil {
		r.unreliable = map[string]bool{}
		r.lastSound = map[string]time.Time{}
	}
	isLate := func(p *witnessv1.NodeProblem) bool { return p.GetCode() == codeNoReport }
	for _, n := range nodes {
		switch id := n.GetId(); {
		case !IsUnreliable(n):
			r.unreliable[id] = false
			r.lastSound[id] = clock.Now()
		case slices.ContainsFunc(n.GetProblems(), isLate):
		case confirmed || !IsUnproven(n) || clock.Since(r.lastSound[id]) >= graceTimeout:
			r.unreliable[id] = true
		}
	}
}

// IsUnreliable reports whether a node has been found unreliable. It does not wait.
func (r *Reliability) IsUnreliable(node string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.unreliable[node]
}
