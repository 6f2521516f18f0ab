package link

import (
	"google.golang.org/grpc/codes"

	"github.com/witnessd/witnessd/agent/link/transport"
)

// A restore or a recovery raises the witness's generation. If the former nodes start again, there are two witnesses
// with the same certificates, and an agent must report to the newer one (rule R31).
//
// While an agent reaches only outdated nodes, it reports to them and keeps dialing all others. They decide nothing
// about a pair whose agent is ahead of their record (rule R15), and they show that to the operator, who may have
// restored them with a wrong clock.

// ReasonOlderGeneration means that the agent has left a node because a restore or a recovery has replaced its witness.
const ReasonOlderGeneration = "OLDER_GENERATION"

// isOutdated reports whether a later generation than the node's is known. Called with Witness.mu held.
func (s *session) isOutdated() bool {
	return s.generation != nil && *s.generation < s.witness.generation
}

// recordGenerationLocked notes a node's generation, and ends the outdated sessions if a current one is up.
func (w *Witness) recordGenerationLocked(s *session, generation *uint64) {
	s.generation = generation
	if generation != nil {
		w.generation = max(w.generation, *generation)
	}
	current := false
	for _, other := range w.sessions {
		current = current || (other.isUp() && other.generation != nil && !other.isOutdated())
	}
	for _, other := range w.sessions {
		if current && other.isUp() && other.isOutdated() {
			w.deactivateLocked(other)
			other.nodes = nil
			other.end(transport.NewRefusal(codes.FailedPrecondition, ReasonOlderGeneration,
				"node %s has generation %d, which generation %d has replaced: stop it, empty its data directory and add it again",
				other.node, *other.generation, w.generation))
		}
	}
}

// raiseGeneration takes a saved generation into account, and returns the highest one known.
func (w *Witness) raiseGeneration(saved uint64) uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	if saved > w.generation {
		w.generation = saved
		w.dialTimer.Reset(dialInterval) // the sessions that are up may be outdated now
	}
	return w.generation
}
