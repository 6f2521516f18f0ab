package pair

import (
	"fmt"
	"strings"
	"time"
)

// A drill loses the primary on purpose and brings it home, while a writer on the mirror's host measures what clients
// would notice. It moves the right only by what moves it in earnest: switchovers, and the failover of a primary that
// has fallen silent. So nothing below may make a promotion that would not happen without it, and whatever else happens
// to the pair comes first: the drill then ends, and leaves the pair as it is.

// Drilled is what a host's agent says of its part in a drill.
type Drilled struct {
	Knows   bool   // it has heard of drills
	Unable  string // why it cannot take part in any
	Drill   string // of which it tells
	Writing bool
	Counted bool
	Trouble string

	Rows, Lost, Twice int
	Loss              time.Duration // how much time's worth of acknowledged rows is lost
	// Away and Home are for how long no row was acknowledged at the changes of primary; 0: not measured.
	Away, Home time.Duration
}

const (
	// drillPrefix begins the ids of drills, and of the procedures that belong to one.
	drillPrefix = "drill-"

	drillWriterTime = 3 * time.Minute
	drillReturnTime = 15 * time.Minute
	drillCountTime  = 4 * time.Minute
	// drillRest is how long clients have at least to settle at the mirror before the way home.
	drillRest = 5 * time.Second
	// drillLag is how long a mirror may take to apply what it has: a drill is no time to find out.
	drillLag = 2 * time.Second
)

// OfDrill says whether a procedure belongs to a drill.
func OfDrill(procedure string) bool { return strings.HasPrefix(procedure, drillPrefix) }

// Silence is for how long a host whose plug is pulled says nothing: longer than the failover takes.
func (r Record) Silence() time.Duration { return 2*r.LongestLease + 5*time.Second }

// limit is how long a step of a drill may take.
func (r Record) drillLimit(s DrillStep) time.Duration {
	switch s {
	case DrillWriter:
		return drillWriterTime
	case DrillAway, DrillHome:
		return r.Silence() + r.Policy.ReleaseTimeout + r.Policy.PromoteTimeout
	case DrillReturn:
		return drillReturnTime
	default:
		return drillCountTime
	}
}

// DrillVerdict says whether a drill may begin: only if the pair would fail over now, and nothing at all is wrong with
// it.
func DrillVerdict(r Record, w Watch, now Instant) Verdict {
	q := inquire(AskDrill, "may a drill begin now?")
	q.require(r.Drill == nil, "no drill under way", ReasonDrillUnderWay, func() string {
		if r.Drill == nil {
			return "none is under way"
		}
		return fmt.Sprintf("%s is at step %v", r.Drill.ID, r.Drill.Step)
	})
	q.sound(r, w, now)
	q.unwarned(r, w, now)
	for i, m := range r.Members {
		said := w.Seen[i].Report
		if !w.Fresh(r, m.Host, now) {
			continue // that is said already
		}
		q.require(said.Drill.able() == "", string(m.Host)+" can take part", ReasonDrillUnknown,
			func() string {
				return fmt.Sprintf("%s: %s", m.Host, orElse(said.Drill.able(), "its agent and engine can"))
			})
	}
	return q.verdict
}

// sound is what must be so before each change of primary.
func (q *inquiry) sound(r Record, w Watch, now Instant) {
	blocked := Obstacle(r, w, now)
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
	p, m := w.seen(r, r.Primary), w.seen(r, r.Mirror)
	serves := w.Fresh(r, r.Primary, now) && p.Report.Serving && p.Report.Epoch == r.Epoch
	q.require(serves, "primary serves", ReasonNotServing, func() string {
		if serves {
			return fmt.Sprintf("%s serves epoch %d", r.Primary, r.Epoch)
		}
		return fmt.Sprintf("%s does not say that it serves", r.Primary)
	})
	if !w.Fresh(r, r.Mirror, now) {
		return // so it would not fail over
	}
	q.require(m.Report.Engine.Following && m.Report.Engine.ServeIn <= drillLag, "mirror keeps up", ReasonNotFollowing,
		func() string {
			if m.Report.Engine.ServeIn > 0 {
				return fmt.Sprintf("%s would need %v to apply what it has received (limit %v)", r.Mirror,
					m.Report.Engine.ServeIn.Round(time.Second), drillLag)
			}
			return followText(r.Mirror, *m)
		})
}

// unwarned: a drill begins only where nobody has anything to mend. Halfway it does not matter: a primary that was
// killed may come back with a warning about what it had alone.
func (q *inquiry) unwarned(r Record, w Watch, now Instant) {
	for i, host := range r.Members {
		if !q.hears(r, w, host.Host, now) {
			continue
		}
		said := w.Seen[i].Report
		wrong := orElse(said.Complaint, said.Engine.Warning)
		q.require(wrong == "", string(host.Host)+" warns of nothing", ReasonHostWarns, func() string {
			return fmt.Sprintf("%s: %s", host.Host, orElse(wrong, "no warning"))
		})
	}
}

func (d Drilled) able() string {
	if !d.Knows {
		return "its agent is of a release that knows no drills: upgrade it"
	}
	return d.Unable
}

func askDrill(r Record, w Watch, wish WishDrill, now Instant) (Body, *Refusal) {
	if wish.Degree != DegreeSwitchover && wish.Degree != DegreePlug {
		return nil, refuse(ReasonBadSpec, "choose switchover or plug", "the drill's degree is not valid")
	}
	if bad := DrillVerdict(r, w, now).Refusal(); bad != nil {
		bad.Do = "fix that first; see witnessctl pair drill " + r.Name
		return nil, bad
	}
	return StartDrill{Drill: Drill{
		ID: drillPrefix + r.procedureID(), Degree: wish.Degree, Step: DrillWriter, Epoch: r.Epoch, Home: r.Primary,
		Writer: r.Mirror, By: wish.By, Reason: wish.Reason,
	}}, nil
}

func askStopDrill(r Record, wish WishStopDrill) (Body, *Refusal) {
	if r.Drill == nil {
		return nil, refuse(ReasonNoDrill, "", "no drill of pair %s is under way", r.Name)
	}
	return r.Drill.giveUp(refuse(ReasonAborted, "", "stopped by %s", orElse(wish.By, "somebody"))), nil
}

// followDrill starts the leader's clock for a step that it sees for the first time.
func followDrill(r Record, w Watch, now Instant) Watch {
	if r.Drill == nil {
		w.drill = drillClock{}
	} else if w.drill.ID != r.Drill.ID || w.drill.Step != r.Drill.Step {
		w.drill = drillClock{ID: r.Drill.ID, Step: r.Drill.Step, Since: now}
	}
	return w
}

// drillClock counts a drill's step on the present leader's clock.
type drillClock struct {
	ID    string
	Step  DrillStep
	Since Instant
}

// drillEnds is when the drill's step is late, and drillRests when it may end.
func (w *Watch) drillEnds(r Record) Instant {
	if r.Drill == nil {
		return 0
	}
	return w.drill.Since.Add(r.drillLimit(r.Drill.Step))
}

func (w *Watch) drillRests(r Record) Instant {
	if r.Drill == nil || r.Drill.Step != DrillReturn {
		return 0
	}
	return w.drill.Since.Add(drillRest)
}

// Clash says why two pairs must not be drilled at once: they have hosts at one site. Hosts that say no site are all at
// one.
func (r Record) Clash(other Record) *Refusal {
	for _, m := range r.Members {
		for _, o := range other.Members {
			if m.Place.Site() == o.Place.Site() {
				return refuse(ReasonDrillUnderWay, "wait for it to end", "pair %s is being drilled, and %s and %s are at one site",
					other.Name, m.Host, o.Host)
			}
		}
	}
	return nil
}

// DrillEstimate is for how long clients could not write, about, when the mirror takes over and on the way home. A
// primary whose plug is pulled serves until its right runs out, one guard before the mirror may take over.
func DrillEstimate(r Record, w Watch, degree Degree) (away, home time.Duration) {
	planned := promotionTime + w.seen(r, r.Mirror).Report.Engine.ServeIn
	if degree == DegreePlug {
		return planned + r.Policy.Guard, planned
	}
	return planned, planned
}

// drillDue moves the drill under way on, or ends it; nil: there is nothing to do. No procedure is under way.
func drillDue(r Record, w Watch, now Instant) Body {
	d := r.Drill
	if d == nil {
		return nil
	}
	late := now.Sub(w.drill.Since) >= r.drillLimit(d.Step)
	if d.Step == DrillCount {
		return countDue(r, w, late)
	}
	if bad := disturbed(r, w); bad != nil {
		return d.giveUp(bad)
	}
	moved := r.Epoch == d.Epoch+1
	switch {
	case now < w.drillRests(r):
		return nil
	case d.Step == DrillWriter && w.seen(r, d.Writer).drills(d).Writing, d.Step == DrillReturn:
		switch bad := d.unready(r, w, now); {
		case bad == nil:
			return StepDrill{ID: d.ID, Step: d.Step + 1, Cause: d.awaited(r)}
		case late:
			return d.giveUp(bad)
		}
		return nil
	case moved && w.serves(r):
		return StepDrill{ID: d.ID, Step: d.Step + 1, Cause: fmt.Sprintf("%s serves epoch %d", r.Primary, r.Epoch)}
	case late:
		return d.giveUp(refuse(ReasonTimedOut, "", "step %v took longer than %v", d.Step, r.drillLimit(d.Step)))
	case moved, d.Step == DrillWriter, d.Step == DrillAway && d.Degree == DegreePlug:
		return nil
	}
	return d.move(r, w, now)
}

// awaited is what has come to pass with a step that ends while nothing moves.
func (d *Drill) awaited(r Record) string {
	if d.Step == DrillWriter {
		return fmt.Sprintf("the writer on %s has its first row acknowledged", d.Writer)
	}
	return fmt.Sprintf("%s follows and could take over", r.Mirror)
}

// unready says why the primary must not be moved now. That may pass: what hosts said may be of a moment ago.
func (d *Drill) unready(r Record, w Watch, now Instant) *Refusal {
	q := inquire(AskDrill, "")
	q.sound(r, w, now)
	if d.Step == DrillWriter {
		q.unwarned(r, w, now)
	}
	if bad := q.verdict.Refusal(); bad != nil {
		return bad
	}
	return SwitchoverVerdict(r, w, now).Refusal()
}

func (w *Watch) serves(r Record) bool {
	s := w.seen(r, r.Primary)
	return s.Heard && s.Report.Serving && s.Report.Epoch == r.Epoch
}

// drills is what a host says of this drill.
func (s Seen) drills(d *Drill) Drilled {
	if said := s.Report.Drill; s.Heard && said.Drill == d.ID {
		return said
	}
	return Drilled{}
}

// move is the planned change of primary that the step is about, once.
func (d *Drill) move(r Record, w Watch, now Instant) Body {
	if last := r.Last; last != nil && last.Procedure.Epoch == r.Epoch && OfDrill(last.Procedure.ID) {
		return d.giveUp(&Refusal{Reason: last.Reason, Detail: "the switchover failed: " + last.Detail})
	}
	body, bad := askSwitchover(r, w, WishSwitchover{By: d.By, Reason: "drill " + d.ID}, now)
	if bad != nil {
		return d.giveUp(bad)
	}
	start := body.(StartProcedure)
	start.Procedure.ID = d.procedureID(r)
	return start
}

func (d *Drill) procedureID(r Record) string { return fmt.Sprintf("%s-%v", d.ID, r.Revision) }

// failoverID is that of a promotion nobody has asked for. While a plug is pulled it is the drill's.
func (r Record) failoverID() string {
	if d := r.Drill; d != nil && d.Degree == DegreePlug && d.Step == DrillAway {
		return d.procedureID(r)
	}
	return r.procedureID()
}

// disturbed is what makes a drill end at once: somebody or something else has changed the pair, or a host's part has
// failed.
func disturbed(r Record, w Watch) *Refusal {
	d := r.Drill
	moves := d.Step == DrillAway || d.Step == DrillHome
	switch {
	case r.Mode != ModeAutomatic:
		return refuse(ReasonNotAutomatic, "", "mode is now %v", r.Mode)
	case r.Epoch == d.Epoch:
	case !moves || r.Epoch != d.Epoch+1 || (r.Primary == d.Home) != (d.Step == DrillHome):
		return refuse(ReasonStaleEpoch, "", "%s became primary of epoch %d, which the drill had not asked for", r.Primary,
			r.Epoch)
	}
	for i, m := range r.Members {
		if why := w.Seen[i].drills(d).Trouble; why != "" {
			return refuse(ReasonDrillPart, "", "%s: %s", m.Host, why)
		}
	}
	return nil
}

// giveUp leaves the pair as it is: a person decides where its primary belongs.
func (d *Drill) giveUp(why *Refusal) StepDrill {
	return StepDrill{ID: d.ID, Step: DrillCount, Trouble: &Trouble{Reason: why.Reason, Detail: why.Detail},
		Cause: "given up: " + why.Detail}
}

// countDue ends the drill when the writer has said what it found.
func countDue(r Record, w Watch, late bool) Body {
	d := r.Drill
	said := w.seen(r, d.Writer).drills(d)
	whole := said.Counted && (d.Trouble != nil || r.Armed()) // the pair is to be as it was
	if !whole && !late {
		return nil
	}
	var wrong []string
	if d.Trouble != nil {
		wrong = append(wrong, d.Trouble.Detail)
	}
	switch {
	case !said.Counted:
		wrong = append(wrong, fmt.Sprintf("%s has not said what its writer found", d.Writer))
	case said.Trouble != "":
		wrong = append(wrong, fmt.Sprintf("%s: %s", d.Writer, said.Trouble))
	case said.Lost > 0 || said.Twice > 0:
		wrong = append(wrong, fmt.Sprintf("of %d acknowledged rows %d are lost and %d are there twice", said.Rows, said.Lost,
			said.Twice))
	case d.Trouble == nil && !r.Armed():
		wrong = append(wrong, fmt.Sprintf("%s could not take over again within %v", r.Mirror, drillCountTime))
	case d.Trouble == nil && (said.Away == 0 || said.Home == 0):
		wrong = append(wrong, "the writer has not seen both changes of primary")
	}
	away := d.awayOutage(r, said)
	e := EndDrill{ID: d.ID, Done: len(wrong) == 0, Measured: measured(r, said, away)}
	if e.Done {
		e.Detail = fmt.Sprintf("clients could not write for %v, and for %v on the way home; of %d acknowledged rows all are "+
			"there, once", round(away), round(said.Home), said.Rows)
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

// MeasuredByDrill reports whether the procedure under way is a drill's switchover. Its promotion needs no [Toll]: the
// drill's writer measures it as a client, and one outage should not have two figures.
func (r Record) MeasuredByDrill() bool {
	return r.Procedure != nil && r.Procedure.Kind == KindSwitchover && OfDrill(r.Procedure.ID)
}

// awayOutage is how long a client could not have written when the mirror took over. A host whose plug is pulled for a
// drill keeps serving the writer until its lease ends, which a lost host would not. So the failover's cost counts,
// which begins with the host's silence; if that is not known, a whole lease is added to the writer's gap.
func (d *Drill) awayOutage(r Record, said Drilled) time.Duration {
	switch c := r.Cost; {
	case d.Degree != DegreePlug || said.Away == 0:
		return said.Away
	case c != nil && c.Served && !c.OutageMore && c.Kind == KindFailover && strings.HasPrefix(c.Procedure, d.ID+"-"):
		return max(c.Outage, said.Away)
	}
	return said.Away + r.Policy.Lease - r.Policy.Guard
}

// measured is a drill's result as one object of JSON. Names of hosts need no quoting.
func measured(r Record, said Drilled, away time.Duration) string {
	d, why := r.Drill, ReasonNone
	if d.Trouble != nil {
		why = d.Trouble.Reason
	}
	return fmt.Sprintf(`{"degree":"%v","reason":"%s","primary":"%s","mirror":"%s","outage_ms":%d,"home_outage_ms":%d,`+
		`"rows":%d,"lost":%d,"twice":%d,"loss_ms":%d,"rto_ms":%d,"rpo_ms":%d,"started_ms":%d,"writer_gap_ms":%d}`,
		d.Degree, why, d.Home, d.Writer, away.Milliseconds(), said.Home.Milliseconds(), said.Rows, said.Lost, said.Twice,
		said.Loss.Milliseconds(), r.Policy.RTO.Milliseconds(), r.Policy.RPO.Milliseconds(), d.Started,
		said.Away.Milliseconds())
}
