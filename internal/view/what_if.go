package view

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// manyAlike is how many pairs with one fate are shown.
const manyAlike = 20

// Unserved says whether nobody would serve a pair, as far as is known.
func Unserved(p *witnessv1.Prediction) bool { return p.GetFate() < witnessv1.Fate_FATE_MOVES }

// WhatIf says what would become of each pair, the worst first. Those that notice nothing are only counted.
func (v View) WhatIf(m *witnessv1.ListPredictionsResponse) string {
	t := table.Table{Columns: []table.Column{
		{}, {Title: "PAIR", Min: 12, Good: whole}, {Title: "THEN"}, {Title: "PRIMARY", Min: 8, Good: whole},
		{Title: "AFTER", Right: true}, {Title: "WHY", Min: 16, Good: 30},
	}}
	count, shown := map[witnessv1.Fate]int{}, map[witnessv1.Fate]int{}
	var fates []witnessv1.Fate
	for _, p := range m.GetPairs() {
		fate := p.GetFate()
		if count[fate]++; count[fate] == 1 {
			fates = append(fates, fate)
		}
		if fate == witnessv1.Fate_FATE_SERVES && p.GetDetail() == "" {
			continue
		}
		if shown[fate]++; shown[fate] <= manyAlike {
			t.Rows = append(t.Rows, v.prediction(p))
		}
	}
	text := v.header(m.GetAsOf()) + "\n" + v.machines(m)
	if len(t.Rows) > 0 {
		text += t.Beside(v.Screen).Render(v.Screen)
	}
	if len(fates) == 0 {
		return text + v.summary(nil) + "\n"
	}
	words := make([]string, len(fates))
	for i, fate := range fates {
		words[i] = fmt.Sprintf("%d %s", count[fate], fateText(fate, count[fate]))
		if more := shown[fate] - manyAlike; more > 0 {
			words[i] += fmt.Sprintf(" (%d of them not shown)", more)
		}
	}
	return text + v.paragraph(counted(len(m.GetPairs()))+": "+strings.Join(words, ", "), "", table.Plain)
}

func (v View) prediction(p *witnessv1.Prediction) []table.Cell {
	mark, style, after := "", table.Good, ""
	if p.GetOutage() != nil {
		after, style = Duration(p.GetOutage().AsDuration()), table.Warn
	}
	if Unserved(p) {
		mark, style = "!", table.Bad
	}
	return []table.Cell{
		{Text: mark, Style: style}, {Text: p.GetPair()}, {Text: fateText(p.GetFate(), 1), Style: style},
		{Text: cmp.Or(p.GetHost(), "-")}, {Text: cmp.Or(after, "-")}, {Text: table.Clean(p.GetDetail())},
	}
}

// fateText is what one pair does, or several do.
func fateText(f witnessv1.Fate, pairs int) string {
	s := "s"
	if pairs > 1 {
		s = ""
	}
	switch f {
	case witnessv1.Fate_FATE_DOWN:
		return "stay" + s + " down"
	case witnessv1.Fate_FATE_UNKNOWN:
		return "not known"
	case witnessv1.Fate_FATE_MOVES:
		return "move" + s
	case witnessv1.Fate_FATE_SERVES:
		return "serve" + s + " on"
	default:
		return word(f.String(), "FATE_")
	}
}

// machines names what would be lost, and says whether the nodes that are left can decide.
func (v View) machines(m *witnessv1.ListPredictionsResponse) string {
	var lost []string
	for _, name := range m.GetHosts() {
		lost = append(lost, "host "+name)
	}
	for _, name := range m.GetNodes() {
		lost = append(lost, "node "+name)
	}
	left, style := fmt.Sprintf("voting nodes: %d left, %d needed", m.GetVotersLeft(), m.GetVotersNeeded()), table.Plain
	if m.GetVotersLeft() < m.GetVotersNeeded() {
		left, style = left+": nothing can be decided", table.Bad
	}
	return v.paragraph("lost: "+few(lost, manyAlike), "", table.Plain) + v.paragraph(left, "", style) + "\n"
}
