package view

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// maxListed limits lists of pairs or hosts.
const maxListed = 20

// Unserved reports whether a pair or cluster would be down, or its outcome is unknown.
func Unserved(p *witnessv1.Prediction) bool { return p.GetFate() < witnessv1.Fate_FATE_MOVES }

// WhatIf shows the prediction for each pair and cluster, worst first. Unaffected ones are only counted.
func (v View) WhatIf(m *witnessv1.ListPredictionsResponse) string {
	var parts []string
	if list := m.GetPairs(); len(list) > 0 {
		parts = append(parts, v.renderPredictions(list, predictionTerms{"PAIR", "PRIMARY", "pair", fateText}))
	}
	if list := m.GetClusters(); len(list) > 0 {
		parts = append(parts, v.renderPredictions(list, predictionTerms{"CLUSTER", "NODE", "cluster", clusterFateText}))
	}
	return v.renderHeader(m.GetAsOf()) + "\n" + v.renderLost(m) +
		cmp.Or(strings.Join(parts, "\n"), v.countByState(nil)+"\n")
}

// predictionTerms are the words in which the predictions for pairs and for clusters differ.
type predictionTerms struct {
	nameTitle, hostTitle string
	noun                 string
	fate                 func(witnessv1.Fate, int) string
}

func (v View) renderPredictions(list []*witnessv1.Prediction, terms predictionTerms) (text string) {
	t := table.Table{Columns: []table.Column{
		{}, {Title: terms.nameTitle, Min: 12, Good: maxNameWidth}, {Title: "OUTCOME"},
		{Title: terms.hostTitle, Min: 8, Good: maxNameWidth},
		{Title: "AFTER", Right: true}, {Title: "WHY", Min: 16, Good: 30},
	}}
	count := map[witnessv1.Fate]int{}
	shown := map[witnessv1.Fate]int{}
	var fates []witnessv1.Fate
	for _, p := range list {
		fate := p.GetFate()
		count[fate]++
		if count[fate] == 1 {
			fates = append(fates, fate)
		}
		if fate == witnessv1.Fate_FATE_SERVES && p.GetDetail() == "" {
			continue
		}
		shown[fate]++
		if shown[fate] <= maxListed {
			t.Rows = append(t.Rows, predictionRow(p, terms.fate(fate, 1)))
		}
	}
	if len(t.Rows) > 0 {
		text = t.Beside(v.Screen).Render(v.Screen)
	}
	words := make([]string, len(fates))
	for i, fate := range fates {
		words[i] = fmt.Sprintf("%d %s", count[fate], terms.fate(fate, count[fate]))
		if more := shown[fate] - maxListed; more > 0 {
			words[i] += fmt.Sprintf(" (%d of them not shown)", more)
		}
	}
	return text + v.renderParagraph(countOf(len(list), terms.noun)+": "+strings.Join(words, ", "), "", table.Plain)
}

func predictionStyle(p *witnessv1.Prediction) table.Style {
	switch {
	case Unserved(p):
		return table.Bad
	case p.GetOutage() != nil:
		return table.Warn
	}
	return table.Good
}

func predictionRow(p *witnessv1.Prediction, outcome string) []table.Cell {
	mark := ""
	style := predictionStyle(p)
	after := ""
	if p.GetOutage() != nil {
		after = Duration(p.GetOutage().AsDuration())
	}
	if Unserved(p) {
		mark = "!"
	}
	return []table.Cell{
		{Text: mark, Style: style}, {Text: p.GetPair()}, {Text: outcome, Style: style},
		{Text: cmp.Or(p.GetHost(), "-")}, {Text: cmp.Or(after, "-")}, {Text: table.Clean(p.GetDetail())},
	}
}

// fateText names a predicted outcome, in singular or plural.
func fateText(f witnessv1.Fate, pairs int) string {
	s := "s"
	if pairs > 1 {
		s = ""
	}
	switch f {
	case witnessv1.Fate_FATE_DOWN:
		return "stay" + s + " down"
	case witnessv1.Fate_FATE_UNKNOWN:
		return "unknown"
	case witnessv1.Fate_FATE_MOVES:
		return "fail" + s + " over"
	case witnessv1.Fate_FATE_SERVES:
		return "stay" + s + " up"
	default:
		return enumWord(f.String(), "FATE_")
	}
}

// clusterFateText is fateText for the quorum of clusters.
func clusterFateText(f witnessv1.Fate, clusters int) string {
	s := "s"
	if clusters > 1 {
		s = ""
	}
	switch f {
	case witnessv1.Fate_FATE_DOWN:
		return "without quorum"
	case witnessv1.Fate_FATE_MOVES:
		return "regain" + s + " quorum"
	case witnessv1.Fate_FATE_SERVES:
		return "keep" + s + " quorum"
	default:
		return fateText(f, clusters)
	}
}

// renderLost lists the failed machines, and whether the remaining nodes have a quorum.
func (v View) renderLost(m *witnessv1.ListPredictionsResponse) string {
	var lost []string
	for _, name := range m.GetHosts() {
		lost = append(lost, "host "+name)
	}
	for _, name := range m.GetNodes() {
		lost = append(lost, "node "+name)
	}
	left := fmt.Sprintf("voting nodes: %d left, %d needed", m.GetVotersLeft(), m.GetVotersNeeded())
	style := table.Plain
	if m.GetVotersLeft() < m.GetVotersNeeded() {
		left = left + ": no failover is possible"
		style = table.Bad
	}
	return v.renderParagraph("lost: "+joinLimited(lost, maxListed), "", table.Plain) +
		v.renderParagraph(left, "", style) + "\n"
}
