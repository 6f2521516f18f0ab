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

// Level is the severity of a state.
type Level int

// The levels, worst first.
const (
	Split     Level = iota // both hosts accept writes
	Outage                 // no host is known to accept writes
	Problem                // automatic failover is unavailable, or would do harm
	Attention              // deliberate, transient, or only a warning
	Fine
)

// State is the name and severity of a pair's state, with an explanation unless all is well.
type State struct {
	Word  string
	Level Level
	Note  string
}

// StateOf returns the most serious known condition of a pair. For a stale response it describes only the record.
func StateOf(p *witnessv1.Pair) State {
	s := stateOf(p)
	// A copy of a host is named in every state, and first, because lists cut long notes.
	for _, h := range AllHosts(p) {
		if note := duplicateNote(h); note != "" && !describesDuplicate(s.Note, h) {
			s.Level, s.Note = min(s.Level, Attention), strings.TrimSuffix(h.GetHost()+": "+note+"; "+s.Note, "; ")
		}
	}
	return s
}

// duplicateNote describes a second machine that runs under a host's name; empty: there is none.
func duplicateNote(h *witnessv1.HostState) string {
	if h.GetDuplicate() == nil {
		return ""
	}
	return "a duplicate of this host runs at " + cmp.Or(h.GetDuplicate().GetAddress(), "an unknown address")
}

// describesDuplicate reports whether a note is the witness's own warning about a copy of the host.
func describesDuplicate(note string, h *witnessv1.HostState) bool {
	return slices.ContainsFunc(HostWarnings(h), func(w *witnessv1.Warning) bool {
		return w.GetCode() == "duplicate_host" && note == w.GetHost()+": "+w.GetText()
	})
}

func stateOf(p *witnessv1.Pair) State {
	switch p.GetStage() {
	case witnessv1.Stage_STAGE_FORMING:
		if s, watched := watchedState(p); watched {
			return s
		}
		silent := firstOverdueHost(p)
		if silent != "" && isRecent(p.GetChanged(), p.GetAsOf()) { // agents learn of a new pair with their next heartbeat
			silent = "just created; waiting for both agents"
		}
		return State{"forming", Attention,
			cmp.Or(firstHostError(p), silent, p.GetFailoverBlocked().GetDetail(), "waiting for both agents")}
	case witnessv1.Stage_STAGE_RESTORED:
		return State{"restored", Problem,
			cmp.Or(firstOverdueHost(p), "waiting for the epoch files of "+bothOrAll(p)+" agents")}
	case witnessv1.Stage_STAGE_REMOVED:
		return State{"removed", Attention, p.GetLast().GetDetail()}
	default:
	}
	if p.GetAsOf().GetStale() {
		s := recordedState(p)
		s.Level = min(s.Level, Attention) // the record alone does not show that all is well
		return s
	}
	if s, bad := outageState(p); bad {
		return s
	}
	return recordedState(p)
}

// watchedState returns the state of a pair whose agents only monitor it, and whether p is such a pair.
func watchedState(p *witnessv1.Pair) (State, bool) {
	for _, h := range p.GetHosts() {
		if !h.GetReport().GetEngine().GetWatched() {
			return State{}, false
		}
	}
	if len(p.GetHosts()) == 0 {
		return State{}, false
	}
	if text := cmp.Or(firstOverdueHost(p), firstHostError(p), worstWarning(p)); text != "" {
		return State{"watched", Attention, text}, true
	}
	return State{"watched", Fine, ""}, true
}

// outageState returns a state and true unless the recorded primary is the only host that accepts writes, and no host is
// older than the pair. A running procedure explains a missing primary, but not a second one.
func outageState(p *witnessv1.Pair) (State, bool) {
	primary := findHost(p, p.GetPrimary())
	for _, h := range AllHosts(p) {
		if h != primary && primary.GetReport().GetServing() && standbyAcceptsWrites(p, h) {
			return State{"TWO PRIMARIES", Split, h.GetHost() + " also reports that it accepts writes"}, true
		}
	}
	if s, older := olderState(p); older {
		return s, true
	}
	switch {
	case CommitsWait(p):
		return waitingState(p), true
	case IsBusy(p):
		return State{}, false
	case !primary.GetFresh():
		return State{"primary unreachable", Outage, overdueText(primary, p.GetPrimary()) + blockedSuffix(p)}, true
	case !primary.GetReport().GetServing() && p.GetEpoch() == 1 && isRecent(p.GetEpochChanged(), p.GetAsOf()) &&
		primary.GetReport().GetComplaint() == "":
		return State{"forming", Attention, p.GetPrimary() + " is starting to accept writes"}, true
	case !primary.GetReport().GetServing():
		return State{"no primary serving", Outage,
			cmp.Or(primary.GetReport().GetComplaint(), primary.GetReport().GetEngine().GetStep(),
				p.GetPrimary()+" is reporting, but accepts no writes")}, true
	default:
		return State{}, false
	}
}

// standbyAcceptsWrites considers only a report from the current epoch. An older one may be from the time when that host
// was primary.
func standbyAcceptsWrites(p *witnessv1.Pair, h *witnessv1.HostState) bool {
	if !h.GetFresh() || !h.GetReport().GetServing() || p.GetEpochChanged() == nil {
		return false
	}
	epochAge := p.GetAsOf().GetAt().AsTime().Sub(p.GetEpochChanged().AsTime())
	return h.GetAge().AsDuration() < epochAge-time.Second
}

// recordedState derives the state from the record and, for an armed pair, from its blockers and warnings.
func recordedState(p *witnessv1.Pair) State {
	stale := p.GetAsOf().GetStale()
	switch {
	case IsBusy(p):
		return State{procedureState(p.GetProcedure().GetKind()), Attention, stepText(p.GetProcedure())}
	case p.GetMode() == witnessv1.Mode_MODE_OBSERVE:
		return State{"observing", Attention, joinClauses(pausedBy(p), savedDataNote(p))}
	case p.GetMode() == witnessv1.Mode_MODE_MANUAL:
		return State{"paused", Attention, joinClauses(pausedBy(p), savedDataNote(p))}
	case p.GetRight() != witnessv1.Right_RIGHT_LEASED:
		return State{"exposed", Problem, joinClauses(cmp.Or(plannedExposure(p), exposureCause(p)), spareCountdown(p))}
	case !stale && !p.GetFailoverReady():
		return State{"not ready", Problem, Blocked(p)}
	case !stale && Critical(p) != "":
		return State{"at risk", Problem, Critical(p)}
	case p.GetProcedure() != nil:
		return State{procedureState(p.GetProcedure().GetKind()), Attention, stepText(p.GetProcedure())}
	case firstHostError(p) != "":
		return State{"armed", Attention, firstHostError(p)}
	case !stale && !Protected(p):
		return State{"armed", Attention, Unprotected(p)}
	case !stale && worstWarning(p) != "":
		return State{"armed", Attention, joinClauses(replicaTrouble(p), worstWarning(p))}
	case drainNote(p) != "":
		return State{"armed", Attention, drainNote(p)}
	case !stale && replicaTrouble(p) != "":
		return State{"armed", Attention, replicaTrouble(p)}
	case sharedPlaceNote(p) != "":
		return State{"armed", Attention, sharedPlaceNote(p)}
	default:
		return State{"armed", Fine, ""}
	}
}

// IsBusy reports whether a procedure occupies the primary and the mirror. Work on a replica does not, and must not hide
// their state.
func IsBusy(p *witnessv1.Pair) bool {
	switch q := p.GetProcedure(); q.GetKind() {
	case witnessv1.ProcedureKind_PROCEDURE_KIND_RECLONE, witnessv1.ProcedureKind_PROCEDURE_KIND_RESTART:
		return FindReplica(p, q.GetTarget()) == nil
	default:
		return q != nil
	}
}

func procedureState(k witnessv1.ProcedureKind) string {
	switch k {
	case witnessv1.ProcedureKind_PROCEDURE_KIND_FAILOVER:
		return "failing over"
	case witnessv1.ProcedureKind_PROCEDURE_KIND_SWITCHOVER:
		return "switching over"
	case witnessv1.ProcedureKind_PROCEDURE_KIND_FORCED:
		return "forced failover"
	case witnessv1.ProcedureKind_PROCEDURE_KIND_REINSTATE:
		return "reinstating"
	case witnessv1.ProcedureKind_PROCEDURE_KIND_REMOVE:
		return "removing"
	case witnessv1.ProcedureKind_PROCEDURE_KIND_RESTART:
		return "restarting"
	case witnessv1.ProcedureKind_PROCEDURE_KIND_RECLONE:
		return "recloning"
	case witnessv1.ProcedureKind_PROCEDURE_KIND_UPGRADE:
		return "upgrading"
	case witnessv1.ProcedureKind_PROCEDURE_KIND_EXCHANGE:
		return "replacing mirror"
	case witnessv1.ProcedureKind_PROCEDURE_KIND_FORCED_REPLICA, witnessv1.ProcedureKind_PROCEDURE_KIND_SITE_FAILOVER:
		return Kind(k)
	default:
		return "changing"
	}
}

func stepText(q *witnessv1.Procedure) string {
	if q.GetStep() == witnessv1.ProcedureStep_PROCEDURE_STEP_CONFIRM {
		return procedureTitle(q) + " on hold, clients cannot write"
	}
	return procedureTitle(q) + ": step " + Step(q.GetStep())
}

func pausedBy(p *witnessv1.Pair) string {
	return cmp.Or(p.GetPause().GetReason(), "no reason given") + " (" + cmp.Or(p.GetPause().GetBy(), "unknown user") + ")"
}

// findHost returns a host's state, or nil.
func findHost(p *witnessv1.Pair, name string) *witnessv1.HostState {
	for _, h := range p.GetHosts() {
		if h.GetHost() == name {
			return h
		}
	}
	return FindReplica(p, name).GetHost()
}

func findMember(p *witnessv1.Pair, name string) *witnessv1.Member {
	for _, m := range p.GetMembers() {
		if m.GetHost() == name {
			return m
		}
	}
	return FindReplica(p, name).GetReplica().GetMember()
}

// bothOrAll returns the word for every host of a pair.
func bothOrAll(p *witnessv1.Pair) string {
	if len(p.GetReplicas()) > 0 {
		return "all"
	}
	return "both"
}

// firstHostError returns the first error that a host reports, or "".
func firstHostError(p *witnessv1.Pair) string {
	for _, h := range p.GetHosts() {
		if c := h.GetReport().GetComplaint(); c != "" {
			return h.GetHost() + ": " + c
		}
	}
	return ""
}

func firstOverdueHost(p *witnessv1.Pair) string {
	for _, h := range AllHosts(p) {
		if !h.GetFresh() {
			return overdueText(h, h.GetHost())
		}
	}
	return ""
}

// blockedSuffix returns a clause that explains what blocks a failover or replaces it, or "".
func blockedSuffix(p *witnessv1.Pair) string {
	if p.GetSiteFailoverReady() && !findHost(p, p.GetMirror()).GetFresh() {
		return "; " + p.GetSiteStandby() + " takes over if the site lease expires"
	}
	if p.GetFailoverReady() || p.GetFailoverBlocked() == nil || checkFailed(p) {
		return ""
	}
	return "; no failover: " + Blocked(p)
}

const reasonNotAutomatic = "MODE_NOT_AUTOMATIC"

// Blocked describes what prevents a failover.
func Blocked(p *witnessv1.Pair) string {
	b := p.GetFailoverBlocked()
	if b.GetReason() == reasonNotAutomatic && p.GetMode() == witnessv1.Mode_MODE_MANUAL {
		return "the pair is paused" // older nodes word this differently
	}
	return blockedText(b)
}

func blockedText(b *witnessv1.Precondition) string {
	return cmp.Or(b.GetDetail(), b.GetReason(), "the witness gives no reason")
}

// Serves reports whether the recorded primary accepts writes and commits them.
func Serves(p *witnessv1.Pair) bool {
	h := findHost(p, p.GetPrimary())
	return h.GetFresh() && h.GetReport().GetServing() && h.GetReport().GetEpoch() == p.GetEpoch() && !CommitsWait(p)
}

// checkFailed reports whether only a readiness check has failed. A failover would still be attempted.
func checkFailed(p *witnessv1.Pair) bool {
	return p.GetFailoverBlocked().GetReason() == "READINESS_CHECK_FAILED"
}

// exposureCause explains why a pair has no synchronous standby.
func exposureCause(p *witnessv1.Pair) string {
	if p.GetAsOf().GetStale() {
		return ""
	}
	m := findHost(p, p.GetMirror())
	e := m.GetReport().GetEngine()
	switch {
	case m.GetFresh() && e.GetStep() != "":
		// The recovery step is more informative than the error, which remains until the step succeeds.
		text := p.GetMirror() + ": " + e.GetStep()
		if before := m.GetReport().GetComplaint(); before != "" {
			text += "; last error: " + before
		}
		return text
	case firstHostError(p) != "":
		return firstHostError(p)
	case !m.GetFresh():
		return overdueText(m, p.GetMirror())
	case !e.GetFollowing():
		return p.GetMirror() + " is not replicating"
	}
	lag := Lag(p)
	if lag[0] >= '0' && lag[0] <= '9' { // a size rather than a state
		return p.GetMirror() + " is replicating, and lags by " + lag
	}
	return p.GetMirror() + " is replicating: " + lag
}

// Lag formats the replication lag that the primary reports, for a table column.
func Lag(p *witnessv1.Pair) string {
	h := findHost(p, p.GetPrimary())
	e := h.GetReport().GetEngine()
	switch {
	case p.GetAsOf().GetStale() || !h.GetFresh() || e == nil:
		return "?"
	case !e.GetMirrorAttached():
		return "detached"
	case e.GetCommits() == commitsHeld && !CommitsWait(p):
		return "synced"
	case e.GetPosition() <= e.GetMirrorFlushed():
		return "caught up"
	default:
		return formatSize(p, e.GetPosition()-e.GetMirrorFlushed())
	}
}

const commitsHeld = "held"

// Style returns the style of a state.
func (s State) Style() table.Style {
	switch s.Level {
	case Fine:
		return table.Good
	case Attention:
		return table.Warn
	default:
		return table.Bad
	}
}

// Loss describes what a forced failover may lose.
func Loss(p *witnessv1.Pair) string {
	h := findHost(p, p.GetPrimary())
	if c := findCopy(p, p.GetMirror()); p.GetRight() == witnessv1.Right_RIGHT_LEASED && (c == nil || c.GetComplete()) {
		return p.GetMirror() + " has every acknowledged commit: replication is synchronous"
	}
	text := fmt.Sprintf("commits of %s that %s lacks may be lost: ", p.GetPrimary(), p.GetMirror())
	for _, name := range []string{p.GetPrimary(), p.GetMirror()} { // the lag needs both positions
		if h := findHost(p, name); !h.GetHeard() {
			return text + "the amount is unknown, because " + overdueText(h, name)
		}
	}
	if lacks := findCopy(p, p.GetMirror()).GetUnreplicated(); lacks > 0 {
		return text + fmt.Sprintf("%s when %s last reported %s ago, plus any later commits",
			formatSize(p, lacks), p.GetPrimary(), Duration(h.GetAge().AsDuration()))
	}
	return text + fmt.Sprintf("the amount is unknown; %s last reported %s ago", p.GetPrimary(),
		Duration(h.GetAge().AsDuration()))
}
