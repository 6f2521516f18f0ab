package view

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

const (
	// maxDiagnoses is how many pairs status describes in full.
	maxDiagnoses = 3
	lossPrefix   = "MAY LOSE COMMITS: "

	diagnosisIndent = "           "
)

// Remedy returns the steps as one line, for an error message.
func (d Diagnosis) Remedy() string {
	var texts []string
	for _, s := range d.Steps {
		texts = append(texts, strings.TrimSpace(s.introduction()+" "+s.Command))
	}
	return strings.Join(texts, "; or ")
}

// introduction is the text before a step's command in the output of witnessctl.
func (s NextStep) introduction() string {
	text := s.Text
	if s.Loses {
		text = lossPrefix + text
	}
	switch {
	case s.Command == "":
		return text
	case s.Host == "":
		return text + " (run here):"
	}
	return text + " (run " + s.Where() + "):"
}

// HostDiagnosis renders a diagnosis for a database host, where witnessctl may have no certificate. It describes a
// healthy host too.
func (v View) HostDiagnosis(title string, d Diagnosis, notes []string) string {
	d.Steps = slices.Clone(d.Steps)
	for i := range d.Steps {
		d.Steps[i].Host = cmp.Or(d.Steps[i].Host, "any admin machine")
	}
	rows := []string{"\n", strings.TrimSuffix(v.renderDiagnosis(d), "\n")}
	if d.Healthy() {
		rows = []string{", healthy\n", v.renderDiagnosisRow("clients", d.Clients, table.Plain)}
	}
	for _, note := range notes {
		rows = append(rows, v.renderDiagnosisRow("note", note, table.Plain))
	}
	return table.Clean(title) + strings.Join(rows, "")
}

func (v View) renderDiagnosisRow(label, text string, style table.Style) string {
	return v.Screen.Paint(fmt.Sprintf("  %-9s", label), table.Strong) + v.renderParagraph(text, diagnosisIndent, style)
}

// renderDiagnosis puts each command on a line of its own and never wraps it, so that it can be copied.
func (v View) renderDiagnosis(d Diagnosis) string {
	if d.Healthy() {
		return ""
	}
	var b strings.Builder
	row := func(label, text string, style table.Style) { b.WriteString(v.renderDiagnosisRow(label, text, style)) }
	row("clients", d.Clients, State{Level: d.Level}.Style())
	row("why", d.Why, table.Plain)
	for i, s := range d.Steps {
		label := "next"
		if i > 0 {
			label = "or"
		}
		row(label, s.introduction(), table.Plain)
		if s.Command != "" {
			b.WriteString(diagnosisIndent + "  " + v.Screen.Paint(table.Clean(s.Command), table.Strong) + "\n")
		}
	}
	return b.String() + "\n"
}

// renderLead renders a pair's name, state and diagnosis.
func (v View) renderLead(p *witnessv1.Pair, d Diagnosis) string {
	s := StateOf(p)
	if p.GetAsOf().GetStale() {
		s.Word = "unknown (last recorded: " + s.Word + ")"
	}
	return v.renderTitle(p, s) + "\n" + v.renderDiagnosis(d)
}

// WitnessDiagnosis renders [DiagnoseWitness], or returns "" if the witness is healthy.
func (v View) WitnessDiagnosis(s *witnessv1.GetStatusResponse) string {
	d := DiagnoseWitness(s)
	if d.Healthy() {
		return ""
	}
	return v.Screen.Paint("the witness", table.Strong) + "\n" + v.renderDiagnosis(d)
}

// renderDiagnoses renders the diagnoses of the witness and of the pairs that are worst off, the most urgent first.
func (v View) renderDiagnoses(s *witnessv1.GetStatusResponse, pairs []*witnessv1.Pair) string {
	type finding struct {
		Diagnosis
		pair *witnessv1.Pair
	}
	var list []finding
	for _, p := range pairs {
		if d := Diagnose(p, s); !d.Healthy() {
			list = append(list, finding{d, p})
		}
	}
	slices.SortStableFunc(list, func(a, b finding) int { return cmp.Compare(a.Level, b.Level) })
	var b strings.Builder
	for _, f := range list[:min(len(list), maxDiagnoses)] {
		b.WriteString(v.renderLead(f.pair, f.Diagnosis))
	}
	text := b.String()
	if more := len(list) - maxDiagnoses; more > 0 {
		text += fmt.Sprintf("and %d more: see witnessctl pair list\n\n", more)
	}
	if len(list) > 0 && list[0].Level < DiagnoseWitness(s).Level {
		return text + v.WitnessDiagnosis(s)
	}
	return v.WitnessDiagnosis(s) + text
}
