package view

import (
	"slices"
	"strings"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Explain shows a pair's diagnosis, and each verdict with its failed preconditions.
func (v View) Explain(e *witnessv1.ExplainPairResponse) string {
	p := e.GetPair()
	var b strings.Builder
	d := Diagnose(p, v.WitnessStatus)
	b.WriteString(v.renderHeader(p.GetAsOf()) + "\n\n" + v.renderLead(p, d))
	b.WriteString(v.renderWarnings(p, func(m Remark) bool { return m.Critical() && m != d.quoted }) + v.renderCopies(p))
	if len(e.GetVerdicts()) > 0 && (v.Verbose || Protected(p)) {
		b.WriteString(v.renderVerdict(p) + "\n" + v.renderTargets(p))
	}
	for _, f := range Safeguards(p) {
		b.WriteString(v.renderParagraph(f.Name+": "+f.Cells[0].Text, "  ", f.Cells[0].Style))
	}
	if Awaited(p) {
		b.WriteString("\n" + v.Arrivals(p))
	}
	parts := []string{strings.TrimRight(b.String(), "\n") + "\n"}
	for _, q := range failedFirst(e.GetVerdicts(), func(q *witnessv1.Verdict) bool { return q.GetOk() || q.GetReady() }) {
		question := q.GetQuestion()
		if q.GetAsked() == "FAILOVER" && PrimaryUnreachable(p) {
			question = "may " + p.GetMirror() + " take over automatically?"
		}
		parts = append(parts, v.renderQuestion(p, question, q))
	}
	if len(e.GetVerdicts()) == 0 {
		parts = append(parts, "the witness makes no decisions for a pair that is "+StateOf(p).Word+"\n")
	}
	return strings.Join(parts, "\n")
}

// failedFirst returns a copy of list in which the items that pass come last.
func failedFirst[T any](list []T, passes func(T) bool) []T {
	var failed, passed []T
	for _, item := range list {
		if passes(item) {
			passed = append(passed, item)
		} else {
			failed = append(failed, item)
		}
	}
	return append(failed, passed...)
}

func (v View) renderQuestion(p *witnessv1.Pair, question string, q *witnessv1.Verdict) string {
	answer := AnswerFor(p, q)
	isMissing := func(flag string) bool { return !slices.Contains(v.Accepted, flag) }
	if needed := NeededFlags(q); needed != nil && !slices.ContainsFunc(needed, isMissing) {
		answer = table.Cell{Text: "yes, with " + strings.Join(needed, " and "), Style: table.Warn}
	}
	t := table.Table{Columns: []table.Column{{}, {Min: 20, Good: 40, Wrap: true}, {Min: 30, Wrap: true}}}
	for _, row := range Preconditions(q, v.Accepted...) {
		if !v.Verbose && row[0].Style != table.Bad && row[0].Style != table.Warn {
			continue
		}
		row[0].Text = "  " + row[0].Text
		t.Rows = append(t.Rows, row)
	}
	return table.Wrap(question, v.Screen.Width, "") + " " + v.Screen.Paint(answer.Text, answer.Style) + "\n" +
		t.Render(v.Screen)
}

// AnswerFor is [Answer], except that it promises no takeover by a mirror that has just disconnected. A verdict tells
// only what the witness would allow.
func AnswerFor(p *witnessv1.Pair, q *witnessv1.Verdict) table.Cell {
	needsMirror := slices.Contains([]string{"FAILOVER", "SWITCHOVER", "DRILL"}, q.GetAsked())
	if why := describeDetachment(p); why != "" && needsMirror && (q.GetOk() || q.GetReady()) {
		return table.Cell{Text: "unknown: " + table.Clean(why), Style: table.Warn}
	}
	return Answer(q)
}

// Answer formats the result of a verdict.
func Answer(q *witnessv1.Verdict) table.Cell {
	switch {
	case q.GetOk():
		return table.Cell{Text: "yes", Style: table.Good}
	case q.GetReady() && q.GetAsked() == "SITE_FAILOVER":
		return table.Cell{Text: "yes, once the site lease expires", Style: table.Good}
	case q.GetReady():
		return table.Cell{Text: "yes, once the primary's leases expire", Style: table.Good}
	case NeededFlags(q) != nil:
		return table.Cell{Text: "only with " + strings.Join(NeededFlags(q), " and "), Style: table.Bad}
	case q.GetAsked() == "FAILOVER" && firstFailure(q) == "READINESS_CHECK_FAILED":
		return table.Cell{Text: "it would be attempted, and may fail", Style: table.Bad}
	default:
		return table.Cell{Text: "no", Style: table.Bad}
	}
}

// Preconditions returns a row for each precondition: its result, name and values. Under a negative answer it omits
// those that are met, because one such as "mirror can be promoted" holds only together with the others. It also omits a
// met precondition without a value: "pair is ready" means only that the pair has formed. accepted lists the
// flags that the user has given.
func Preconditions(q *witnessv1.Verdict, accepted ...string) [][]table.Cell {
	var rows [][]table.Cell
	passes := func(c *witnessv1.Precondition) bool { return c.GetOk() || c.GetPrimaryLoss() }
	for _, c := range failedFirst(q.GetPreconditions(), passes) {
		mark := table.Cell{Text: "pass", Style: table.Good}
		detail := c.GetDetail()
		switch {
		case c.GetOk() && ((!q.GetOk() && !q.GetReady()) || detail == c.GetName()):
			continue
		case c.GetOk():
		case c.GetPrimaryLoss():
			mark = table.Cell{Text: "wait", Style: table.Faint}
			detail += "; this only delays a failover (" + c.GetReason() + ")"
		case slices.Contains(accepted, findWaivingFlag(c)):
			mark = table.Cell{Text: "accepted", Style: table.Warn}
		default:
			mark = table.Cell{Text: "FAIL", Style: table.Bad}
			detail += " (" + c.GetReason() + ")"
		}
		rows = append(rows, []table.Cell{mark, {Text: c.GetName()}, {Text: detail}})
	}
	return rows
}

// The flags that waive a precondition of a switchover.
const (
	AcceptWarningsFlag = "--accept-warnings"
	AcceptDiscardFlag  = "--accept-discard"
)

// findWaivingFlag returns the flag that waives a precondition, or "".
func findWaivingFlag(c *witnessv1.Precondition) string {
	switch c.GetReason() {
	case "CRITICAL_WARNING":
		return AcceptWarningsFlag
	case "WOULD_DISCARD":
		return AcceptDiscardFlag
	}
	return ""
}

// NeededFlags returns the flags with which a switchover would start. It returns nil if none is needed, or none helps.
func NeededFlags(q *witnessv1.Verdict) (flags []string) {
	for _, c := range q.GetPreconditions() {
		switch {
		case c.GetOk():
		case findWaivingFlag(c) != "":
			flags = append(flags, findWaivingFlag(c))
		default:
			return nil
		}
	}
	return flags
}

// firstFailure is the reason of the first precondition that would fail even if the primary were lost.
func firstFailure(q *witnessv1.Verdict) string {
	for _, c := range q.GetPreconditions() {
		if !c.GetOk() && !c.GetPrimaryLoss() {
			return c.GetReason()
		}
	}
	return ""
}
