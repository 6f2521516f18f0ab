package view

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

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

// StateOf puts the witness's condition of a pair into words. For a stale response it describes only the record.
func StateOf(p *witnessv1.Pair) State {
	s := stateOf(p)
	// A copy of a host is named in every state, and first, because lists cut long notes.
	for _, h := range AllHosts(p) {
		if note := duplicateNote(h); note != "" && !describesDuplicate(s.Note, h) {
			s.Level = min(s.Level, Attention)
			s.Note = strings.TrimSuffix(h.GetHost()+": "+note+"; "+s.Note, "; ")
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
		return State{"restored", Problem, cmp.Or(firstOverdueHost(p), p.GetFailoverBlocked().GetDetail(),
			"waiting for the epoch files of "+bothOrAll(p)+" agents")}
	case witnessv1.Stage_STAGE_REMOVED:
		return State{"removed", Attention, replaceProtocolTerms(p.GetLast().GetDetail())}
	default:
	}
	if p.GetAsOf().GetStale() {
		s := servingState(p)
		s.Level = min(s.Level, Attention) // the record alone does not show that all is well
		return s
	}
	if s, bad := outageState(p); bad {
		return s
	}
	return servingState(p)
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
	trouble := cmp.Or(firstOverdueHost(p), firstHostError(p), worstWarning(p))
	if text := joinClauses(warningNote(findLoss(p)), trouble); text != "" {
		return State{"watched", Attention, text}, true
	}
	return State{"watched", Fine, ""}, true
}

// outageState words the condition's service, and returns false if there is nothing wrong with it. A procedure that has
// stopped the primary gives the outage its name.
func outageState(p *witnessv1.Pair) (State, bool) {
	c := p.GetCondition()
	primary := findHost(p, p.GetPrimary())
	if c.GetService() == serviceSplit {
		return State{"TWO PRIMARIES", Split, c.GetSecondWriter() + " also reports that it accepts writes"}, true
	}
	if s, older := olderState(p); older {
		return s, true
	}
	switch a := runningProcedure(p); {
	case c.GetService() == serviceCommitsWait:
		return waitingState(p), true
	case c.GetService() == serviceServing, c.GetService() == serviceUnknown && primary.GetFresh():
		return State{}, false
	case a.GetStopsPrimary():
		s := activityState(p, a)
		s.Level = Outage
		if c.GetService() != serviceDown {
			s.Note += "; " + overdueText(primary, p.GetPrimary())
		}
		return s, true
	case c.GetService() != serviceDown:
		return State{"primary unreachable", Outage, overdueText(primary, p.GetPrimary()) + blockedSuffix(p)}, true
	case p.GetEpoch() == 1 && isRecent(p.GetEpochChanged(), p.GetAsOf()) && primary.GetReport().GetComplaint() == "":
		return State{"forming", Attention, p.GetPrimary() + " is starting to accept writes"}, true
	}
	return State{"no primary serving", Outage,
		cmp.Or(Complaint(primary), primary.GetReport().GetEngine().GetStep(),
			p.GetPrimary()+" is reporting, but accepts no writes")}, true
}

// servingState words protection and activity. A procedure on the members names the state, but the level and the note
// still show a lack of protection. Work in the background names the state only if the pair is armed.
func servingState(p *witnessv1.Pair) State {
	s, unprotected := protectionState(p)
	a := runningProcedure(p)
	if a == nil || (unprotected && a.GetBackground()) {
		return s
	}
	busy := activityState(p, a)
	switch mirror := findHost(p, p.GetMirror()); {
	case a.GetBackground():
		trouble := cmp.Or(firstHostError(p), layoutNote(p), worstWarning(p))
		busy.Note = joinClauses(busy.Note, warningNote(findLoss(p)), trouble)
	case !mirror.GetFresh() && !p.GetAsOf().GetStale():
		busy.Level, busy.Note = s.Level, busy.Note+"; "+overdueText(mirror, p.GetMirror())
	case p.GetCondition().GetProtection() == protectionExposed:
		busy.Level = s.Level
		busy.Note = busy.Note + "; exposed"
	case p.GetCondition().GetProtection() == protectionPaused:
		busy.Note += "; " + s.Word
	}
	return busy
}

// protectionState words the condition's protection, and returns false for a pair that is shown as armed.
func protectionState(p *witnessv1.Pair) (State, bool) {
	switch c := p.GetCondition(); {
	case c.GetProtection() == protectionPaused && p.GetMode() == witnessv1.Mode_MODE_OBSERVE:
		return State{"observing", Attention, joinClauses(pausedBy(p), warningNote(findSavedData(p)))}, true
	case c.GetProtection() == protectionPaused:
		return State{"paused", Attention, joinClauses(pausedBy(p), warningNote(findSavedData(p)))}, true
	case c.GetProtection() == protectionExposed:
		return State{"exposed", Problem, joinClauses(cmp.Or(plannedExposure(p), exposureCause(p)), spareCountdown(p))}, true
	case c.GetProtection() == protectionNotReady:
		return State{"not ready", Problem, c.GetDetail()}, true
	case c.GetProtection() == protectionAtRisk, c.GetProtection() == protectionUnknown && Critical(p) != "":
		return State{"at risk", Problem, cmp.Or(Critical(p), c.GetDetail())}, true
	}
	if note := joinClauses(warningNote(findLoss(p)), armedNote(p)); note != "" {
		return State{"armed", Attention, note}, false
	}
	return State{"armed", Fine, ""}, false
}

// armedNote returns what needs attention first in an armed pair, or "".
func armedNote(p *witnessv1.Pair) string {
	if p.GetAsOf().GetStale() {
		return cmp.Or(layoutNote(p), drainNote(p), sharedPlaceNote(p))
	}
	replica := replicaTrouble(p)
	warning := worstWarning(p)
	if warning != "" {
		warning = joinClauses(replica, warning)
	}
	return cmp.Or(firstHostError(p), Unprotected(p), layoutNote(p), warning, drainNote(p), replica, sharedPlaceNote(p))
}

// procedureState returns the state word of a kind, or "" if it has none.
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
		return ""
	}
}

func stepText(p *witnessv1.Pair) string {
	q := p.GetProcedure()
	if q.GetStep() == witnessv1.ProcedureStep_PROCEDURE_STEP_CONFIRM {
		return procedureTitle(q) + " on hold, clients cannot write"
	}
	return procedureTitle(q) + ": step " +
		StepName(&witnessv1.ProcedureState{Procedure: q, Step: runningProcedure(p).GetStep()})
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

const startingText = "its agent is starting"

// isStarting reports whether a host's agent has yet to find out what its database is doing.
func isStarting(h *witnessv1.HostState) bool {
	return h.GetReport().GetStarting() && !h.GetReport().GetServing()
}

// Complaint returns a host's error in its agent's words, or "". A starting agent complains that the database has not
// answered yet, which is no error.
func Complaint(h *witnessv1.HostState) string {
	if isStarting(h) && !h.GetReport().GetEngine().GetRunning() {
		return ""
	}
	return h.GetReport().GetComplaint()
}

// firstHostError returns the first error that a host reports, or "".
func firstHostError(p *witnessv1.Pair) string {
	for _, h := range p.GetHosts() {
		if c := Complaint(h); c != "" {
			return h.GetHost() + ": " + c
		}
	}
	return ""
}

func firstOverdueHost(p *witnessv1.Pair) string {
	for _, h := range AllHosts(p) {
		if !h.GetFresh() && !h.GetEpochFileWaived() {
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
	if failsOver(p) || p.GetFailoverBlocked() == nil || checkFailed(p) {
		return ""
	}
	return "; no failover: " + Blocked(p)
}

const reasonNotAutomatic = "MODE_NOT_AUTOMATIC"

// Blocked describes what prevents a failover.
func Blocked(p *witnessv1.Pair) string { return blockedText(p.GetFailoverBlocked()) }

func blockedText(b *witnessv1.Precondition) string {
	return cmp.Or(b.GetDetail(), b.GetReason(), "the witness gives no reason")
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
		if before := Complaint(m); before != "" {
			text += "; last error: " + before
		}
		return text
	case firstHostError(p) != "":
		return firstHostError(p)
	case !m.GetFresh():
		return overdueText(m, p.GetMirror())
	case isStarting(m):
		return p.GetMirror() + ": " + startingText
	case !e.GetFollowing():
		return p.GetMirror() + " is not replicating"
	case describeKnownLoss(p) != "":
		return describeKnownLoss(p)
	case describeDetachment(p) != "":
		return describeDetachment(p)
	}
	lag, isSize := describeLag(p)
	if isSize {
		return p.GetMirror() + " is replicating, and lags by " + lag
	}
	return p.GetMirror() + " is replicating: " + lag
}

// Lag formats the replication lag that the primary reports, for a table column.
func Lag(p *witnessv1.Pair) string {
	text, _ := describeLag(p)
	return text
}

func describeLag(p *witnessv1.Pair) (text string, isSize bool) {
	h := findHost(p, p.GetPrimary())
	e := h.GetReport().GetEngine()
	switch {
	case p.GetAsOf().GetStale() || !h.GetFresh() || e == nil || isStarting(h):
		return "?", false
	case !e.GetMirrorAttached():
		return "detached", false
	case e.GetCommits() == commitsHeld && !CommitsWait(p):
		return "synced", false
	case e.GetPosition() <= e.GetMirrorFlushed():
		return "caught up", false
	default:
		return formatSize(p, e.GetPosition()-e.GetMirrorFlushed()), true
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
