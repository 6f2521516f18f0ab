package lease

import "time"

// The timing of rule R30. It is the same in every profile, because it follows from the clients' query timeouts.
const (
	// WithholdDelay is how long a primary answers clients after its last contact. It leaves a quarter of a 1 s query
	// timeout for the statement itself and for a late agent.
	WithholdDelay = 750 * time.Millisecond
	// contactInterval is how often the mirror is asked, and the witness while the mirror is late. It equals the default
	// heartbeat, which therefore needs no extra message.
	contactInterval = 500 * time.Millisecond
	// mirrorReplyTimeout and witnessReplyTimeout are the least time that each gets to answer. They count from the
	// request, so that an agent which was stalled does not mistake its own silence for theirs.
	mirrorReplyTimeout  = 75 * time.Millisecond
	witnessReplyTimeout = 125 * time.Millisecond
	// recheckDelay lets a stalled agent read the responses that are already queued. It is part of WithholdDelay.
	recheckDelay = 25 * time.Millisecond
	// maxRechecks is how often an agent that keeps waking up late waits for those responses.
	maxRechecks = 4
)

// Answers is what happens to the data that a primary sends to its clients.
type Answers int

// The treatments of answers.
const (
	AnswersDelivered Answers = iota // including any that were withheld
	AnswersWithheld
	AnswersDiscarded // the connections with withheld answers are reset; later answers are delivered
)

// Withholder decides when a primary withholds its answers to all clients (rule R30).
//
// A database reports success for a commit whose wait for the mirror is canceled, as by a driver's query timeout. A
// primary that needs a lease and reaches neither mirror nor witness is about to be replaced, which would lose that
// commit. So its answers are withheld, and delivered only once the mirror has the commits or the pair is exposed.
//
// It covers the commits that [SessionWithholder] cannot see in time. Those are safe only if their mark reaches the
// mirror or the witness, and such a primary reaches neither.
//
// It only reads [State], and no lease depends on it.
type Withholder struct {
	mirrorHeard, heard Instant // the last contact with the mirror, and with mirror or witness
	// The first requests after mirrorHeard and heard; any earlier value means none.
	mirrorAsked, witnessAsked Instant
	recheckAt                 Instant // when overdue contact counts as lost; 0: it is not overdue
	rechecks                  int     // how often recheckAt was set since the contact became overdue

	latest      positionSample
	confirmedAt Instant // the mirror has everything that the primary had written by then

	withholding bool
	run         string  // the database run whose answers are withheld; empty: not observed yet
	contactFrom Instant // while withholding: the start of uninterrupted contact
}

// positionSample is the part of an Observation that shows the mirror's progress.
type positionSample struct {
	began             Instant
	run               string
	position, flushed uint64
}

// LastRequests holds when the agent last sent a heartbeat to each side.
type LastRequests struct{ Partner, Witness Instant }

// WithholdDecision is the result of [Withholder.Decide].
type WithholdDecision struct {
	Answers Answers
	// AskPartner and AskWitness are when an extra heartbeat is due, possibly in the past. Recheck is when the passage
	// of time can change Answers. Each may be Never.
	AskPartner, AskWitness, Recheck Instant
}

// NewWithholder returns the state of an agent that has just started. withholding is set if the previous start left
// answers withheld.
func NewWithholder(withholding bool, now Instant) Withholder {
	if withholding {
		return Withholder{withholding: true}
	}
	return Withholder{mirrorHeard: now, heard: now.Add(contactInterval)} // time to connect
}

// Record notes the contact that an event proves. A request from the partner proves none, because it also arrives over
// a link that works in one direction only.
func (w *Withholder) Record(s *State, ev Event, now Instant) {
	switch e := ev.(type) {
	case WitnessResponse, WitnessLease:
		w.recordContact(now)
	case PartnerResponse:
		if e.Host == s.File.Mirror && e.Message.Epoch == s.File.Epoch && e.Message.Lease > 0 {
			w.mirrorHeard = now
			w.recordContact(now)
		}
	case EngineObserved:
		w.recordPositions(&e.Engine)
	}
}

func (w *Withholder) recordContact(at Instant) {
	if at.Sub(w.heard) >= WithholdDelay {
		w.contactFrom = at
	}
	w.heard = max(w.heard, at)
}

// recordPositions notes what the mirror has confirmed. A mirror that keeps up with new writes is in contact, even if
// its agent is down.
func (w *Withholder) recordPositions(e *Observation) {
	if e.Role != RolePrimary || e.Refused != "" || e.Began <= w.latest.began {
		return
	}
	former := w.latest
	w.latest = positionSample{began: e.Began, run: e.Run, position: e.Position, flushed: e.MirrorFlushed}
	if !e.MirrorAttached {
		return
	}
	if e.Run == former.run && e.MirrorFlushed >= former.position {
		w.confirmedAt = former.began
		if e.MirrorFlushed > former.flushed {
			w.mirrorHeard = max(w.mirrorHeard, former.began)
			w.recordContact(former.began)
		}
	}
	if e.MirrorFlushed >= e.Position {
		w.confirmedAt = e.Began
	}
}

// Decide must be called after every [Step], after every heartbeat sent, and at the instants that it returns.
func (w *Withholder) Decide(s *State, last LastRequests, now Instant) WithholdDecision {
	d := WithholdDecision{AskPartner: Never, AskWitness: Never, Recheck: Never}
	_, sole, allowed := s.rightUntil(now)
	running := !s.engineObserved || s.runsAsPrimary()
	if w.withholding {
		d.Answers = w.reviewWithheld(s, allowed && running, sole, now)
		w.withholding = d.Answers == AnswersWithheld
	}
	if !allowed || !running || sole {
		// Silence counts from when the host can be replaced.
		w.mirrorHeard = now
		w.heard = now
		w.recheckAt = 0
		return d
	}
	if w.mirrorAsked <= w.mirrorHeard {
		w.mirrorAsked = last.Partner
	}
	if w.witnessAsked <= w.heard {
		w.witnessAsked = last.Witness
	}
	d.AskPartner = last.Partner.Add(contactInterval)
	// The witness gets one request at a time, so that a slow witness is not slowed further.
	if w.mirrorAsked > w.mirrorHeard && w.witnessAsked <= w.heard {
		late := max(w.mirrorHeard.Add(contactInterval), w.mirrorAsked).Add(mirrorReplyTimeout)
		d.AskWitness = max(late, last.Witness.Add(contactInterval))
	}
	if d.Answers != AnswersDelivered {
		return d
	}
	d.Recheck = w.updateDeadline(now)
	if now >= d.Recheck {
		w.withholding = true
		w.run = s.engine.Run
		w.contactFrom = now
		w.recheckAt = 0
		d.Answers = AnswersWithheld
		d.Recheck = Never
	}
	return d
}

// updateDeadline returns the next step toward withholding, which begins if the result is not in the future.
//
// An agent that wakes up late is short of CPU time. Its requests may not have left yet, or their responses may be
// unread, so it waits once more for as long as it was late.
func (w *Withholder) updateDeadline(now Instant) Instant {
	due := Never
	if w.witnessAsked > w.heard {
		due = max(w.heard.Add(WithholdDelay-recheckDelay), w.witnessAsked.Add(witnessReplyTimeout))
	}
	late := now.Sub(max(due, w.recheckAt))
	switch {
	case now < due:
		w.recheckAt = 0
		return due
	case w.recheckAt == 0:
		w.rechecks = 0
	case late <= recheckDelay || w.rechecks == maxRechecks:
		return w.recheckAt
	}
	w.rechecks++
	w.recheckAt = now.Add(min(max(late, recheckDelay), witnessReplyTimeout))
	return w.recheckAt
}

// reviewWithheld decides about answers that are withheld. Contact alone delivers none: the link may fail again before
// the commits have crossed it.
func (w *Withholder) reviewWithheld(s *State, serving, sole bool, now Instant) Answers {
	if w.run == "" {
		w.run = s.engine.Run
	}
	switch t := s.File.Timing; {
	case !serving || w.run != s.engine.Run:
		return AnswersDiscarded
	case sole:
		return AnswersDelivered
	case now.Sub(w.heard) >= WithholdDelay:
		return AnswersWithheld
	case w.confirmedAt >= w.contactFrom: // However late the health check was, contact has lasted since it began.
		return AnswersDelivered
	case now.Sub(w.contactFrom) >= t.MirrorTimeout+t.Lease:
		// The lease is renewed, but no proof comes, as when the agent cannot log in. Readers must not wait forever.
		return AnswersDiscarded
	}
	return AnswersWithheld
}
