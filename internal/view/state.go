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

// Level is how much a state wants a person.
type Level int

// The levels, worst first.
const (
	Split     Level = iota // both hosts say that they serve
	Outage                 // nobody is known to serve
	Problem                // no automatic failover if something breaks now, or one that would do harm
	Attention              // somebody's doing, or on its way
	Fine
)

// State is the one word for a pair, and why it is not "armed".
type State struct {
	Word  string
	Level Level
	Note  string
}

// StateOf finds the word for a pair: the worst that is known of it. Of a stale answer only the record is
// known, and the word speaks of the record.
func StateOf(p *witnessv1.Pair) State {
	s := stateOf(p)
	// A copy of a host is named in every state, and first, because lists cut long notes.
	for _, h := range p.GetHosts() {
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
		if s, watched := watching(p); watched {
			return s
		}
		silent := unheard(p)
		if silent != "" && recent(p.GetChanged(), p.GetAsOf()) { // agents learn of a pair with their next heartbeat
			silent = "just created; waiting for both agents"
		}
		return State{"forming", Attention,
			cmp.Or(complaint(p), silent, p.GetFailoverBlocked().GetDetail(), "waits for both agents")}
	case witnessv1.Stage_STAGE_RESTORED:
		return State{"restored", Problem, cmp.Or(unheard(p), "waits for the epoch files of both agents")}
	case witnessv1.Stage_STAGE_REMOVED:
		return State{"removed", Attention, p.GetLast().GetDetail()}
	default:
	}
	if p.GetAsOf().GetStale() {
		s := recorded(p)
		s.Level = min(s.Level, Attention) // the record alone does not show that all is well
		return s
	}
	if s, bad := serving(p); bad {
		return s
	}
	return recorded(p)
}

// watching: its agents only look at what somebody else decides about.
func watching(p *witnessv1.Pair) (State, bool) {
	for _, h := range p.GetHosts() {
		if !h.GetReport().GetEngine().GetWatched() {
			return State{}, false
		}
	}
	if len(p.GetHosts()) == 0 {
		return State{}, false
	}
	if text := cmp.Or(unheard(p), complaint(p), warning(p)); text != "" {
		return State{"watched", Attention, text}, true
	}
	return State{"watched", Fine, ""}, true
}

// serving looks at what the hosts report: does exactly the recorded primary serve?
func serving(p *witnessv1.Pair) (State, bool) {
	primary, mirror := host(p, p.GetPrimary()), host(p, p.GetMirror())
	switch {
	case primary.GetReport().GetServing() && servesUnasked(p, mirror):
		return State{"TWO PRIMARIES", Split, mirror.GetHost() + " reports that it serves as well"}, true
	case p.GetProcedure() != nil:
		return State{}, false
	case !primary.GetFresh():
		return State{"primary silent", Outage, silence(primary, p.GetPrimary()) + because(p)}, true
	case !primary.GetReport().GetServing() && p.GetEpoch() == 1 && recent(p.GetEpochChanged(), p.GetAsOf()) &&
		primary.GetReport().GetComplaint() == "":
		return State{"forming", Attention, p.GetPrimary() + " begins to serve"}, true
	case !primary.GetReport().GetServing():
		return State{"no primary serving", Outage,
			cmp.Or(primary.GetReport().GetComplaint(), primary.GetReport().GetEngine().GetStep(),
				p.GetPrimary()+" is heard and lets no client write")}, true
	default:
		return State{}, false
	}
}

// servesUnasked: the mirror has said so since the present epoch began, so it is no report that was
// overtaken by the change of primary.
func servesUnasked(p *witnessv1.Pair, mirror *witnessv1.HostState) bool {
	if !mirror.GetFresh() || !mirror.GetReport().GetServing() || p.GetEpochChanged() == nil {
		return false
	}
	epochAge := p.GetAsOf().GetAt().AsTime().Sub(p.GetEpochChanged().AsTime())
	return mirror.GetAge().AsDuration() < epochAge-time.Second
}

// recorded is the word for what the record says, with what keeps an armed pair from failing over.
func recorded(p *witnessv1.Pair) State {
	stale := p.GetAsOf().GetStale()
	switch {
	case p.GetProcedure() != nil:
		return State{underWay(p.GetProcedure().GetKind()), Attention, stepText(p.GetProcedure())}
	case p.GetMode() == witnessv1.Mode_MODE_OBSERVE:
		return State{"observing", Attention, pausedBy(p)}
	case p.GetMode() == witnessv1.Mode_MODE_MANUAL:
		return State{"paused", Attention, pausedBy(p)}
	case p.GetRight() != witnessv1.Right_RIGHT_LEASED:
		return State{"exposed", Problem, cmp.Or(plannedExposure(p), mirrorTrouble(p))}
	case !stale && !p.GetFailoverReady():
		return State{"not ready", Problem, Blocked(p)}
	case !stale && Critical(p) != "":
		return State{"at risk", Problem, Critical(p)}
	case complaint(p) != "":
		return State{"armed", Attention, complaint(p)}
	case !stale && !Protected(p):
		return State{"armed", Attention, Unprotected(p)}
	case !stale && warning(p) != "":
		return State{"armed", Attention, warning(p)}
	case drained(p) != "":
		return State{"armed", Attention, drained(p)}
	case together(p) != "":
		return State{"armed", Attention, together(p)}
	default:
		return State{"armed", Fine, ""}
	}
}

func underWay(k witnessv1.ProcedureKind) string {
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
	default:
		return "changing"
	}
}

func stepText(q *witnessv1.Procedure) string {
	return deed(q) + ": step " + Step(q.GetStep())
}

func pausedBy(p *witnessv1.Pair) string {
	return cmp.Or(p.GetPause().GetReason(), "no reason given") + " (" + cmp.Or(p.GetPause().GetBy(), "nobody") + ")"
}

// host is what is known of one host; of an unknown one, nothing.
func host(p *witnessv1.Pair, name string) *witnessv1.HostState {
	for _, h := range p.GetHosts() {
		if h.GetHost() == name {
			return h
		}
	}
	return nil
}

func member(p *witnessv1.Pair, name string) *witnessv1.Member {
	for _, m := range p.GetMembers() {
		if m.GetHost() == name {
			return m
		}
	}
	return nil
}

// complaint is what a host says that keeps it from its part.
func complaint(p *witnessv1.Pair) string {
	for _, h := range p.GetHosts() {
		if c := h.GetReport().GetComplaint(); c != "" {
			return h.GetHost() + ": " + c
		}
	}
	return ""
}

func unheard(p *witnessv1.Pair) string {
	for _, h := range p.GetHosts() {
		if !h.GetFresh() {
			return silence(h, h.GetHost())
		}
	}
	return ""
}

// because is what holds a failover up.
func because(p *witnessv1.Pair) string {
	if p.GetFailoverReady() || p.GetFailoverBlocked() == nil || checkFailed(p) {
		return ""
	}
	return "; no failover: " + Blocked(p)
}

const reasonNotAutomatic = "MODE_NOT_AUTOMATIC"

// Blocked says what keeps a pair from failing over.
func Blocked(p *witnessv1.Pair) string {
	b := p.GetFailoverBlocked()
	if b.GetReason() == reasonNotAutomatic && p.GetMode() == witnessv1.Mode_MODE_MANUAL {
		return "the pair is paused" // a node of an earlier release has other words
	}
	return cmp.Or(b.GetDetail(), b.GetReason(), "the witness gives no reason")
}

// Serves says whether the recorded primary lets clients write.
func Serves(p *witnessv1.Pair) bool {
	h := host(p, p.GetPrimary())
	return h.GetFresh() && h.GetReport().GetServing() && h.GetReport().GetEpoch() == p.GetEpoch()
}

// checkFailed says that a pair is not ready only because of a readiness check: a failover would still be attempted.
func checkFailed(p *witnessv1.Pair) bool {
	return p.GetFailoverBlocked().GetReason() == "READINESS_CHECK_FAILED"
}

// mirrorTrouble says why a primary is exposed.
func mirrorTrouble(p *witnessv1.Pair) string {
	if p.GetAsOf().GetStale() {
		return ""
	}
	m := host(p, p.GetMirror())
	e := m.GetReport().GetEngine()
	switch {
	case m.GetFresh() && e.GetStep() != "":
		// What is being done about a complaint says more than the complaint, which stays until it has helped.
		text := p.GetMirror() + ": " + e.GetStep()
		if before := m.GetReport().GetComplaint(); before != "" {
			text += "; before: " + before
		}
		return text
	case complaint(p) != "":
		return complaint(p)
	case !m.GetFresh():
		return silence(m, p.GetMirror())
	case !e.GetFollowing():
		return p.GetMirror() + " receives no changes"
	}
	lag := Lag(p)
	if lag[0] >= '0' && lag[0] <= '9' { // a distance, and no word
		return p.GetMirror() + " follows, and is behind by " + lag
	}
	return p.GetMirror() + " follows: " + lag
}

// Lag says how far the mirror is behind, by the primary's own word.
func Lag(p *witnessv1.Pair) string {
	h := host(p, p.GetPrimary())
	e := h.GetReport().GetEngine()
	switch {
	case p.GetAsOf().GetStale() || !h.GetFresh() || e == nil:
		return "?"
	case !e.GetMirrorAttached():
		return "detached"
	case e.GetCommits() == commitsHeld:
		return "synced"
	case e.GetPosition() <= e.GetMirrorFlushed():
		return "caught up"
	default:
		return size(e.GetPosition()-e.GetMirrorFlushed(), member(p, p.GetPrimary()).GetEngine())
	}
}

const commitsHeld = "held"

// Style is how a state looks.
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

// Loss says what a forced failover may lose, as far as that is known.
func Loss(p *witnessv1.Pair) string {
	h := host(p, p.GetPrimary())
	if p.GetRight() == witnessv1.Right_RIGHT_LEASED {
		return p.GetMirror() + " has every acknowledged commit: the right is leased"
	}
	text := fmt.Sprintf("commits of %s that %s lacks may be lost: ", p.GetPrimary(), p.GetMirror())
	for _, name := range []string{p.GetPrimary(), p.GetMirror()} { // the distance takes both ends
		if h := host(p, name); !h.GetHeard() {
			return text + "how many is not known, " + silence(h, name)
		}
	}
	e, m := h.GetReport().GetEngine(), host(p, p.GetMirror()).GetReport().GetEngine()
	behind := max(e.GetPosition(), m.GetPosition()) - m.GetPosition()
	return text + fmt.Sprintf("%s when %s was last heard %s ago, and whatever it committed since",
		size(behind, member(p, p.GetPrimary()).GetEngine()), p.GetPrimary(), Duration(h.GetAge().AsDuration()))
}
