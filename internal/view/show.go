package view

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Show renders pair show --verbose: the witness's record of a pair, and each host's full report.
func (v View) Show(p *witnessv1.Pair) string {
	var b strings.Builder
	b.WriteString(v.renderHeader(p.GetAsOf()) + "\n\n" + v.renderLead(p, Diagnose(p, v.WitnessStatus)))
	b.WriteString(v.renderFacts(append(v.Record(p), Safeguards(p)...)) + "\n")
	if len(p.GetHosts()) > 0 {
		b.WriteString(v.renderHosts(p) + "\n")
	}
	b.WriteString(v.renderCopies(p) + v.renderReplicas(p))
	if text := v.Remedies(p); text != "" {
		b.WriteString(text + "\n")
	}
	if text := v.Databases(p, Choice{}); text != "" {
		b.WriteString(text + "\n")
	}
	b.WriteString(v.renderVerdict(p) + "\n")
	return b.String()
}

// renderTitle renders a pair's name and state.
func (v View) renderTitle(p interface{ GetName() string }, s State) string {
	return v.Screen.Paint(table.Clean(p.GetName()), table.Strong) + "  " + v.Screen.Paint(s.Word, s.Style())
}

// Fact is a labeled row, with one cell or one per host.
type Fact struct {
	Name  string
	Cells []table.Cell
}

// renderFacts renders rows that have one cell each.
func (v View) renderFacts(facts []Fact) string {
	t := table.Table{Columns: []table.Column{{}, {Min: 30, Wrap: true}}}
	for _, l := range facts {
		t.Rows = append(t.Rows, append([]table.Cell{{Text: "  " + l.Name, Style: table.Faint}}, l.Cells...))
	}
	return t.Render(v.Screen)
}

// Record returns the witness's record of a pair.
func (v View) Record(p *witnessv1.Pair) []Fact {
	now := p.GetAsOf()
	var lines []Fact
	row := func(name, text string) { lines = append(lines, Fact{name, []table.Cell{{Text: text}}}) }
	row("id", fmt.Sprintf("%s, revision %s", p.GetId(), Revision(p.GetRevision())))
	if len(p.GetLabels()) > 0 {
		row("labels", strings.Join(p.GetLabels(), ", "))
	}
	row("primary", describeMember(p, p.GetPrimary()))
	row("mirror", describeMember(p, p.GetMirror()))
	for _, c := range p.GetReplicas() {
		row("replica", describeMember(p, ReplicaHost(c)))
	}
	epoch := "none yet"
	if p.GetEpoch() > 0 {
		epoch = fmt.Sprintf("%d since %s", p.GetEpoch(), v.formatTimeAgo(p.GetEpochChanged(), now))
	}
	row("epoch", epoch)
	right := leaseRequirement(p.GetRight()) + " (" + Right(p.GetRight()) + ")"
	switch {
	case p.GetStage() != witnessv1.Stage_STAGE_READY:
	case p.GetRight() == witnessv1.Right_RIGHT_SOLE && p.GetPolicy().GetStrict():
		right += ": the mirror is never promoted automatically"
	case p.GetRight() == witnessv1.Right_RIGHT_SOLE:
		right += ": " + p.GetPrimary() + " needs no lease, and the mirror is never promoted automatically"
	case !now.GetStale():
		right += ": " + p.GetPrimary() + " may hold a lease from the witness for another " +
			Duration(p.GetLeaseLeft().AsDuration())
	}
	row("write lease", right)
	mode := Mode(p.GetMode())
	if p.GetPause() != nil {
		mode += ": " + pausedBy(p)
	}
	row("mode", mode)
	if p.GetStage() == witnessv1.Stage_STAGE_READY && !now.GetStale() {
		row("replication", Replication(p).Text)
	}
	row("policy", policyText(p))
	row("RTO", rtoText(p))
	row("RPO", rpoText(p))
	if p.GetCost() != nil {
		row("last outage", v.lastOutageText(p))
	}
	if p.GetShared() != nil {
		row("settings", orNothing(sharedSettings(p)))
	}
	row("procedure", v.runningProcedureText(p))
	if d := p.GetDrill(); d != nil {
		row("drill", v.Drill(d, now))
	} else if p.GetDrilled() != nil {
		ended := "done"
		if !p.GetDrillDone() {
			ended = "NOT finished: see witnessctl events --lasting --pair " + p.GetName()
		}
		row("last drill", "started "+v.formatTimeAgo(p.GetDrilled(), now)+", "+ended)
	}
	row("last procedure", v.lastProcedureText(p.GetLast(), now))
	row("changed", v.formatTimeAgo(p.GetChanged(), now))
	return lines
}

// describeMember names a host, its instance and its address.
func describeMember(p *witnessv1.Pair, name string) string {
	m := findMember(p, name)
	text := name + ", instance " + m.GetInstance()
	if m.GetEngine() != "" {
		text += ", " + m.GetEngine() + " at " + cmp.Or(m.GetServiceAddress(), "an unknown address")
	}
	return text
}

// Policy shows a pair's timeouts and targets.
func (v View) Policy(p *witnessv1.Pair) string {
	const name = "policy  "
	return name + table.Wrap(policyText(p), v.Screen.Width, strings.Repeat(" ", len(name))) + "\n" +
		strings.TrimSuffix(v.renderTargets(p), "\n")
}

func policyText(p *witnessv1.Pair) string {
	q := p.GetPolicy()
	text := fmt.Sprintf("%s: heartbeat %s, lease %s, guard %s, mirror timeout %s, release timeout %s, promote timeout %s",
		q.GetProfile(), formatSetting(q.GetHeartbeat()), formatSetting(q.GetLease()), formatSetting(q.GetGuard()),
		formatSetting(q.GetMirrorTimeout()), formatSetting(q.GetReleaseTimeout()), formatSetting(q.GetPromoteTimeout()))
	text += safeguardSettings(p)
	if preferred := preferenceStatus(p).Text; preferred != "" {
		text += ", preferred: " + preferred
	}
	if q.GetDrills() != nil {
		text += ", drilled " + Window(q.GetDrills())
	}
	if p.GetLongestLease().AsDuration() > q.GetLease().AsDuration() {
		text += "; leases of up to " + formatSetting(p.GetLongestLease()) + " may still be outstanding"
	}
	return text
}

func (v View) runningProcedureText(p *witnessv1.Pair) string {
	q := p.GetProcedure()
	now := p.GetAsOf()
	if q == nil {
		return "none in progress"
	}
	limit := formatLimit(q, runningProcedure(p).GetStep())
	if q.GetTimeout() == nil {
		limit = "no limit, but waits only " + formatSetting(p.GetPolicy().GetPromoteTimeout()) + " for a lost host"
	}
	return fmt.Sprintf("%s (%s, %s), started %s%s", stepText(p), q.GetId(), limit,
		v.formatTimeAgo(q.GetStarted(), now), requestedBy(q.GetBy(), q.GetReason()))
}

// reasonAborted need not be a failure: the procedure may have been canceled, or have made way for another.
const reasonAborted = "ABORTED"

func (v View) lastProcedureText(o *witnessv1.Outcome, now *witnessv1.AsOf) string {
	if o == nil {
		return "none"
	}
	q := o.GetProcedure()
	done := "done"
	if o.GetReason() == reasonAborted {
		done = "stopped"
	} else if !o.GetDone() {
		done = "NOT done"
		if o.GetReason() != "" {
			done += " (" + o.GetReason() + ")"
		}
	}
	return fmt.Sprintf("%s (%s) %s: %s; ended %s%s", procedureTitle(q), q.GetId(), done,
		replaceProtocolTerms(o.GetDetail()), v.formatTimeAgo(o.GetEnded(), now), requestedBy(q.GetBy(), q.GetReason()))
}

func requestedBy(by, reason string) string {
	switch {
	case by == "":
		return ""
	case reason == "":
		return ", requested by " + by
	default:
		return ", requested by " + by + ": " + reason
	}
}

// renderVerdict shows whether the pair would fail over and, if not, why.
func (v View) renderVerdict(p *witnessv1.Pair) string {
	const question = "would fail over if the primary were lost now: "
	switch {
	case p.GetAsOf().GetStale():
		return question + v.Screen.Paint("unknown", table.Warn) + ": the data is stale"
	case Protected(p):
		return question + v.Screen.Paint("yes", table.Good)
	case p.GetFailoverReady():
		return question + v.Screen.Paint("yes", table.Warn) +
			table.Behind(len(question+"yes"), table.Clean(", but "+Unprotected(p)), v.Screen.Width)
	default:
		why := ", because " + Blocked(p)
		if reason := p.GetFailoverBlocked().GetReason(); reason != "" && reason != reasonNotAutomatic {
			why += " (" + reason + ")"
		}
		answer := "no"
		if checkFailed(p) {
			answer = "not proven"
		} else if QuorumAtRisk(p) {
			answer = "not ready"
		}
		return question + v.Screen.Paint(answer, table.Bad) + table.Behind(len(question+answer), why, v.Screen.Width)
	}
}

// Elapsed formats a duration for a fixed-width column.
func Elapsed(d time.Duration) string { return fmt.Sprintf("%7s", Duration(d)) }
