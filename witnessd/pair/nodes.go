package pair

import (
	"slices"
	"strings"
)

// Node is a node of the witness, as far as a prediction depends on it.
type Node struct {
	ID        string
	Addresses []string // host:port each
	Voter     bool
	Up        bool // it takes part in Raft now
	Leader    bool
	Place     Place
	// MachineNames are the host names and IP addresses of its machine, as the node reports them.
	MachineNames []string
	// PlaceUnknown is set until the node has answered a query.
	PlaceUnknown bool
	// Unreliable is set if the node may be of no use in the next election.
	Unreliable bool
}

// RunsOn reports whether the node is known to run on a member's machine: they have a name or an address in common.
// Loopback addresses prove nothing, because every machine has them.
func (n Node) RunsOn(m Member) bool {
	for _, name := range [...]string{string(m.Host), machineName(m.LinkAddress), machineName(m.ServiceAddress)} {
		hasName := func(address string) bool { return isSameMachine(name, machineName(address)) }
		isName := func(other string) bool { return isSameMachine(name, other) }
		if isName(n.ID) || slices.ContainsFunc(n.Addresses, hasName) || slices.ContainsFunc(n.MachineNames, isName) {
			return true
		}
	}
	return false
}

// machineName returns the host part of an address, or "" if it names no particular machine.
func machineName(address string) string {
	host := strings.ToLower(address[:max(0, strings.LastIndexByte(address, ':'))])
	host = strings.TrimSuffix(strings.Trim(host, "[]"), ".")
	if slices.Contains([]string{"localhost", "::1", "::", "0.0.0.0"}, host) || strings.HasPrefix(host, "127.") {
		return ""
	}
	return host
}

// isSameMachine reports whether two names are equal, or one is the other with a domain: db1 and db1.example.org.
func isSameMachine(a, b string) bool {
	if len(a) > len(b) {
		a, b = b, a
	}
	short, domain, _ := strings.Cut(b, ".")
	return a != "" && (strings.EqualFold(a, b) ||
		(strings.EqualFold(a, short) && strings.Trim(domain, "0123456789.") != ""))
}

// NodeLoss is what a loss does to the witness.
type NodeLoss struct {
	Nodes        []string // the ids of the lost nodes
	Leader       bool     // the leader is among them
	Left, Needed int      // voters
}

// QuorumLost reports whether the remaining voters are no majority.
func (l NodeLoss) QuorumLost() bool { return l.Left < l.Needed }

// LoseNodes returns what remains of the witness without the named nodes and those that run on the given hosts. An
// unreliable voter counts only if no running node is lost, so that the quorum of today stays as it is.
func LoseNodes(nodes []Node, named []string, hosts []Member) NodeLoss {
	var l NodeLoss
	voters := 0
	unreliable := 0
	losesRunning := false
	for _, n := range nodes {
		lost := slices.Contains(named, n.ID) || slices.ContainsFunc(hosts, n.RunsOn)
		if lost {
			l.Nodes = append(l.Nodes, n.ID)
			l.Leader = l.Leader || n.Leader
		}
		if n.Voter {
			voters++
		}
		switch {
		case !n.Voter || !n.Up:
		case lost:
			losesRunning = true
		case n.Unreliable:
			unreliable++
		default:
			l.Left++
		}
	}
	if !losesRunning {
		l.Left += unreliable
	}
	if voters > 0 {
		l.Needed = voters/2 + 1
	}
	return l
}
