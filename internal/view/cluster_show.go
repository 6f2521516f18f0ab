package view

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/internal/corosync/vote"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// ClusterSummary renders cluster show: the answers, the record, and the nodes' reports.
func (v View) ClusterSummary(a *witnessv1.GetClusterResponse) string {
	c := ClusterWithLosses(a)
	text := v.renderClusterAnswers(c, a.GetAsOf(), v.ClusterRecord(c, a.GetAsOf()))
	if !c.Stale {
		text += "\n" + c.NodeTable().Render(v.Screen)
	}
	return text + v.renderClusterWarnings(c)
}

// ClusterExplain shows what each loss would do to a cluster, and why a node does not get the vote.
func (v View) ClusterExplain(a *witnessv1.GetClusterResponse) string {
	c := ClusterWithLosses(a)
	return v.renderClusterAnswers(c, a.GetAsOf(), nil) +
		"\nwhat would a loss do to the cluster now?\n" + v.renderFacts(ClusterLosses(a.GetLosses())) +
		"\ndoes the witness grant its vote?\n" + v.renderFacts(c.Grants()) + v.renderClusterWarnings(c)
}

func (v View) renderClusterAnswers(c Cluster, asOf *witnessv1.AsOf, more []Fact) string {
	s := c.Summary
	text := v.renderHeader(asOf) + "\n\n" + v.renderTitle(c, s)
	if s.Note != "" {
		text += table.Behind(len(c.GetName()+"  "+s.Word), ": "+s.Note, v.Screen.Width)
	}
	var rows factList
	rows.addCell("quorum", c.Quorum())
	rows.addCell("can lose a node", c.Survival())
	rows.addText("what to do", c.Remedy)
	return text + "\n" + v.renderFacts(append(rows, more...))
}

func (v View) renderClusterWarnings(c Cluster) string {
	if len(c.Remarks()) == 0 {
		return ""
	}
	return "\n" + v.renderRemarks(c.Remarks(), func(m Remark) string { return "for " + cmp.Or(m.Host, c.GetName()) })
}

// ClusterRecord returns the witness's record of a cluster.
func (v View) ClusterRecord(c Cluster, asOf *witnessv1.AsOf) []Fact {
	var rows factList
	if c.Stale {
		rows.addText("nodes", strings.Join(c.Hosts(), ", "))
	}
	if c.GetHolder() != "" {
		rows.addText("vote", "recorded for "+c.GetHolder()+" alone")
	}
	if c.GetEpoch() > 0 {
		rows.addText("epoch", fmt.Sprintf("%d since %s", c.GetEpoch(), v.formatTimeAgo(c.GetSince(), asOf)))
	}
	rows.addText("handover", Handover(c.GetHandover())+": "+HandoverEffect(c.GetHandover()))
	rows.addText("device timeout", formatSetting(c.GetTimeout()))
	rows.addText("labels", strings.Join(c.GetLabels(), ", "))
	rows.addText("id", c.GetId()+", revision "+Revision(c.GetRevision()))
	return rows
}

// NodeTable has a row for each node. It shows nothing of an overdue report but its age.
func (c Cluster) NodeTable() table.Table {
	t := table.Table{Columns: []table.Column{
		{Title: "NODE", Min: 8, Good: maxNameWidth}, {Title: "ID", Drop: 2}, {Title: "REPORT"}, {Title: "QDEVICE"},
		{Title: "QUORATE"}, {Title: "VOTE"}, {Title: "RING", Drop: 3}, {Title: "MEMBERS", Drop: 1},
	}}
	hasHeuristics := func(n *witnessv1.ClusterNode) bool { return n.GetReport().GetHeuristics() != 0 }
	if slices.ContainsFunc(c.GetNodes(), hasHeuristics) {
		t.Columns = append(t.Columns, table.Column{Title: "HEURISTICS"})
	}
	for _, n := range c.GetNodes() {
		row := []table.Cell{{Text: n.GetHost()}, {Text: "-"}}
		if id := cmp.Or(n.GetNodeId(), n.GetReport().GetNodeId()); id != 0 {
			row[1].Text = fmt.Sprint(id)
		}
		for row = append(row, clusterReportCells(n)...); len(row) < len(t.Columns); {
			row = append(row, table.Cell{Text: "?"})
		}
		t.Rows = append(t.Rows, row)
	}
	return t.Clean()
}

// clusterReportCells returns the cells from REPORT on, as far as their values are current.
func clusterReportCells(n *witnessv1.ClusterNode) []table.Cell {
	r := n.GetReport()
	age := table.Cell{Text: Duration(n.GetAge().AsDuration()) + " ago"}
	qdevice := enumWord(r.GetQdevice().String(), "QDEVICE_STATE_")
	switch {
	case r == nil:
		return []table.Cell{{Text: "none", Style: table.Bad}}
	case !n.GetReporting():
		return []table.Cell{{Text: age.Text, Mark: " !", Style: table.Bad}}
	case !isObserved(n):
		return []table.Cell{age, {Text: qdevice, Style: table.Bad}}
	}
	quorate := yesNo(r.GetQuorate())
	granted := enumWord(r.GetVote().String(), "VOTE_")
	heuristics := "none"
	if awaitsVote(n) {
		quorate = "undecided"
	}
	if !r.GetConfirmed() && r.GetVote() != witnessv1.Vote_VOTE_WAIT {
		granted += ", unconfirmed"
	}
	if r.GetHeuristics() != witnessv1.Heuristics_HEURISTICS_UNSPECIFIED {
		heuristics = enumWord(r.GetHeuristics().String(), "HEURISTICS_")
	}
	return []table.Cell{
		age, {Text: qdevice}, {Text: quorate}, {Text: granted},
		{Text: vote.Ring{Node: r.GetRing().GetNode(), Number: r.GetRing().GetNumber()}.String()},
		{Text: strings.Trim(fmt.Sprint(r.GetMembers()), "[]")}, {Text: heuristics},
	}
}

// Grants tells for each node whether the witness grants it the vote, and why not.
func (c Cluster) Grants() []Fact {
	var rows factList
	for _, n := range c.GetNodes() {
		switch {
		case !n.GetReporting() && n.GetHost() == c.GetHolder():
			rows.addCell(n.GetHost(), table.Cell{Text: "not reporting, but it may still use the vote", Style: table.Warn})
		case n.GetReason() != "":
			rows.addCell(n.GetHost(), table.Cell{Text: "no: " + n.GetDetail() + " (" + n.GetReason() + ")", Style: table.Bad})
		case !isObserved(n):
			rows.addCell(n.GetHost(), table.Cell{Text: "unknown", Style: table.Warn})
		case !CountsVote(n):
			rows.addCell(n.GetHost(), table.Cell{Text: "yes, but corosync has not confirmed it", Style: table.Warn})
		default:
			rows.addCell(n.GetHost(), table.Cell{Text: "yes", Style: table.Good})
		}
	}
	return rows
}

// ClusterLosses has a row for each loss, with its effect on the cluster's quorum.
func ClusterLosses(losses []*witnessv1.ClusterLoss) []Fact {
	var rows factList
	for _, l := range losses {
		p := l.GetPrediction()
		text := clusterFateText(p.GetFate(), 1)
		if p.GetOutage() != nil {
			text += " after " + Duration(p.GetOutage().AsDuration())
		}
		switch {
		case Unserved(p):
			text += ": " + p.GetDetail() + " (" + p.GetReason() + ")"
		case p.GetHost() != "":
			text += " on " + p.GetHost()
		}
		rows.addCell(cmp.Or(l.GetHost(), "witness")+" lost", table.Cell{Text: text, Style: predictionStyle(p)})
	}
	return rows
}
