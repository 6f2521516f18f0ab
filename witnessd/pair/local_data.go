package pair

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/witnessd/witnessd/internal/protocol"
)

// Planned work discards nothing unasked. A request is refused for what the primary's periodic look has found. That
// result is seconds old, so the primary looks again before each step that stops it, and a finding ends the operation.
// A failover, a host's shutdown and a sick disk wait for neither.

// LocalDataCheck asks the primary for a new look. The zero value asks for none.
type LocalDataCheck struct {
	ID         string
	KeepsSlots bool // the primary keeps its role
}

// CheckLocalData returns what a change of primary is known to discard, or nil.
func CheckLocalData(r Record, w Watch, now Instant) *Refusal {
	if bad := checkPrimaryData(r, w, now, false); bad != nil {
		return bad
	}
	if text := w.Host(&r, r.Mirror, now).Current().Engine.SlotsMissing; text != "" {
		do := "fix that first (witnessctl pair show " + r.Name + " explains how), or add --accept-discard"
		return refuse(ReasonWouldDiscard, do, "%s: %s", r.Mirror, text)
	}
	return nil
}

// checkLocalTables is CheckLocalData for a stop after which the primary keeps its role.
func checkLocalTables(r Record, w Watch, now Instant) *Refusal {
	return checkPrimaryData(r, w, now, true)
}

func checkPrimaryData(r Record, w Watch, now Instant, keepsSlots bool) *Refusal {
	primary := w.Host(&r, r.Primary, now).Current()
	if primary.LocalData == nil { // An agent of 0.5.0 only warns, also of an empty or disposable table.
		text := cmp.Or(primary.Engine.TablesLeft, either(keepsSlots, "", primary.Engine.SlotsLeft))
		if text == "" {
			return nil
		}
		return refuse(ReasonWouldDiscard, "add --accept-discard if you accept that", "%s: %s", r.Primary, text)
	}
	found := *primary.LocalData
	found.Err = "" // the operation's own look decides
	if found.DisposableTables != r.Policy.DisposableTables {
		found.Tables = nil // likewise
	}
	if keepsSlots {
		found.Slots = nil
	}
	return refuseDiscard(&found, &r)
}

// refuse names what was found, or why nothing is known. It returns nil if nothing would be discarded.
func refuseDiscard(d *protocol.LocalData, r *Record) *Refusal {
	var losses []string
	do := "add --accept-discard if you accept that"
	if len(d.Tables) > 0 {
		losses = append(losses, "the contents of unlogged tables or sequences ("+strings.Join(d.Tables, ", ")+")")
		do += "; to keep a table's rows, run ALTER TABLE ... SET LOGGED; to accept their loss for good, see " +
			"--disposable-tables of witnessctl pair set"
	}
	if len(d.Slots) > 0 {
		losses = append(losses, "logical slots ("+strings.Join(d.Slots, ", ")+") with their unread changes")
		do += "; for slots, see docs/guides/logical-replication.md"
	}
	switch {
	case len(losses) > 0:
		return refuse(ReasonWouldDiscard, do, "stopping %s would discard %s%s", r.Primary, strings.Join(losses, " and "),
			either(d.Incomplete, ", and possibly more", ""))
	case d.Err != "":
		return refuse(ReasonWouldDiscard, do, "%s could not check for unlogged rows and logical slots: %s", r.Primary, d.Err)
	}
	return nil
}

// localDataCheck returns the look that the running operation needs now. The primary's agent delays a handover or a
// restart by itself until its look has found nothing. For an upgrade and for a drill's plug, the witness waits.
func (w *Watch) localDataCheck(r *Record) LocalDataCheck {
	primary := &w.lastKnown(*r, r.Primary).Report
	cannotWait := primary.ShuttingDown || primary.Health.Disk.IsSick()
	if primary.LocalData == nil || w.epochEnding(*r) {
		return LocalDataCheck{}
	}
	p := r.Procedure
	d := r.Drill
	if p == nil {
		if d != nil && d.Degree == DegreePlug && d.Step == DrillWriter && !d.AcceptDiscard {
			return LocalDataCheck{ID: d.ID}
		}
		return LocalDataCheck{}
	}
	movesPrimary := p.Kind == KindSwitchover && p.Step == StepRelease && !p.LeavesSick && !cannotWait
	restartsPrimary := p.Kind == KindRestart && p.Target == r.Primary
	preparesUpgrade := p.Kind == KindUpgrade && (p.Step == StepCheck || p.Step == StepExpose)
	needsLook := movesPrimary || restartsPrimary || preparesUpgrade
	if !needsLook || p.AcceptDiscard {
		return LocalDataCheck{}
	}
	return LocalDataCheck{ID: fmt.Sprintf("%s/%v", p.ID, p.Step), KeepsSlots: !movesPrimary}
}

// readLocalDataCheck reports whether the running operation may stop the primary, or else why it must end. While the
// primary is still looking, it returns false and nil.
func (w *Watch) readLocalDataCheck(r *Record) (passed bool, bad *Refusal) {
	check := w.localDataCheck(r)
	found := w.lastKnown(*r, r.Primary).Report.LocalData
	switch {
	case check.ID == "":
		return true, nil
	case found.Check != check.ID:
		return false, nil
	}
	bad = refuseDiscard(found, r)
	return bad == nil, bad
}

const tablesEmptied = "any unlogged tables were emptied"

// addDiscarded adds to a handover's impact what it discards, as the hosts last reported it. l is the mirror's loss.
// Unlogged tables count even if the last look found them empty, because clients can fill them until the primary stops.
func (w *Watch) addDiscarded(r *Record, t *Impact, l loss) {
	primary := w.lastKnown(*r, r.Primary)
	found := cmp.Or(primary.Report.LocalData, &protocol.LocalData{})
	more := either(found.Incomplete, ", and possibly more", "")
	var clauses []string
	foundUnlogged := found.HasUnlogged || len(found.Tables) > 0
	if foundUnlogged || found.Err != "" || l.doubt.onlyUnlogged {
		text := tablesEmptied
		if len(found.Tables) > 0 {
			text = "unlogged tables were emptied (last seen with rows: " + strings.Join(found.Tables, ", ") + more + ")"
		}
		clauses = append(clauses, text)
		if l.hasHandedOver() {
			t.LossMore = true
			t.OnlyUnlogged = true
		}
	}
	switch {
	case len(found.Slots) > 0:
		clauses = append(clauses,
			"logical slots were discarded with their unread changes ("+strings.Join(found.Slots, ", ")+more+")")
	case found.Err != "":
		clauses = append(clauses, fmt.Sprintf("%s could not check for logical slots", r.Primary))
	}
	// Only a check compares the failover slots with the mirror's copies.
	if found.Check == "" && w.lastKnown(*r, r.Mirror).Report.Engine.SlotsMissing != "" {
		clauses = append(clauses, fmt.Sprintf("any failover slots that %s had not synchronized were discarded", r.Mirror))
	}
	if len(clauses) == 0 && mayHaveUnreportedData(r, &primary.Report) {
		clauses = append(clauses,
			fmt.Sprintf("any unlogged tables or logical slots that %s had not yet reported were discarded", r.Primary))
	}
	t.Discarded = strings.Join(clauses, "; ")
}

// mayHaveUnreportedData reports whether a primary that can have local data hands over without a new look.
func mayHaveUnreportedData(r *Record, primary *Report) bool {
	if primary.LocalData == nil {
		return primary.canHaveLocalData()
	}
	return r.Procedure == nil || r.Procedure.AcceptDiscard || primary.LocalData.Check == ""
}

// canHaveLocalData reports whether the host's engine has unlogged tables and logical slots. An agent of 0.5.0 does not
// look for them, and only warns.
func (r *Report) canHaveLocalData() bool { return r.LocalData != nil || r.Member.Engine == "postgres" }

// trackLocalData keeps the primary's last result once it has released its epoch. Its agent drops the result with the
// order to look, which can be before the promotion records what was discarded.
func (s *LastReport) trackLocalData(previous *Report) {
	hasReleased := s.Report.Released == s.Report.Epoch && previous.Epoch == s.Report.Epoch
	isDropped := s.Report.LocalData != nil && s.Report.LocalData.Check == ""
	if hasReleased && isDropped && previous.LocalData != nil && previous.LocalData.Check != "" {
		s.Report.LocalData = previous.LocalData
	}
}
