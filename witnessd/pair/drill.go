package pair

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
)

// A drill moves the primary to the mirror and fails back, while a writer on the mirror's host measures what
// clients would notice. It uses only the production mechanisms: switchovers, and the failover of an unreachable
// primary. No code in this file may allow a promotion that those would refuse. Any other change to the pair takes
// priority: the drill then aborts and leaves the pair as it is.

// DrillReport is an agent's report on its part in a drill.
type DrillReport struct {
	Unable  string // why the host cannot take part in drills
	Drill   string // id of the drill that the fields below describe
	Writing bool
	Counted bool
	Trouble string

	Rows, Lost, Twice int
	Loss              time.Duration // time span of the acknowledged rows that were lost
	// Away and Home are the write downtimes of the move to the mirror and of the failback; 0: not measured.
	Away, Home time.Duration
}

const (
	// drillPrefix starts the id of a drill and the ids of its procedures.
	drillPrefix = "drill-"

	drillWriterTimeout = 3 * time.Minute
	drillReturnTimeout = 15 * time.Minute
	drillCountTimeout  = 4 * time.Minute
	// drillFailbackDelay is the minimum time that clients get to reconnect to the new primary before the failback.
	drillFailbackDelay = 5 * time.Second
	// drillMaxReplayLag is the longest time that the mirror may need to replay what it has received.
	drillMaxReplayLag = 2 * time.Second
)

// OfDrill reports whether a procedure belongs to a drill.
func OfDrill(procedure string) bool { return strings.HasPrefix(procedure, drillPrefix) }

// Silence returns how long a host stays silent in a plug drill. It is longer than a failover takes.
func (r Record) Silence() time.Duration { return 2*r.LongestLease + 5*time.Second }

// drillStepTimeout returns how long a step of a drill may take.
func (r Record) drillStepTimeout(s DrillStep) time.Duration {
	switch s {
	case DrillWriter:
		return drillWriterTimeout
	case DrillAway, DrillHome:
		return r.Silence() + r.Policy.ReleaseTimeout + r.Policy.PromoteTimeout
	case DrillReturn:
		return drillReturnTimeout
	default:
		return drillCountTimeout
	}
}

// DrillVerdict checks whether a drill may start: the pair must be ready to fail over and have no warnings.
func DrillVerdict(r Record, w Watch, now Instant) Verdict {
	q := newChecklist(QuestionDrill, "may a drill begin now?")
	q.require(r.Drill == nil, "no drill under way", ReasonDrillUnderWay, func() string {
		if r.Drill == nil {
			return "none is under way"
		}
		return fmt.Sprintf("%s is at step %v", r.Drill.ID, r.Drill.Step)
	})
	q.requireHealthy(r, w, now)
	q.requireNoWarnings(r, w, now)
	for i, m := range r.Members {
		reported := w.Seen[i].Report
		if !w.Fresh(r, m.Host, now) {
			continue // already reported by requireNoWarnings
		}
		q.require(reported.Drill.Unable == "", string(m.Host)+" can take part", ReasonDrillUnknown,
			func() string {
				return fmt.Sprintf("%s: %s", m.Host, cmp.Or(reported.Drill.Unable, "its agent and engine support drills"))
			})
	}
	return q.verdict
}

// requireHealthy adds the preconditions that must hold before each change of primary in a drill.
func (q *checklist) requireHealthy(r Record, w Watch, now Instant) {
	blocked := FailoverBlocker(r, w, now)
	reason := ReasonNone
	if blocked != nil {
		reason = blocked.Reason
	}
	q.require(blocked == nil, "pair would fail over", reason, func() string {
		if blocked != nil {
			return blocked.Detail
		}
		return fmt.Sprintf("%s would take over", r.Mirror)
	})
	m := w.lastKnown(r, r.Mirror)
	serves := w.Host(&r, r.Primary, now).Serves()
	q.require(serves, "primary serves", ReasonNotServing, func() string {
		if serves {
			return fmt.Sprintf("%s serves epoch %d", r.Primary, r.Epoch)
		}
		return fmt.Sprintf("%s does not report that it accepts writes", r.Primary)
	})
	if !w.Fresh(r, r.Mirror, now) {
		return // the first precondition has already failed
	}
	q.require(m.Report.Engine.Following && m.Report.Engine.ServeIn <= drillMaxReplayLag, "mirror keeps up",
		ReasonNotFollowing, func() string {
			if m.Report.Engine.ServeIn > 0 {
				return fmt.Sprintf("%s would need %v to apply what it has received (limit %v)", r.Mirror,
					m.Report.Engine.ServeIn.Round(time.Second), drillMaxReplayLag)
			}
			return followText(r.Mirror, *m)
		})
}

// CheckNoWarnings refuses unless current reports show both hosts without an error or a warning. It is stricter than a
// switchover's checks, for moves in which no operator is there to judge a warning such as a failing archive.
func CheckNoWarnings(r Record, w Watch, now Instant) *Refusal {
	if !w.areMembersCurrent(&r, now) {
		return refuse(ReasonHostSilent, "", "a host of pair %s has not sent a current report yet", r.Name)
	}
	return WarningsVerdict(r, w, now).Refusal()
}

// requireNoWarnings requires that neither host reports an error or a warning. It applies only at the start of a
// drill, because a killed primary may come back with a warning about unreplicated commits.
func (q *checklist) requireNoWarnings(r Record, w Watch, now Instant) {
	for i, host := range r.Members {
		if !q.requireFresh(r, w, host.Host, now) {
			continue
		}
		reported := w.Seen[i].Report
		wrong := cmp.Or(reported.Complaint, reported.Engine.Warning)
		q.require(wrong == "", string(host.Host)+" has no warnings", ReasonHostWarns, func() string {
			return fmt.Sprintf("%s: %s", host.Host, cmp.Or(wrong, "no warning"))
		})
	}
}

// CheckDrillDegree returns why the pair's policy rules out a drill of that degree, or nil.
func (r *Record) CheckDrillDegree(d Degree) *Refusal {
	if d != DegreePlug || !r.Policy.Strict {
		return nil
	}
	return refuse(ReasonStrict, "drill it with a switchover instead",
		"pair %s is strict, so commits would wait for the %v in which %s is unreachable", r.Name, r.Silence(), r.Primary)
}

// CheckDrillRejoin refuses to kill a primary that might not become the mirror afterwards. A switchover needs neither a
// rewind nor a clone.
func CheckDrillRejoin(r Record, w Watch, d Degree, now Instant) *Refusal {
	why := failedCheck(r, w, now, func(e Engine) string { return e.RejoinBlocked })
	if d != DegreePlug || why == "" {
		return nil
	}
	return refuse(ReasonHostWarns, "fix that first, or drill with a switchover", "%s", why)
}

func (DrillRequest) claim(*Record) claim {
	return claim{name: "a drill", touches: scopeHosts, need: needPlanned}
}

func (req DrillRequest) plan(r Record, w Watch, now Instant) (Body, *Refusal) {
	if req.Degree != DegreeSwitchover && req.Degree != DegreePlug {
		return nil, refuse(ReasonBadSpec, "choose switchover or plug", "the drill's degree is not valid")
	}
	if bad := r.CheckDrillDegree(req.Degree); bad != nil {
		return nil, bad
	}
	if bad := DrillVerdict(r, w, now).Refusal(); bad != nil {
		bad.Do = "fix that first; see witnessctl pair drill " + r.Name
		return nil, bad
	}
	if bad := CheckDrillRejoin(r, w, req.Degree, now); bad != nil {
		return nil, bad
	}
	if bad := CheckLocalData(r, w, now); bad != nil && !req.AcceptDiscard {
		return nil, bad
	}
	return StartDrill{Drill: Drill{
		ID: drillPrefix + r.procedureID(), Degree: req.Degree, Step: DrillWriter, Epoch: r.Epoch, Home: r.Primary,
		Writer: r.Mirror, By: req.By, Reason: req.Reason, AcceptDiscard: req.AcceptDiscard,
	}}, nil
}

func (StopDrillRequest) claim(*Record) claim {
	return claim{ignoresReports: true}
}

func (req StopDrillRequest) plan(r Record, _ Watch, _ Instant) (Body, *Refusal) {
	if r.Drill == nil {
		return nil, refuse(ReasonNoDrill, "", "no drill of pair %s is under way", r.Name)
	}
	return r.Drill.abortWith(refuse(ReasonAborted, "", "stopped by %s", cmp.Or(req.By, "an operator"))), nil
}

// trackDrillStep starts the timer of a drill step that this leader sees for the first time.
func trackDrillStep(r Record, w Watch, now Instant) Watch {
	if r.Drill == nil {
		w.drill = drillClock{}
	} else if w.drill.ID != r.Drill.ID || w.drill.Step != r.Drill.Step {
		w.drill = drillClock{ID: r.Drill.ID, Step: r.Drill.Step, Since: now, Revision: r.Revision}
	}
	return w
}

// drillClock times a drill's step on the current leader's clock.
type drillClock struct {
	ID       string
	Step     DrillStep
	Since    Instant
	Revision protocol.Revision // of the record at Since
}

// drillDeadline returns when the drill's current step times out; 0: no drill is running.
func (w *Watch) drillDeadline(r Record) Instant {
	if r.Drill == nil {
		return 0
	}
	return w.drill.Since.Add(r.drillStepTimeout(r.Drill.Step))
}

func (w *Watch) earliestFailback(r Record) Instant {
	if r.Drill == nil || r.Drill.Step != DrillReturn {
		return 0
	}
	return w.drill.Since.Add(drillFailbackDelay)
}

// plugPulledUntil returns when the silence of a plug drill is over at the latest; 0: no plug is pulled.
func (w *Watch) plugPulledUntil(r *Record) Instant {
	if d := r.Drill; d != nil && d.Degree == DegreePlug && r.Mirror == d.Home && d.Step <= DrillReturn {
		return w.drill.Since.Add(r.Silence())
	}
	return 0
}

// mayPrimaryBeUnplugged reports whether an aborted drill may have silenced the primary, whose last report then still
// looks healthy. A silent agent receives nothing, so only a report made after it has learned of the abort counts.
func (w *Watch) mayPrimaryBeUnplugged(r *Record) bool {
	d := r.Drill
	plugInTrouble := d != nil && d.Degree == DegreePlug && d.Trouble != nil
	return plugInTrouble && r.Primary == d.Home && w.lastKnown(*r, d.Home).Report.Revision < w.drill.Revision
}

// Clash returns a refusal if two pairs must not be drilled at the same time because they have hosts at the same
// site. All hosts without a site count as one site.
func (r Record) Clash(other Record) *Refusal {
	for _, m := range r.Members {
		for _, o := range other.Members {
			if m.Place.Site() == o.Place.Site() {
				return refuse(ReasonDrillUnderWay, "wait for it to finish",
					"pair %s is being drilled, and %s and %s are at the "+
						"same site",
					other.Name, m.Host, o.Host)
			}
		}
	}
	return nil
}

// DrillEstimate estimates the write downtime of the move to the mirror and of the failback. In a plug drill the
// primary serves until its lease expires, one guard before the mirror may take over.
func DrillEstimate(r Record, w Watch, degree Degree) (away, home time.Duration) {
	planned := promotionTime + w.lastKnown(r, r.Mirror).Report.Engine.ServeIn
	if degree == DegreePlug {
		return planned + r.Policy.Guard, planned
	}
	return planned, planned
}

// advanceDrill returns the command that advances or ends the running drill, or nil.
func advanceDrill(r Record, w Watch, now Instant) Body {
	d := r.Drill
	if d == nil || (r.IsBusy() && d.Step != DrillCount) {
		return nil
	}
	late := now.Sub(w.drill.Since) >= r.drillStepTimeout(d.Step)
	if d.Step == DrillCount {
		return finishDrill(r, w, late)
	}
	if bad := drillAbortReason(r, w); bad != nil {
		return d.abortWith(bad)
	}
	discardsNothing, bad := w.readLocalDataCheck(&r)
	moved := r.Epoch == d.Epoch+1
	switch {
	case bad != nil:
		return d.abortWith(bad)
	case now < w.earliestFailback(r):
		return nil
	case d.Step == DrillWriter && discardsNothing && w.lastKnown(r, d.Writer).drillReport(d).Writing,
		d.Step == DrillReturn:
		switch bad := d.checkMove(r, w, now); {
		case bad == nil:
			return StepDrill{ID: d.ID, Step: d.Step + 1, Cause: d.waitOverText(r)}
		case late:
			return d.abortWith(bad)
		}
		return nil
	case moved && w.lastKnown(r, r.Primary).hasServed(r.Epoch):
		return StepDrill{ID: d.ID, Step: d.Step + 1, Cause: fmt.Sprintf("%s serves epoch %d", r.Primary, r.Epoch)}
	case late:
		return d.abortWith(refuse(ReasonTimedOut, "", "step %v took longer than %v", d.Step, r.drillStepTimeout(d.Step)))
	case moved, d.Step == DrillWriter, d.Step == DrillAway && d.Degree == DegreePlug:
		return nil
	}
	return d.planMove(r, w, now)
}

// waitOverText describes the condition that has ended a waiting step.
func (d *Drill) waitOverText(r Record) string {
	if d.Step == DrillWriter {
		return fmt.Sprintf("the writer on %s has committed its first row", d.Writer)
	}
	return fmt.Sprintf("%s is replicating and could take over", r.Mirror)
}

// checkMove returns why the primary must not be moved now, or nil. The cause may be temporary, because reports
// lag slightly.
func (d *Drill) checkMove(r Record, w Watch, now Instant) *Refusal {
	q := newChecklist(QuestionDrill, "")
	q.requireHealthy(r, w, now)
	if d.Step == DrillWriter {
		if bad := CheckDrillRejoin(r, w, d.Degree, now); bad != nil {
			return bad
		}
		q.requireNoWarnings(r, w, now)
	}
	if bad := q.verdict.Refusal(); bad != nil {
		return bad
	}
	return switchoverRefusal(r, w, now, waivers{discard: true}) // waiting would not help; see planMove
}

// drillReport returns the host's report on this drill, or the zero value.
func (s LastReport) drillReport(d *Drill) DrillReport {
	if reported := s.Report.Drill; s.Heard && reported.Drill == d.ID {
		return reported
	}
	return DrillReport{}
}

// planMove returns the command that starts the step's switchover. A failed switchover is not retried.
func (d *Drill) planMove(r Record, w Watch, now Instant) Body {
	if last := r.Last; last != nil && last.Procedure.Epoch == r.Epoch && OfDrill(last.Procedure.ID) {
		return d.abortWith(&Refusal{Reason: last.Reason, Detail: "the switchover failed: " + last.Detail})
	}
	body, bad := SwitchoverRequest{By: d.By, Reason: "drill " + d.ID, AcceptDiscard: d.AcceptDiscard}.plan(r, w, now)
	if bad != nil {
		return d.abortWith(bad)
	}
	if r.Procedure != nil {
		return r.failProcedure(ReasonAborted, "it made way for a drill")
	}
	start := body.(StartProcedure)
	start.Procedure.ID = d.procedureID(r)
	return start
}

func (d *Drill) procedureID(r Record) string { return fmt.Sprintf("%s-%v", d.ID, r.Revision) }

// failoverID returns the procedure id for an automatic failover. During a plug drill, the id marks the failover
// as part of the drill.
func (r Record) failoverID() string {
	if d := r.Drill; d != nil && d.Degree == DegreePlug && d.Step == DrillAway {
		return d.procedureID(r)
	}
	return r.procedureID()
}

// drillAbortReason returns why the drill must abort immediately, or nil: the pair was changed from outside the
// drill, or a host's task has failed.
func drillAbortReason(r Record, w Watch) *Refusal {
	d := r.Drill
	moves := d.Step == DrillAway || d.Step == DrillHome
	switch {
	case r.Mode != ModeAutomatic:
		return refuse(ReasonNotAutomatic, "", "automatic failover was switched off")
	case r.Epoch == d.Epoch:
	case !moves || r.Epoch != d.Epoch+1 || (r.Primary == d.Home) != (d.Step == DrillHome):
		return refuse(ReasonStaleEpoch, "", "%s became primary of epoch %d, which was not part of the drill", r.Primary,
			r.Epoch)
	}
	for i, m := range r.Members {
		if why := w.Seen[i].drillReport(d).Trouble; why != "" {
			return refuse(ReasonDrillPart, "", "%s: %s", m.Host, why)
		}
	}
	return nil
}

// abortWith skips to the drill's last step without failing back. The operator decides where the primary belongs.
func (d *Drill) abortWith(why *Refusal) StepDrill {
	return StepDrill{ID: d.ID, Step: DrillCount, Trouble: &DrillFailure{Reason: why.Reason, Detail: why.Detail},
		Cause: "aborted: " + why.Detail}
}

// finishDrill ends the drill once the writer has verified its rows and no failover is left to follow from it, or when
// the step has timed out.
func finishDrill(r Record, w Watch, late bool) Body {
	d := r.Drill
	reported := w.lastKnown(r, d.Writer).drillReport(d)
	whole := reported.Counted && (d.Trouble != nil || r.Armed()) // a successful drill leaves the pair armed
	if (!whole || w.mayPrimaryBeUnplugged(&r)) && !late {
		return nil
	}
	var wrong []string
	if d.Trouble != nil {
		wrong = append(wrong, d.Trouble.Detail)
	}
	switch {
	case !reported.Counted:
		wrong = append(wrong, fmt.Sprintf("%s has not reported its writer's results", d.Writer))
	case reported.Trouble != "":
		wrong = append(wrong, fmt.Sprintf("%s: %s", d.Writer, reported.Trouble))
	case reported.Lost > 0 || reported.Twice > 0:
		wrong = append(wrong, fmt.Sprintf("of %d acknowledged rows %d are lost and %d are duplicated",
			reported.Rows, reported.Lost, reported.Twice))
	case d.Trouble == nil && !r.Armed():
		wrong = append(wrong, fmt.Sprintf("%s was not ready to take over again within %v", r.Mirror, drillCountTimeout))
	case d.Trouble == nil && (reported.Away == 0 || reported.Home == 0):
		wrong = append(wrong, "the writer has not seen both changes of primary")
	}
	away := d.awayOutage(r, reported)
	e := EndDrill{ID: d.ID, Done: len(wrong) == 0, Measured: drillResultJSON(r, reported, away)}
	if e.Done {
		e.Detail = fmt.Sprintf("clients could not write for %v, and for %v during the failback; all %d acknowledged "+
			"rows are present exactly once", round(away), round(reported.Home), reported.Rows)
		if d.Degree == DegreePlug {
			e.Detail += "; the first figure counts from the moment at which the plug was pulled"
		}
		return e
	}
	e.Detail = strings.Join(wrong, "; ")
	if r.Primary != d.Home {
		e.Detail += fmt.Sprintf("; %s stays primary until you bring it back with witnessctl pair switchover %s", r.Primary,
			r.Name)
	}
	return e
}

// MeasuredByDrill reports whether the procedure under way is a drill's switchover. Its promotion needs no [Impact]: the
// drill's writer measures it as a client, and one outage should not have two figures.
func (r Record) MeasuredByDrill() bool {
	return r.Procedure != nil && r.Procedure.Kind == KindSwitchover && OfDrill(r.Procedure.ID)
}

// awayOutage is how long a client could not have written when the mirror took over. A host whose plug is pulled for a
// drill keeps serving the writer until its lease ends, which a lost host would not. So the failover's cost counts,
// which begins with the host's silence; if that is not known, a whole lease is added to the writer's gap.
func (d *Drill) awayOutage(r Record, reported DrillReport) time.Duration {
	switch c := r.Cost; {
	case d.Degree != DegreePlug || reported.Away == 0:
		return reported.Away
	case c.isFailoverOf(d) && c.Served && !c.OutageMore:
		return max(c.Outage, reported.Away)
	}
	return reported.Away + r.Policy.Lease - r.Policy.Guard
}

// drillResultJSON returns a drill's results as a JSON object. Host names need no escaping.
func drillResultJSON(r Record, reported DrillReport, away time.Duration) string {
	d := r.Drill
	why := ReasonNone
	if d.Trouble != nil {
		why = d.Trouble.Reason
	}
	return fmt.Sprintf(`{"degree":"%v","reason":"%s","primary":"%s","mirror":"%s","outage_ms":%d,"home_outage_ms":%d,`+
		`"rows":%d,"lost":%d,"twice":%d,"loss_ms":%d,"rto_ms":%d,"rpo_ms":%d,"started_ms":%d,"writer_gap_ms":%d}`,
		d.Degree, why, d.Home, d.Writer, away.Milliseconds(), reported.Home.Milliseconds(),
		reported.Rows, reported.Lost, reported.Twice,
		reported.Loss.Milliseconds(), r.Policy.RTO.Milliseconds(), r.Policy.RPO.Milliseconds(), d.Started,
		reported.Away.Milliseconds())
}

func (c *Cost) isFailoverOf(d *Drill) bool {
	return c != nil && c.Kind == KindFailover && strings.HasPrefix(c.Procedure, d.ID+"-")
}
