package pair

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
)

// Impact is the write downtime and the data loss that a change of primary causes.
type Impact struct {
	// Outage runs from the last moment at which the old primary could serve until the new primary serves.
	// OutageMore marks it as a lower bound: the outage began under an earlier leader.
	Outage     time.Duration
	OutageMore bool
	// Loss is the time span of acknowledged commits that were lost: an upper bound, or a lower bound if LossMore
	// is set. Log is a lower bound of the same loss in the engine's WAL or binlog units; 0 means unknown or none.
	Loss     time.Duration
	LossMore bool
	Log      uint64
	// Former is the old primary, if only its data could show a loss that nothing else does, such as a commit whose wait
	// for the mirror was canceled. Until Examined is set, no loss is known, rather than none proved.
	Former      HostID
	FormerEpoch protocol.Epoch // the last in which it was the primary
	Examined    bool           // Former has rejoined, and its data showed no loss
	// Discarded describes what a handover or a restart has discarded of the primary's [protocol.LocalData], or is empty.
	Discarded string
	// OnlyUnlogged is set if LossMore is set only because of unlogged tables: the handover has proved the rest.
	OnlyUnlogged bool
}

// mayLackLoggedCommits reports whether the loss is unbounded for another reason than unlogged tables.
func (t *Impact) mayLackLoggedCommits() bool { return t.LossMore && !t.OnlyUnlogged }

// Cost describes the latest change of primary, from the moment it is decided, or the latest outage without a
// failover.
type Cost struct {
	Procedure string // empty, like Kind, if the primary did not change
	Kind      ProcedureKind
	To        HostID
	At        int64 // wall-clock milliseconds of the decision or the outage's start; for display only
	Served    bool  // the new primary has served; until then Outage ends at the decision
	Impact
}

// impactSoFar returns the downtime and the loss at the moment the mirror's promotion is decided.
func impactSoFar(r Record, w Watch, now Instant) *Impact {
	l := w.lossIfPromoted(&r, r.Mirror, now)
	if w.mayReleaseCommits(&r, l) {
		l = loss{} // nothing shows when the primary stopped
	}
	t := &Impact{
		Outage: now.Sub(w.outageStart(r)), OutageMore: w.lastServed(r) == 0, Loss: l.span, LossMore: !l.isProved(),
	}
	switch {
	case t.Loss > 0 || t.LossMore:
		t.Log = w.measureUnreplicated(&r, r.Mirror)
	case l.proof != provedByHandover:
		t.Former = r.Primary
		t.FormerEpoch = r.Epoch
	}
	return t
}

// awaitsExamination reports whether the former primary's rejoin has yet to confirm or correct the loss.
func (c *Cost) awaitsExamination() bool {
	if c == nil || !c.Served {
		return false
	}
	return c.Former != "" && !c.Examined && !c.LossMore
}

// examinationDue returns the note that confirms the cost of the last failover, once the former primary has rejoined
// without commits that may have been acknowledged. A rejoin with such commits corrects the cost; see withCorrection.
func (w *Watch) examinationDue(r *Record, now Instant) Note {
	c := r.Cost
	if !c.awaitsExamination() || c.To != r.Primary || !r.hasHost(c.Former) {
		return Note{}
	}
	former := w.Host(r, c.Former, now).Current()
	// In a later epoch, the data may come from an earlier rejoin. Only a pair with replicas keeps track of that.
	followed := protocol.Epoch(former.Examination.Followed)
	firstRejoin := followed == c.FormerEpoch || (followed < c.FormerEpoch && r.Epoch == c.FormerEpoch+1)
	rejoined := former.Examination.Epoch == uint64(r.Epoch) && former.Engine.Following
	// Rows that were never replicated do not show in a rejoin. This leader may not have seen the warning in time.
	var none protocol.DurabilityFindings
	noFindings := former.Engine.Durability == none && w.lastKnown(*r, r.Primary).durability == none
	if !firstRejoin || !rejoined || !noFindings {
		return Note{}
	}
	cause := fmt.Sprintf("%s has rejoined, and its data shows no loss in the %v to %s", c.Former, c.Kind, c.To)
	if n := former.Examination.Waiting; n > 0 {
		// A session that lowers its own synchronous_commit leaves no trace, so these commits prove nothing either way.
		cause = fmt.Sprintf("%s has rejoined, and still no loss is known in the %v to %s: the commits that only %[1]s had "+
			"(%[4]d) appear to have been waiting for the mirror. They are saved there, in case a session did not wait",
			c.Former, c.Kind, c.To, n)
	}
	return Note{Kind: FactLossChecked, Host: c.Former, Cause: cause}
}

// startCost returns the initial cost of a promotion, or nil if the command carries no Impact.
func (t *Impact) startCost(p Procedure, at int64) *Cost {
	if t == nil {
		return nil
	}
	return &Cost{Procedure: p.ID, Kind: p.Kind, To: p.Target, At: at, Impact: *t}
}

// isOpenFor reports whether the cost belongs to the procedure and its new primary has not served yet.
func (c *Cost) isOpenFor(procedure string) bool {
	return c != nil && !c.Served && c.Procedure == procedure
}

// completedAt returns the final cost once the new primary serves. The time since the decision is measured by wall
// clock, because the leader may have changed.
func (c *Cost) completedAt(at int64, lossUnknown bool) *Cost {
	done := *c
	done.Served = true
	if lossUnknown {
		done.withdrawBound()
	}
	done.Outage += time.Duration(max(0, at-c.At)) * time.Millisecond
	return &done
}

// withdrawBound records that more may have been lost. A mirror's lag remains as a lower bound, but a site failover's
// limit was never measured.
func (c *Cost) withdrawBound() {
	c.OnlyUnlogged = false
	c.LossMore = true
	if c.Kind == KindSiteFailover {
		c.Loss = 0
	}
}

// lateService returns the command that completes the cost if the new primary starts serving after its procedure
// has failed.
func lateService(r Record, w Watch) (Body, bool) {
	if r.Cost == nil || r.Cost.Served || !w.lastKnown(r, r.Primary).hasServed(r.Epoch) {
		return nil, false
	}
	return w.endPromotion(&r, r.Cost.Procedure, fmt.Sprintf("%s serves epoch %d after all", r.Primary, r.Epoch)), true
}

// endPromotion returns the command for a new primary that serves. The loss was estimated at the decision, and the host
// may have restarted since, before it had applied what it had confirmed (rule R27).
func (w *Watch) endPromotion(r *Record, procedure, detail string) EndProcedure {
	b := EndProcedure{ID: procedure, Done: true, Detail: detail}
	if c := r.Cost; c.isOpenFor(procedure) && !c.mayLackLoggedCommits() {
		b.LossUnknown = w.lastKnown(*r, r.Primary).Report.OnlyMarksChecked
	}
	return b
}

func (r *Record) servesLate(b EndProcedure) bool {
	return r.Procedure == nil && b.Done && r.Cost.isOpenFor(b.ID)
}

func (r *Record) serveLate(b EndProcedure, at int64) Fact {
	r.Cost = r.Cost.completedAt(at, b.LossUnknown)
	f := r.newFact(FactProcedureDone, r.Primary, "%v to %s: %s; %s", r.Cost.Kind, r.Cost.To, b.Detail, r.costText())
	f.Procedure = b.ID
	return f
}

// applyNote records a note, and the cost that it reports or corrects.
func (r *Record) applyNote(b Note, at int64) Fact {
	host := cmp.Or(b.Host, r.Primary)
	switch {
	case b.Kind == FactLossChecked && r.Cost != nil:
		examined := *r.Cost
		examined.Examined = true
		r.Cost = &examined
	case b.Impact == nil:
	case b.Kind == FactCommitsSaved:
		r.correctCost()
	case r.Cost == nil || r.Cost.Served:
		r.Cost = &Cost{To: host, At: at - b.Impact.Outage.Milliseconds(), Served: true, Impact: *b.Impact}
	}
	return r.newFact(b.Kind, host, "%s", b.Cause)
}

// costText describes the cost of the latest change of primary. Apply stores the result in the record, so the
// wording here and in outageText and lossText must never change; see [Record.Apply].
func (r *Record) costText() string {
	discarded := either(r.Cost.Discarded != "", "; "+r.Cost.Discarded, "")
	if r.Cost.Former != "" && !r.Cost.LossMore {
		return r.Cost.outageText() + "; no loss is known" + discarded
	}
	return r.Cost.outageText() + " and lost " + r.lossText() + discarded
}

func (t *Impact) outageText() string {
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
	case c.Loss == 0 && c.Discarded != "" && !c.mayLackLoggedCommits():
		return "no logged commit"
	case c.Loss == 0 && !c.LossMore:
		return "nothing"
	case c.Loss == 0:
		text = "an unknown number of commits"
	case c.LossMore:
		text = fmt.Sprintf("the commits of more than %v", roundToSeconds(c.Loss))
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

// missedTargets returns a fact if the command has completed a cost that exceeds the RTO or the RPO.
func (r *Record) missedTargets(before *Cost) []Fact {
	c := r.Cost
	if c == nil || c == before || !c.Served {
		return nil
	}
	wasOpen := before != nil && !before.Served
	if c.Procedure != "" && !wasOpen {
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
	f := r.newFact(FactTargetMissed, c.To, "%s, and %s", r.costText(), strings.Join(missed, ", "))
	f.Procedure = c.Procedure
	return []Fact{f}
}
