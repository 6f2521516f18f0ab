package pair

import (
	"fmt"
	"strings"
	"time"
)

// Toll is what a change of primary costs clients.
type Toll struct {
	// Outage is from the last moment at which the old primary could serve to the first at which the new one did.
	// OutageMore says that it was longer: the leader that knew the beginning is gone.
	Outage     time.Duration
	OutageMore bool
	// Loss is how much time's worth of acknowledged commits was lost at most, or, with LossMore, at least. Log is how much
	// of the old primary's log that is, as its engine counts; 0: not known, or nothing.
	Loss     time.Duration
	LossMore bool
	Log      uint64
}

// Cost is what the last change of primary cost, from its decision on, or the last outage without one.
type Cost struct {
	Procedure string // empty, like Kind: the primary stayed the same
	Kind      ProcedureKind
	To        HostID
	At        int64 // wall-clock milliseconds of the decision, or else of the outage's start; for people only
	Served    bool  // the new primary did; before that the outage counts up to the decision
	Toll
}

// toll is what a promotion has cost when it is decided.
func toll(r Record, w Watch, now Instant) *Toll {
	t := &Toll{Outage: now.Sub(w.unservedSince(r)), OutageMore: w.lastServed(r) == 0}
	lost, open := loss(r, w)
	if lost > 0 && open == doubtNone && r.Right == RightSole {
		lost += w.seen(r, r.Primary).Report.Interval // the primary may have committed for so long after its last report
	}
	t.Loss, t.LossMore = lost, open != doubtNone
	p, m := w.seen(r, r.Primary).Report.Engine, w.seen(r, r.Mirror).Report.Engine
	if (lost > 0 || t.LossMore) && p.SystemID == m.SystemID && p.Timeline == m.Timeline && p.Position > m.Position {
		t.Log = p.Position - m.Position
	}
	return t
}

// begin is the cost of a promotion that is decided now; nil if nobody said what it was up to now.
func (t *Toll) begin(p Procedure, at int64) *Cost {
	if t == nil {
		return nil
	}
	return &Cost{Procedure: p.ID, Kind: p.Kind, To: p.Target, At: at, Toll: *t}
}

// of says whether the cost is that of a procedure whose new primary has not served yet.
func (c *Cost) of(procedure string) bool { return c != nil && !c.Served && c.Procedure == procedure }

// end: the new primary serves. The time since the decision is that of two wall clocks, for the leader may have changed.
func (c *Cost) end(at int64) *Cost {
	done := *c
	done.Served = true
	done.Outage += time.Duration(max(0, at-c.At)) * time.Millisecond
	return &done
}

// lateService: the new primary serves after its procedure was given up.
func lateService(r Record, w Watch) (Body, bool) {
	s := w.seen(r, r.Primary)
	if r.Cost == nil || r.Cost.Served || !s.Heard || !s.Report.Serving || s.Report.Epoch != r.Epoch {
		return nil, false
	}
	return EndProcedure{ID: r.Cost.Procedure, Done: true, Detail: fmt.Sprintf("%s serves epoch %d after all", r.Primary,
		r.Epoch)}, true
}

func (r *Record) servesLate(b EndProcedure) bool {
	return r.Procedure == nil && b.Done && r.Cost.of(b.ID)
}

func (r *Record) serveLate(b EndProcedure, at int64) Fact {
	r.Cost = r.Cost.end(at)
	f := r.fact(FactProcedureDone, r.Primary, "%v to %s: %s; %s", r.Cost.Kind, r.Cost.To, b.Detail, r.costText())
	f.Procedure = b.ID
	return f
}

// costText is what the last change of primary cost, as a sentence.
func (r *Record) costText() string {
	return r.Cost.outageText() + " and lost " + r.lossText()
}

func (t *Toll) outageText() string {
	least := ""
	if t.OutageMore {
		least = "at least "
	}
	return fmt.Sprintf("clients were without a primary for %s%v", least, round(t.Outage))
}

func (r *Record) lossText() string {
	c := r.Cost
	var text string
	switch {
	case c.Loss == 0 && !c.LossMore:
		return "nothing"
	case c.Loss == 0:
		text = "an unknown number of commits"
	case c.LossMore:
		text = fmt.Sprintf("the commits of more than %v", seconds(c.Loss))
	default:
		text = fmt.Sprintf("at most the commits of %v", round(c.Loss))
	}
	if c.Log > 0 {
		unit := "entries"
		if m, _ := r.Member(c.To); m.Engine == "postgres" {
			unit = "bytes"
		}
		text += fmt.Sprintf(" (%d %s of log)", c.Log, unit)
	}
	return text
}

// missed says which targets the last change of primary or outage has missed, when its cost has become known.
func (r *Record) missed(before *Cost) []Fact {
	c := r.Cost
	if c == nil || c == before || !c.Served || c.Procedure != "" && (before == nil || before.Served) {
		return nil
	}
	var missed []string
	if c.Outage > r.Policy.RTO {
		missed = append(missed, fmt.Sprintf("the RTO is %v", r.Policy.RTO))
	}
	if c.Loss > r.Policy.RPO {
		missed = append(missed, fmt.Sprintf("the RPO is %v", r.Policy.RPO))
	}
	if len(missed) == 0 {
		return nil
	}
	f := r.fact(FactTargetMissed, c.To, "%s, and %s", r.costText(), strings.Join(missed, ", "))
	f.Procedure = c.Procedure
	return []Fact{f}
}
