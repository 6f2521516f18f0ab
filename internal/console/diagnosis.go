package console

import (
	"cmp"
	"slices"

	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
)

// diagnosis is the panel at the top of a page: what clients experience, why, and what to do.
type diagnosis struct {
	view.Diagnosis
	ID          string // keeps the panel's elements in place during live updates
	Title, Path string // empty on the subject's own page
}

// Style returns the color of the panel.
func (d diagnosis) Style() table.Style {
	if d.Level <= view.Outage {
		return table.Bad
	}
	return table.Warn
}

// maxDiagnoses limits the panels for pairs on a page that lists many.
const maxDiagnoses = 2

// diagnoseAll returns the panels of the witness and of the first pairs, the worst first.
func diagnoseAll(seen *snapshot, worstFirst []*entry) (list []diagnosis) {
	if seen.isCurrent() {
		for _, e := range worstFirst[:min(len(worstFirst), maxDiagnoses)] {
			for _, d := range diagnosePair(seen, e) {
				d.Title = e.GetName()
				d.Path = "/pairs/" + e.GetName()
				list = append(list, d)
			}
		}
	}
	for _, d := range diagnoseWitness(seen) {
		d.Title = "Witness"
		d.Path = "/witness"
		list = append(list, d)
	}
	slices.SortStableFunc(list, func(a, b diagnosis) int { return cmp.Compare(a.Level, b.Level) })
	return list
}

// diagnosePair returns a pair's panel, if it needs one. Old reports justify no advice, so the witness's replaces it.
func diagnosePair(seen *snapshot, e *entry) []diagnosis {
	switch {
	case !seen.isCurrent() && seen.hasQuorum():
		return nil
	case !seen.isCurrent():
		return diagnoseWitness(seen)
	case view.Attaching(e.Pair): // it passes without an operator
		return nil
	case !seen.knowsNodes():
		return newPanel("pair-"+e.GetName(), view.Diagnose(e.Pair, nil))
	}
	return newPanel("pair-"+e.GetName(), view.Diagnose(e.Pair, seen.status))
}

// diagnoseWitness returns the witness's panel, if it needs one and the state of the nodes is known.
func diagnoseWitness(seen *snapshot) []diagnosis {
	switch {
	case seen.knowsNodes():
		return newPanel("witness", view.DiagnoseWitness(seen.status))
	case seen.statusPolled && !seen.hasRecentStatus() && !seen.isCurrent():
		return newPanel("witness", view.DiagnoseWitness(nil))
	}
	return nil
}

func newPanel(id string, d view.Diagnosis) []diagnosis {
	if d.Healthy() {
		return nil
	}
	return []diagnosis{{Diagnosis: d, ID: id}}
}
