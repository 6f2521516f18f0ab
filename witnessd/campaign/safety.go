package campaign

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// drainCheckTimeout is how long a drain with nothing left to move waits for its hosts to become safe to lose. It
// covers an election and the heartbeats after it.
const drainCheckTimeout = 10 * time.Second

// Risks returns the reasons why the hosts cannot be switched off now, as steps in state Left: one for each pair
// that would stop serving, and one without a pair if the witness would lose its quorum.
//
// Each primary must have reported at or after since, because an older report may be the last of a host that has
// just died.
func Risks(hosts []pair.HostID, s FleetView, since pair.Instant) (risks []Step) {
	lost := pair.Lost{Hosts: make(map[pair.HostID]bool, len(hosts))}
	for _, host := range hosts {
		lost.Hosts[host] = true
	}
	nodes := pair.LoseNodes(s.Nodes, nil, listLostMembers(lost, s))
	lost.Leader, lost.Witness = nodes.Leader, nodes.QuorumLost()
	if nodes.QuorumLost() {
		risks = append(risks, Step{Host: hosts[0], State: Left, Reason: pair.ReasonWitnessLost, Detail: quorumText(nodes)})
	}
	withDrained := lost
	withDrained.Hosts = toSet(slices.Concat(hosts, s.Scripted))
	for _, m := range s.Drained {
		withDrained.Hosts[m.Host] = true
	}
	for _, p := range s.Pairs {
		r := p.Record
		lost := lost
		if len(lost.Members(r)) == 0 {
			continue
		}
		if lost.Hosts[r.Mirror] { // a primary on a drained host could no longer fail over
			lost = withDrained
		}
		prediction := pair.PredictUninterrupted(r, p.Watch, s.Now, lost)
		_, age, _ := p.Watch.SeenOf(r, r.Primary, s.Now)
		if prediction.Fate == pair.FateServes && age > s.Now.Sub(since) {
			prediction = pair.Prediction{Fate: pair.FateUnknown, Reason: pair.ReasonPrimarySilent,
				Detail: fmt.Sprintf("%s has not reported since the check began", r.Primary)}
		}
		if prediction.Fate != pair.FateServes {
			// The step names the primary, so that it does not replace the step that has moved the pair.
			bad := &pair.Refusal{Reason: prediction.Reason, Detail: prediction.Detail}
			risks = append(risks, Step{Pair: r.ID, Host: r.Primary}.withRefusal(Left, bad))
		}
	}
	return risks
}

// listDrainedHosts returns a drain's hosts, and those that have appeared in its location since it was planned.
func (c Campaign) listDrainedHosts(s FleetView) []pair.HostID {
	hosts := slices.Clone(c.Hosts)
	for i := range s.Pairs {
		for _, m := range s.Pairs[i].Record.Hosts() {
			if _, listed := slices.BinarySearch(c.Hosts, m.Host); !listed && c.DrainsPlace(m.Place) {
				hosts = append(hosts, m.Host)
			}
		}
	}
	return hosts
}

// listLostMembers returns the drained hosts, and the lost hosts of all pairs.
func listLostMembers(lost pair.Lost, s FleetView) []pair.Member {
	members := slices.Clone(s.Drained)
	for _, p := range s.Pairs {
		members = append(members, lost.Members(p.Record)...)
	}
	return members
}

// refreshAtRisk requests new reports for the pairs whose risk may be due to an outdated report.
func refreshAtRisk(risks []Step, s FleetView) (acts []Action) {
	atRisk := make(map[pair.ID]bool, len(risks))
	for _, risk := range risks {
		atRisk[risk.Pair] = true
	}
	for _, p := range s.Pairs {
		if atRisk[p.Record.ID] && !p.Watch.ReportsCurrent(p.Record, s.Now) {
			acts = append(acts, Refresh{Pair: p.Record.ID})
		}
	}
	return acts
}

// RisksAfter returns the risks that a drain which has not begun would still have after it has moved its pairs.
func (c Campaign) RisksAfter(s FleetView) []Step {
	moved := make(map[pair.ID]bool, len(c.Steps))
	for _, step := range c.Steps {
		moved[step.Pair] = true
	}
	risks := slices.DeleteFunc(Risks(c.Hosts, s, 0), func(risk Step) bool { return moved[risk.Pair] })
	for _, p := range s.Pairs {
		if r := p.Record; moved[r.ID] && r.Policy.Strict {
			risks = append(risks, Step{Pair: r.ID, Host: r.Mirror, State: Left, Reason: pair.ReasonStrict,
				Detail: fmt.Sprintf("the pair is strict, so commits would wait for %s as its mirror", r.Primary)})
		}
	}
	return append(risks, c.listClusterRisks(c.Hosts, s, 0)...)
}

func quorumText(l pair.NodeLoss) string {
	text := fmt.Sprintf("the witness would lose its quorum (%d voting nodes left, %d needed)", l.Left, l.Needed)
	if len(l.Nodes) > 0 {
		text += ", because it would lose " + strings.Join(l.Nodes, ", ") + " with the drained hosts"
	}
	return text
}

// finishUnsafe ends a campaign whose hosts have not become safe to lose.
func finishUnsafe(risks []Step, s FleetView) Finish {
	f := Finish{Outcome: Outcome{Reason: ReasonNotSafe}}
	var why []string
	unsafe := map[pair.ID]bool{}
	for _, risk := range risks {
		if risk.Pair == "" {
			why = append(why, risk.Detail)
			continue
		}
		unsafe[risk.Pair] = true
		if len(f.Left) < maxLeftSteps {
			f.Left = append(f.Left, risk)
		}
	}
	if more := len(why) - maxNames; more > 0 {
		why = append(why[:maxNames], countText(more, "more obstacle"))
	}
	var pairs []*Pair
	for i := range s.Pairs {
		if unsafe[s.Pairs[i].Record.ID] {
			pairs = append(pairs, &s.Pairs[i])
		}
	}
	if len(pairs) > 0 {
		why = append(why, joinNames(pairs)+" may not keep serving without the host")
	}
	f.Outcome.Detail = strings.Join(why, "; ")
	return f
}
