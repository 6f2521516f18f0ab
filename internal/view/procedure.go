package view

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Procedure shows a running or finished procedure.
func (v View) Procedure(s *witnessv1.ProcedureState) string {
	q := ProcedureOf(s)
	var b strings.Builder
	b.WriteString(v.renderHeader(s.GetAsOf()) + "\n\n")
	t := table.Table{Columns: []table.Column{{}, {Min: 30, Wrap: true}}}
	row := func(name, text string) {
		if text != "" {
			t.Rows = append(t.Rows, []table.Cell{{Text: name, Style: table.Faint}, {Text: text}})
		}
	}
	row("procedure", q.GetId())
	row("pair", cmp.Or(s.GetPairName(), s.GetPair()))
	switch q.GetKind() {
	case witnessv1.ProcedureKind_PROCEDURE_KIND_UNSPECIFIED:
	case witnessv1.ProcedureKind_PROCEDURE_KIND_RECLONE, witnessv1.ProcedureKind_PROCEDURE_KIND_UPGRADE:
		row("what", procedureTitle(q))
	default:
		row("what", fmt.Sprintf("%s, ends epoch %d", procedureTitle(q), q.GetEpoch()))
	}
	if q.GetStarted() != nil {
		row("started", v.formatTimeAgo(q.GetStarted(), s.GetAsOf()))
	}
	row("requested by", strings.TrimSuffix(q.GetBy()+": "+q.GetReason(), ": "))
	row("hosts off", strings.Join(q.GetHostsOff(), ", "))
	if o := s.GetOutcome(); o != nil {
		row("ended", v.formatTimeAgo(o.GetEnded(), s.GetAsOf()))
		row("outcome", OutcomeText(o))
	} else {
		row("step", StepLine(s))
	}
	b.WriteString(t.Render(v.Screen))
	return b.String()
}

// ProcedureOf returns the procedure of a state, whether running or finished.
func ProcedureOf(s *witnessv1.ProcedureState) *witnessv1.Procedure {
	if q := s.GetOutcome().GetProcedure(); s.GetProcedure() == nil && q != nil {
		return q
	}
	return s.GetProcedure()
}

// stepCheckpoint is a step that only the leader knows of. The record is then at the step that demotes the primary.
const stepCheckpoint = "checkpoint"

// StepName names a procedure's current step.
func StepName(s *witnessv1.ProcedureState) string {
	if s.GetStep() == stepCheckpoint {
		return stepCheckpoint
	}
	return stepName(s.GetProcedure().GetStep())
}

// formatLimit describes the time limit of a step that has one.
func formatLimit(q *witnessv1.Procedure, step string) string {
	if step == stepCheckpoint {
		return "no limit while it advances"
	}
	return "limit " + formatSetting(q.GetTimeout())
}

// StepLine describes a procedure's current step.
func StepLine(s *witnessv1.ProcedureState) string {
	q := s.GetProcedure()
	text := StepName(s) + ": " + cmp.Or(s.GetWaitsFor(), stepMeaning(s))
	if q.GetTimeout() != nil {
		text += " (" + formatLimit(q, s.GetStep()) + ")"
	}
	return table.Clean(text)
}

// stepMeaning describes a step for which the witness sent no description.
func stepMeaning(s *witnessv1.ProcedureState) string {
	q := s.GetProcedure()
	switch q.GetStep() {
	case witnessv1.ProcedureStep_PROCEDURE_STEP_RELEASE:
		if off := q.GetHostsOff(); len(off) > 0 {
			return "waiting until no host can accept writes; taken to be off: " + strings.Join(off, ", ")
		}
		return "the primary stops and steps down"
	case witnessv1.ProcedureStep_PROCEDURE_STEP_WITHHOLD:
		if q.GetKind() == witnessv1.ProcedureKind_PROCEDURE_KIND_SITE_FAILOVER {
			return q.GetTarget() + " confirms that its last site lease has expired"
		}
		return "waiting for the primary's leases to expire"
	case witnessv1.ProcedureStep_PROCEDURE_STEP_FENCE:
		return "the fencing command isolates the old primary"
	case witnessv1.ProcedureStep_PROCEDURE_STEP_PROMOTE:
		return q.GetTarget() + " is being promoted"
	case witnessv1.ProcedureStep_PROCEDURE_STEP_UNMANAGE:
		return q.GetTarget() + " stops managing its instance"
	case witnessv1.ProcedureStep_PROCEDURE_STEP_RESTART:
		return "the database of " + q.GetTarget() + " restarts"
	case witnessv1.ProcedureStep_PROCEDURE_STEP_EXPOSE:
		return "the primary stops relying on the old mirror"
	case witnessv1.ProcedureStep_PROCEDURE_STEP_CHECK:
		return "every host checks the upgrade"
	case witnessv1.ProcedureStep_PROCEDURE_STEP_CONVERT:
		return "the primary stops and converts its data"
	case witnessv1.ProcedureStep_PROCEDURE_STEP_CONFIRM:
		return "waiting for an operator to continue the upgrade or roll it back"
	case witnessv1.ProcedureStep_PROCEDURE_STEP_OPEN:
		return "the primary starts with the new version"
	case witnessv1.ProcedureStep_PROCEDURE_STEP_ROLLBACK:
		return "the primary starts with the old version again"
	case witnessv1.ProcedureStep_PROCEDURE_STEP_CLONE:
		return "a standby is being cloned"
	case witnessv1.ProcedureStep_PROCEDURE_STEP_ARM:
		return "the mirror catches up, and the pair is armed"
	default:
		return "a step that this version of witnessctl does not know"
	}
}

// OutcomeText describes the result of a procedure.
func OutcomeText(o *witnessv1.Outcome) string {
	word := "done"
	if !o.GetDone() {
		word = "NOT done"
	}
	text := word + ": " + cmp.Or(replaceProtocolTerms(o.GetDetail()), "no detail is known")
	if !o.GetDone() && o.GetReason() != "" {
		text += " (" + o.GetReason() + ")"
	}
	return table.Clean(text)
}

// Age returns how long before the response a procedure started, by the leader's clock.
func Age(s *witnessv1.ProcedureState) time.Duration {
	started := ProcedureOf(s).GetStarted()
	at := s.GetAsOf().GetAt()
	if started == nil || at == nil {
		return 0
	}
	return max(0, at.AsTime().Sub(started.AsTime()))
}

// unfinishedNoteTimeout is how long pair show mentions a reclone that was not repeated.
const unfinishedNoteTimeout = 24 * time.Hour

// UnfinishedReclones names each standby whose latest reclone has not finished, from the pair's events, oldest first.
// The record keeps only the last outcome, which the failover that ends a reclone replaces at once.
func (v View) UnfinishedReclones(p *witnessv1.Pair, events []*witnessv1.Event) (text string) {
	seen := map[string]bool{p.GetPrimary(): true}
	for _, e := range slices.Backward(events) {
		host := e.GetHost()
		if seen[host] || findMember(p, host) == nil || EventProcedure(e) != witnessv1.ProcedureKind_PROCEDURE_KIND_RECLONE {
			continue
		}
		seen[host] = true
		shown := p.GetProcedure() == nil && e.GetProcedure() == p.GetLast().GetProcedure().GetId()
		age := p.GetAsOf().GetAt().AsTime().Sub(e.GetAt().AsTime())
		if e.GetKind() == "PROCEDURE_FAILED" && !shown && age < unfinishedNoteTimeout {
			note := fmt.Sprintf("note: %s may still have its old data: %s, %s; to repeat it:", host,
				v.formatTimeAgo(e.GetAt(), p.GetAsOf()), e.GetCause())
			text += v.renderParagraph(note, "  ", table.Warn) +
				commandLine("witnessctl pair reclone "+p.GetName()+" --host "+host) + "\n"
		}
	}
	return text
}
