package view

import (
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/internal/sys/proc"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

const (
	// clientsWithoutQuorum claims nothing about any pair, because only a leader receives the hosts' reports.
	clientsWithoutQuorum = "unknown from here: nothing fails over, and a primary that has also lost its mirror may " +
		"have stopped"
	nodeUnit = "witnessd"
)

// DiagnoseWitness returns the diagnosis of the witness, from the status of any node that has tried to reach the others.
// s is nil if no node answers.
func DiagnoseWitness(s *witnessv1.GetStatusResponse) Diagnosis {
	if !Voters(s).HasQuorum() {
		return diagnoseQuorum(s, "each database host")
	}
	d := Diagnosis{Level: Attention, Clients: "not affected by this: the witness has its quorum", Why: nodeFaults(s),
		Steps: nodeSteps(s)}
	if style, _ := ProblemStyle(s.GetNodes()...); style == table.Bad {
		d.Level = Problem
		d.Clients = "may be affected by this, although the witness has its quorum"
	} else if len(d.Steps) == 0 && !slices.ContainsFunc(s.GetNodes(), (*witnessv1.NodeStatus).GetInsecure) {
		if why, steps := certificateFault(s); why != "" { // before the nodes' problems, which it may have caused
			return Diagnosis{Level: Problem, Clients: "not affected by this until a node or an agent reconnects",
				Why: why, Steps: steps}
		}
	}
	d.addProblems(s)
	if len(d.Steps) == 0 {
		return Diagnosis{Level: Fine}
	}
	d.Why = joinClauses(d.Why, Quorum(s).Text)
	return d
}

// certificateFault returns the first certificate that has expired or is unusable, and its remedy; why is "" if none is.
func certificateFault(s *witnessv1.GetStatusResponse) (why string, steps []NextStep) {
	for _, w := range caWarnings(s) {
		if w.Style == table.Bad {
			return w.Text, []NextStep{{Text: "restart nothing, and replace the CA certificate (docs/guides/certificates.md)"}}
		}
	}
	for _, n := range s.GetNodes() {
		for _, w := range nodeCertificateWarnings(s, n) {
			if w.Style == table.Bad {
				return w.Text, []NextStep{{Command: "witnessctl certs node " + proc.ShellQuote(n.GetId()) + " --renew",
					Text: "restart nothing, and correct the files (docs/guides/certificates.md); to replace the " +
						"certificate, issue one in the directory that holds witness-ca/, then copy tls.crt and tls.key to " +
						n.GetId()}}
			}
		}
	}
	return "", nil
}

// diagnoseQuorum is for a witness that is not known to have a quorum. hosts names the database hosts to ask instead.
func diagnoseQuorum(s *witnessv1.GetStatusResponse, hosts string) Diagnosis {
	d := Diagnosis{Level: Outage, Clients: clientsWithoutQuorum, Steps: nodeSteps(s)}
	switch c := Voters(s); {
	case s == nil:
		d.Clients = "unknown from here: if the witness is down, nothing fails over, and primaries may have stopped"
		d.Why = "no witness node answers: they are down, or cannot be reached at these addresses"
		d.Steps = []NextStep{ServiceStep("check the addresses and the network, and start the nodes that are down",
			"each witness node", nodeUnit, StartService)}
	case s.GetLeader() == "":
		d.Why = joinClauses(fmt.Sprintf("the witness has no quorum, which takes %d of its %d nodes", c.Needed, c.Total),
			nodeFaults(s))
	default:
		d.Clients, d.Why = "unknown from here: failovers may not be possible", joinClauses(Quorum(s).Text, nodeFaults(s))
	}
	d.addProblems(s)
	if len(d.Steps) == 0 {
		d.Steps = []NextStep{ServiceStep("if this lasts more than a few seconds, check the network between the nodes, "+
			"and their logs", s.GetNode(), nodeUnit, ReadServiceLog)}
	}
	d.Steps = append(d.Steps, NextStep{Command: AsRoot("witness-agent status"), Host: hosts,
		Text: "meanwhile, see whether the database accepts writes, and whether an emergency start (break glass) applies"})
	if s != nil && s.GetLeader() == "" {
		d.Steps = append(d.Steps, NextStep{Text: "only if most nodes have permanently lost their data or changed their " +
			"addresses, use witnessd recover (docs/on-call/lost-quorum.md)"})
	}
	return d
}

// downNodes returns the nodes that neither answer nor take part in Raft.
func downNodes(s *witnessv1.GetStatusResponse) (names []string) {
	for _, n := range s.GetNodes() {
		if !n.GetReachable() && !TakesPart(s, n) && n.GetId() != s.GetLeader() {
			names = append(names, n.GetId())
		}
	}
	return names
}

// nodeFaults names the nodes that are down or do not fully take part, or returns "".
func nodeFaults(s *witnessv1.GetStatusResponse) (text string) {
	if down := downNodes(s); len(down) > 0 {
		text = "no answer from " + strings.Join(down, " and ")
	}
	for _, w := range participationWarnings(s) {
		text = joinClauses(text, w.Text)
	}
	return text
}

// nodeSteps returns the steps for nodeFaults.
func nodeSteps(s *witnessv1.GetStatusResponse) (steps []NextStep) {
	bringBack := func(names []string, effect string, action ServiceAction) {
		if down := strings.Join(names, " and "); down != "" {
			steps = append(steps, ServiceStep("bring "+down+" back (power, network, witnessd), "+effect, down, nodeUnit,
				action))
		}
	}
	var voters, others []string
	down := downNodes(s)
	for _, n := range s.GetNodes() {
		switch {
		case !slices.Contains(down, n.GetId()):
		case IsUnreliable(n): // it runs, but a certificate is refused; addProblems gives the remedy
		case n.GetVoter() || s.GetLeader() == "":
			voters = append(voters, n.GetId())
		default: // a restore leaves the former nodes without a vote
			others = append(others, n.GetId())
		}
	}
	// Only a restart helps a frozen node. Without a quorum in sight, though, the others may be a working majority.
	action := StartService
	if Voters(s).HasQuorum() {
		action = RestartService
	}
	bringBack(voters, "which loses nothing", action)
	// Former nodes that are started with their data continue as a second witness, so the command must not start them.
	bringBack(others, "but after a restore or recovery only with an empty data directory (docs/on-call/lost-quorum.md); "+
		"to see why it is down", ReadServiceLog)
	for _, n := range s.GetNodes() {
		if participationWarning(s, n) != "" {
			steps = append(steps, ServiceStep("restart no other node, and read the log of "+n.GetId(), n.GetId(), nodeUnit,
				ReadServiceLog))
		}
	}
	return steps
}
