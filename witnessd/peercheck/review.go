package peercheck

import (
	"slices"

	"github.com/witnessd/witnessd/internal/protocol"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

const (
	codeLink = "link"
	// codeNoReport marks a node whose API accepts new connections, but has not answered the leader's query in time.
	codeNoReport = "no_report"

	networkRemedy  = "check the firewalls, the names and the advertised addresses of both nodes"
	rejectedRemedy = "check the certificates, the CA files and the clocks of both nodes (docs/guides/certificates.md)"
)

// Evidence is what the leader has just collected.
type Evidence struct {
	Leader string
	Nodes  []*witnessv1.NodeStatus // with their participation
	// Links holds each node's own results. A node of release 0.4.0 has none.
	Links map[string]*witnessv1.NodeLinks
	// Leaving names a node that is about to be removed. Its links say nothing about the nodes that stay.
	Leaving string
}

// brokenLink is a connection between two running nodes that is not known to work.
type brokenLink struct {
	from, to string
	failure  string // empty: there is no fresh result
	rejected bool
}

func (l brokenLink) touches(node string) bool { return l.from == node || l.to == node }

// problemOf words the link for one of its ends. Only the leader can tell which end is unreliable.
func (l brokenLink) problemOf(node string) protocol.NodeProblem {
	text := "cannot open a new connection to " + l.to + ": " + l.failure
	remedy := networkRemedy
	switch {
	case l.failure == "" && node == l.from:
		text = "has not shown that it can open a new connection to " + l.to
	case l.failure == "":
		text = "has not answered a new connection from " + l.from
	case node == l.to:
		text = "accepts no new connection from " + l.from + ": " + l.failure
	}
	if l.rejected {
		remedy = rejectedRemedy
	}
	return protocol.ProblemKind{Code: codeLink}.With(text, remedy)
}

func isActiveVoter(n *witnessv1.NodeStatus) bool {
	return n.GetVoter() && n.GetParticipation() == witnessv1.Participation_PARTICIPATION_ACTIVE
}

// IsUnreliable reports whether a node may be of no use in the next election.
func IsUnreliable(n *witnessv1.NodeStatus) bool {
	return slices.ContainsFunc(n.GetProblems(), (*witnessv1.NodeProblem).GetUnreliable)
}

// IsUnproven reports whether a node is unreliable only for a probe or a query, which may succeed when it is repeated.
func IsUnproven(n *witnessv1.NodeStatus) bool {
	return IsUnreliable(n) && !slices.ContainsFunc(n.GetProblems(), func(p *witnessv1.NodeProblem) bool {
		return p.GetUnreliable() && p.GetCode() != codeLink && p.GetCode() != codeNoReport
	})
}

func (e Evidence) findLink(from, to string) *witnessv1.NodeLink {
	for _, l := range e.Links[from].GetLinks() {
		if l.GetNode() == to {
			return l
		}
	}
	return nil
}

// brokenLinks looks only at voters that take part in Raft now, so a node that is down is not blamed on the others.
func (e Evidence) brokenLinks() (broken []brokenLink) {
	for _, from := range e.Nodes {
		for _, to := range e.Nodes {
			if from == to || !isActiveVoter(from) || !isActiveVoter(to) || e.Links[from.GetId()] == nil {
				continue
			}
			if l := e.findLink(from.GetId(), to.GetId()); l == nil || l.GetError() != "" {
				broken = append(broken, brokenLink{from.GetId(), to.GetId(), l.GetError(), l.GetRejected()})
			}
		}
	}
	return broken
}

// Missing returns, by node, the links that it should probe at once: their result may be from before a node's start.
// A node that has not just answered the leader would only make the caller wait.
func (e Evidence) Missing() map[string][]string {
	missing := map[string][]string{}
	for _, l := range e.brokenLinks() {
		if slices.ContainsFunc(e.Nodes, func(n *witnessv1.NodeStatus) bool { return n.GetId() == l.to && n.GetReachable() }) {
			missing[l.from] = append(missing[l.from], l.to)
		}
	}
	return missing
}

// Review updates the nodes' problems with what only the leader can see. Afterwards each link between two active voters
// that are not unreliable is known to work, unless it starts at a node of release 0.4.0.
func Review(e Evidence) {
	for _, n := range e.Nodes {
		if isActiveVoter(n) { // replaced below, with a newer view of which nodes run
			n.Problems = slices.DeleteFunc(n.Problems, func(p *witnessv1.NodeProblem) bool { return p.GetCode() == codeLink })
		}
	}
	for broken := e.brokenLinks(); len(broken) > 0; {
		n := e.chooseSuspect(broken)
		broken = slices.DeleteFunc(broken, func(l brokenLink) bool {
			touches := l.touches(n.GetId())
			if touches {
				addProblem(n, l.problemOf(n.GetId()), true)
			}
			return touches
		})
	}
	leaderHasWrongClock := slices.ContainsFunc(e.Nodes, func(n *witnessv1.NodeStatus) bool {
		return n.GetId() == e.Leader && protocol.HasWrongClock(n.GetProblems())
	})
	for _, n := range e.Nodes {
		l := e.findLink(e.Leader, n.GetId())
		switch offset := l.GetClockOffset().AsDuration(); {
		case isActiveVoter(n) && !n.GetReachable() && !IsUnreliable(n):
			addProblem(n, protocol.ProblemKind{Code: codeNoReport}.With("has not reported its own checks in time",
				"retry; if this persists, check its load and read its log"), true)
		case !isActiveVoter(n) && !n.GetReachable() && l.GetRejected(): // it would otherwise look as if it were down
			addProblem(n, brokenLink{e.Leader, n.GetId(), l.GetError(), true}.problemOf(n.GetId()), true)
		case n.GetReachable() && e.Links[n.GetId()] == nil && offset.Abs() > clockTolerance && !leaderHasWrongClock:
			addProblem(n, protocol.ProblemKind{Code: protocol.ProblemClock}.With("has a clock that is "+
				describeOffset(offset, e.Leader)+", and its release would schedule and sign by it", clockRemedy), false)
		}
	}
}

// chooseSuspect returns the node to blame, so that few nodes explain all broken links: one that is unreliable anyway,
// then the one with the most links between nodes that stay, then the one that leaves, and of two ends the one that
// connects.
func (e Evidence) chooseSuspect(broken []brokenLink) (suspect *witnessv1.NodeStatus) {
	var best []int
	for _, n := range e.Nodes {
		var known, links, staying, leaves, outgoing int
		for _, l := range broken {
			if !l.touches(n.GetId()) {
				continue
			}
			links++
			if !l.touches(e.Leaving) {
				staying++
			}
			if l.from == n.GetId() {
				outgoing++
			}
		}
		if n.GetId() == e.Leaving {
			leaves = 1
		}
		if IsUnreliable(n) || !n.GetReachable() {
			known = 1
		}
		if rank := []int{known, staying, leaves, outgoing}; links > 0 && slices.Compare(rank, best) > 0 {
			suspect = n
			best = rank
		}
	}
	return suspect
}

func addProblem(n *witnessv1.NodeStatus, p protocol.NodeProblem, unreliable bool) {
	n.Problems = append(n.Problems, &witnessv1.NodeProblem{Code: p.Code, Text: p.Text, Remedy: p.Remedy,
		Critical: p.Critical, Unreliable: unreliable})
}
