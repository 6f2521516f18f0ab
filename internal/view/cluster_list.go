package view

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// ClusterList shows clusters, problems first, followed by their counts by state.
func (v View) ClusterList(a *witnessv1.ListClustersResponse) string {
	header := v.renderHeader(a.GetAsOf()) + "\n"
	clusters := ClustersOf(a.GetClusters(), a.GetAsOf().GetStale())
	if len(clusters) == 0 {
		return header + "no clusters are visible to you; an admin enrolls each node with:\n" +
			"  witnessctl token create --host HOST --cluster NAME | ssh HOST sudo witness-agent enroll\n"
	}
	t := table.Table{Columns: []table.Column{
		{}, {Title: "NAME", Min: 12, Good: maxNameWidth}, {Title: "STATE"}, {Title: "QUORUM", Min: 16, Good: 40, Wrap: true},
		{Title: "NODES", Drop: 1}, {Title: "HANDOVER", Drop: 2}, {Title: "EPOCH", Right: true, Drop: 3},
		{Title: "NOTE", Min: 16, Good: 30},
	}}
	for _, c := range clusters {
		s := c.Summary
		t.Rows = append(t.Rows, []table.Cell{
			{Text: attentionMark(a.GetAsOf(), s), Style: s.Style()}, {Text: c.GetName()}, {Text: s.Word, Style: s.Style()},
			c.Quorum(), {Text: strings.Join(c.Hosts(), ", ")}, {Text: Handover(c.GetHandover())},
			{Text: fmt.Sprint(c.GetEpoch())}, {Text: table.Cut(s.Note, noteWidth)},
		})
	}
	return header + t.Beside(v.Screen).Render(v.Screen) + v.ClusterCounts(clusters)
}

// ClusterCounts counts the clusters in each state, in one line. It returns "" if there are none.
func (v View) ClusterCounts(clusters []Cluster) string {
	if len(clusters) == 0 {
		return ""
	}
	states := make([]State, len(clusters))
	for i, c := range clusters {
		states[i] = c.Summary
	}
	return v.renderParagraph(countOf(len(clusters), "cluster")+": "+countStates(states), "", table.Plain)
}

// ClusterRebootRisks is [RebootRisks] for the clusters that have a node on a lost host. It also returns a reminder for
// those that would keep quorum, or "".
func ClusterRebootRisks(
	clusters []Cluster, lost *witnessv1.ListPredictionsResponse,
) (risks []string, reminder string) {
	predictions := map[string]*witnessv1.Prediction{}
	for _, p := range lost.GetClusters() {
		predictions[p.GetPair()] = p
	}
	var safe []string
	for _, c := range clusters {
		switch p := predictions[c.GetName()]; {
		case !slices.ContainsFunc(c.Hosts(), func(host string) bool { return slices.Contains(lost.GetHosts(), host) }):
		case p.GetFate() == witnessv1.Fate_FATE_SERVES:
			safe = append(safe, "cluster "+c.GetName())
		default:
			risks = append(risks, fmt.Sprintf("cluster %s may lose quorum (%s)", c.GetName(),
				cmp.Or(p.GetDetail(), "it has just changed")))
		}
	}
	if len(safe) > 0 {
		reminder = joinLimited(safe, maxListed) + " would keep quorum, but a drain moves no cluster resources: " +
			"move them before the reboot"
	}
	return risks, reminder
}
