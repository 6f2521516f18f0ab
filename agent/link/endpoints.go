package link

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/link/transport"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Configured endpoints are retried forever. A Welcome lists more, so an agent with an outdated configuration
// still reaches all nodes. A learned endpoint is dropped when its node is reached at another address. It is
// forgotten when it has long been unreachable and no reachable node lists it, which means that its node was
// removed.

// forgetAfter is the number of consecutive attempts on a learned endpoint. At maximum backoff they take about a
// minute, which is longer than a node's restart.
const forgetAfter = 30

// addSessionLocked starts a paused session.
func (w *Witness) addSessionLocked(ctx context.Context, endpoint string, configured bool) {
	ctx, stop := context.WithCancelCause(ctx)
	s := &session{witness: w, endpoint: endpoint, configured: configured, stop: stop,
		paused: make(chan struct{}), end: func(error) {}}
	w.sessions[endpoint] = s
	w.running.Go(func() {
		defer stop(nil)
		s.run(ctx)
	})
}

// Endpoints returns the known node addresses: the preferred node, then other connected nodes, then the rest.
func (w *Witness) Endpoints() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	order := map[string]int{}
	for _, endpoint := range w.options.Endpoints {
		order[endpoint] = 2
	}
	for endpoint, s := range w.sessions {
		switch {
		case s == w.preferred:
			order[endpoint] = 0
		case s.isUp():
			order[endpoint] = 1
		default:
			order[endpoint] = 2
		}
	}
	return slices.SortedFunc(maps.Keys(order), func(a, b string) int {
		return cmp.Or(cmp.Compare(order[a], order[b]), cmp.Compare(a, b))
	})
}

// activateSession makes a session available for heartbeats.
func (w *Witness) activateSession(s *session, m *witnessv1.Welcome, out transport.Outbox[*witnessv1.SessionRequest]) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if s.paused != nil {
		return // another session came up first, and this one is closing
	}
	if !w.connectedLocked() {
		w.reportInterval = max(w.reportInterval, reportInterval(m))
		w.missed = 0
		w.noDialUntil = time.Time{}
		if m.GetLeader() != "" { // a node that knows no leader may be cut off, so the next one is dialed at once
			w.deferDialLocked(0)
		}
	}
	s.node = m.GetNode()
	s.out = out
	s.failed = time.Time{}
	w.applyWelcomeLocked(s, m)
	w.welcomes.Put(struct{}{})
}

// handleWelcome applies a later Welcome on a running session.
func (w *Witness) handleWelcome(s *session, m *witnessv1.Welcome) {
	w.mu.Lock()
	w.applyWelcomeLocked(s, m)
	w.mu.Unlock()
	w.welcomes.Put(struct{}{})
}

// applyWelcomeLocked records the nodes and the leader from a Welcome.
func (w *Witness) applyWelcomeLocked(s *session, m *witnessv1.Welcome) {
	w.recordGenerationLocked(s, m.Generation)
	if s.isOutdated() && !s.isUp() {
		return
	}
	s.nodes = usableNodes(m)
	s.outside = m.GetLeader() == "" &&
		!slices.ContainsFunc(s.nodes, func(n *witnessv1.WitnessNode) bool { return n.GetId() == s.node })
	if m.GetLeader() == "" && s.node == w.leader {
		w.leader = "" // it may have restarted with an empty disk, so its list must not be mistaken for the leader's
	}
	w.setLeaderLocked(m.GetLeader())
}

// usableNodes returns the valid nodes of a Welcome, at most maxNodes.
func usableNodes(m *witnessv1.Welcome) []*witnessv1.WitnessNode {
	var nodes []*witnessv1.WitnessNode
	for _, n := range m.GetNodes() {
		bad := transport.CheckName("node", n.GetId()) != nil || transport.CheckAddress(n.GetApiAddress()) != nil
		if !bad && len(nodes) < transport.MaxNodes {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// handleDisconnect deactivates a session. If it was preferred, the next heartbeat uses all sessions.
func (w *Witness) handleDisconnect(s *session) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.deactivateLocked(s)
	if s.paused == nil && w.connectedLocked() {
		w.deferDialLocked(redialDelay)
	}
}

// deactivateLocked stops sending heartbeats on a session.
func (w *Witness) deactivateLocked(s *session) {
	s.out = nil
	if w.preferred == s {
		w.preferred = nil
	}
}

// reconcileSessions matches the sessions to the nodes listed in the Welcomes.
func (w *Witness) reconcileSessions(ctx context.Context) {
	w.mu.Lock()
	defer w.mu.Unlock()
	reached := w.dedupSessionsLocked()
	learned := 0
	var named []*witnessv1.WitnessNode
	for _, s := range w.sessions {
		if !s.configured {
			learned++
		}
		if s.isUp() {
			named = append(named, s.nodes...)
		}
	}
	for _, n := range named {
		if reached[n.GetId()] == nil && w.sessions[n.GetApiAddress()] == nil && learned < transport.MaxNodes {
			w.addSessionLocked(ctx, n.GetApiAddress(), false)
			learned++
			if w.missed > 0 {
				w.sessions[n.GetApiAddress()].resumeLocked() // the others were woken when the answers stopped
			}
		}
	}
	w.dialIfNeededLocked()
	w.closeExtraSessionsLocked()
}

// dedupSessionsLocked returns one session per node, and drops learned sessions that duplicate it.
func (w *Witness) dedupSessionsLocked() map[string]*session {
	reached := map[string]*session{}
	for _, s := range w.sessions {
		other := reached[s.node]
		switch {
		case (!s.isUp() && (s.paused == nil || !s.failed.IsZero())) || s.node == "" || s.isOutdated():
		case other == nil:
			reached[s.node] = s
		case !s.configured:
			w.dropSessionLocked(s)
		case !other.configured:
			w.dropSessionLocked(other)
			reached[s.node] = s
		}
	}
	return reached
}

func (w *Witness) dropSessionLocked(s *session) {
	w.deactivateLocked(s)
	delete(w.sessions, s.endpoint)
	s.stop(errElsewhere)
}

// forgetEndpoint drops a learned endpoint if the leader is reachable and no reachable node lists it. Without the
// leader, the only list may come from a removed or wiped node.
func (w *Witness) forgetEndpoint(s *session) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, other := range w.sessions {
		if !other.isUp() {
			continue
		}
		for _, n := range other.nodes {
			if n.GetApiAddress() == s.endpoint {
				return false
			}
		}
	}
	if leader, _ := w.leaderAndReserveLocked(); s.configured || leader == nil {
		return false
	}
	delete(w.sessions, s.endpoint)
	return true
}
