package link

import (
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// What makes one agent call a node mostly makes all of them do it: power is back, a node is lost, answers are late. A
// handshake costs as much as many heartbeats, so an agent of a crowd that has a session takes its time with the next
// one. All of this is called with Witness.mu held.

// unhurried is a time within which all agents of a witness do something that costs it a handshake each: as much longer
// as their heartbeats are slower.
func (w *Witness) unhurried(t time.Duration) time.Duration { return t + t*time.Duration(w.slower)/100 }

// begun takes note that there is a session again. One of a crowd leaves the queues in which it stands at other nodes.
func (w *Witness) begun(first *session, m *witnessv1.Welcome) {
	w.slower, w.missed, w.content = max(w.slower, slower(m)), 0, time.Time{}
	if w.slower == 0 || m.GetLeader() == "" { // that node may be cut off
		return
	}
	w.takeTime()
	for _, s := range w.sessions {
		if s != first {
			s.rest()
		}
	}
}

// takeTime makes do with the sessions that are up for a while. The first part of it is left to those who have none.
func (w *Witness) takeTime() {
	if now().Before(w.content) {
		return
	}
	while := w.unhurried(leadTime) - leadTime
	while -= w.share(while * 3 / 4)
	w.content = now().Add(while)
	w.calls.Reset(while)
}

// enough says whether that while lasts.
func (w *Witness) enough() bool { return now().Before(w.content) && w.connected() }

// lateTime is after how long an answer shows that the witness has too much to do, or is far away.
const lateTime = 300 * time.Millisecond

// givesWay says whether the call for a reserve waits longer because answers are late: a node cannot tell it from the
// call of a host without a session. The wait has an end, for a distant witness is always late.
func (w *Witness) givesWay() bool {
	return w.slower > 0 && w.late && w.connected() && now().Before(w.content.Add(w.unhurried(leadTime)))
}

// heard takes note of what an answer says of the witness's load.
func (w *Witness) heard(slower int) {
	if w.slower = slower; slower == 0 && w.enough() { // there are fewer hosts than its Welcome made believe
		w.content = time.Time{}
		w.callMore()
	}
}

// share is this agent's part of a time over which all are spread.
func (w *Witness) share(t time.Duration) time.Duration { return time.Duration(w.lot * float64(t)) }

// endure is called for each further heartbeat that has no answer, and calls another node when that has gone on for too
// long. A host that has its partners loses nothing meanwhile, and lets the others go first.
func (w *Witness) endure() {
	if w.missed == unanswered {
		w.silent = now()
	}
	bears := w.share(w.unhurried(silentTime))
	if w.calm {
		bears = w.unhurried(silentTime) + w.share(w.unhurried(wakeTime))
	}
	if now().Sub(w.silent) >= bears {
		w.silent = now()
		w.callOne()
	}
}

// calm says that the host has pairs, and that all of them are calm.
func (h *Heartbeat) calm() (paired bool) {
	for i := range h.Pairs {
		r := &h.Pairs[i]
		if r.Epoch > 0 && !r.Calm {
			return false
		}
		paired = paired || r.Epoch > 0
	}
	return paired
}

// needsLease says that a primary on the host stops unless the witness answers.
func (h *Heartbeat) needsLease() bool {
	for i := range h.Pairs {
		if r := &h.Pairs[i]; r.AskLease && !r.Calm {
			return true
		}
	}
	return false
}
