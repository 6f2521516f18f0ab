package view

import (
	"slices"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// IsUnreliable reports whether a node may be of no use in the next election, although it takes part in Raft now.
func IsUnreliable(n *witnessv1.NodeStatus) bool {
	return slices.ContainsFunc(n.GetProblems(), (*witnessv1.NodeProblem).GetUnreliable)
}

// ProblemStyle returns the style of the worst problem of these nodes, and false if they have none.
func ProblemStyle(nodes ...*witnessv1.NodeStatus) (style table.Style, found bool) {
	for _, n := range nodes {
		for _, p := range n.GetProblems() {
			if p.GetCritical() {
				return table.Bad, true
			}
			style = table.Warn
			found = true
		}
	}
	return style, found
}

// ProblemWarnings returns each problem of each node, with its remedy.
func ProblemWarnings(s *witnessv1.GetStatusResponse) (list []table.Cell) {
	for _, n := range s.GetNodes() {
		for _, p := range n.GetProblems() {
			c := table.Cell{Text: table.Clean(joinClauses(n.GetId()+" "+p.GetText(), p.GetRemedy())), Style: table.Warn}
			if p.GetCritical() {
				c.Style = table.Bad
			}
			list = append(list, c)
		}
	}
	return list
}

// addProblems adds the nodes' problems to a diagnosis, except for mere warnings. Nodes often share a remedy, which is
// given once.
func (d *Diagnosis) addProblems(s *witnessv1.GetStatusResponse) {
	for _, n := range s.GetNodes() {
		for _, p := range n.GetProblems() {
			if !p.GetCritical() && !p.GetUnreliable() {
				continue
			}
			d.Why = joinClauses(d.Why, table.Clean(n.GetId()+" "+p.GetText()))
			remedy := table.Clean(p.GetRemedy())
			if !slices.ContainsFunc(d.Steps, func(step NextStep) bool { return step.Text == remedy }) {
				d.Steps = append(d.Steps, NextStep{Text: remedy})
			}
		}
	}
}
