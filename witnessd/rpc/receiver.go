package rpc

import (
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// receiver takes a session's heartbeats and sends them by the present route to the leader.
type receiver struct {
	*Server
	stream  agentStream
	session *session

	by    route
	there leaderSession // by that route; nil: it has not begun
	said  saidLast
}

// listen has the next heartbeat received, and so on until the session ends.
//
// Each has a goroutine of its own, which allocates nothing while it waits. During a collection of garbage Go makes a
// goroutine scan 64 KB in advance when it first allocates, and gives back what is left of that only when it ends.
// Thousands of lasting ones would do the whole collection before they did their work, and leases would lapse.
func (r *receiver) listen() {
	m := new(witnessv1.SessionRequest)
	r.work.Go(func() {
		err := r.stream.RecvMsg(m)
		if err == nil {
			err = r.take(m.GetHeartbeat())
		}
		if err == nil {
			r.listen()
			return
		}
		r.leave()
		r.session.end(err)
	})
}

func (r *receiver) take(m *witnessv1.Heartbeat) error {
	if m == nil {
		return badRequest("", "after the hello a session takes heartbeats only")
	}
	if err := r.pace(m); err != nil {
		return err
	}
	hb, bad := r.said.take(m)
	if bad != nil {
		return bad
	}
	s := r.session
	if whole := m.GetPairs(); len(whole) > 0 {
		s.clientsWait.Store(slices.ContainsFunc(whole, clientsWait))
	}
	s.patient.Store(!hb.NeedsLease)
	if now := r.sessions.current(); now != r.by {
		r.leave()
		r.by, r.there = now, nil
		s.heard.Store(0) // what the former leader was told is not answered
	}
	if r.by == nil {
		return nil // nobody leads: not answered
	}
	if r.there == nil {
		r.there = r.by.enter(s)
	}
	now := r.uptime()
	s.heard.CompareAndSwap(0, int64(now))
	r.late.asked(now)
	r.there.heartbeat(heartbeat{m, r.said.whole}, hb)
	return nil
}

func (r *receiver) leave() {
	if r.there != nil {
		r.there.leave()
	}
}

// pace ends the session of a host that sends too many heartbeats, and holds one up that sends too much: what comes
// meanwhile waits with the agent, which keeps the newest only.
func (r *receiver) pace(m *witnessv1.Heartbeat) error {
	host, now := string(r.session.agent.Host), r.uptime()
	if !r.beats.take(host, now) {
		return &pair.Refusal{Reason: reasonTooOften, Do: "see the agent's log",
			Detail: fmt.Sprintf("host %s sends more than %.0f heartbeats a second", host, r.beats.perSecond)}
	}
	wait := r.beatBytes.wait(host, float64(proto.Size(m)), now)
	if wait == 0 {
		return nil
	}
	r.turned(turnedHeartbeats)
	ctx := r.stream.Context()
	if c := callerOf(ctx); r.refusals.take(c.key(), now) {
		r.log.WarnContext(ctx, "heartbeats have to wait: their host sends too much", "host", host, "from", c.from,
			"bytes_per_second", int(r.beatBytes.perSecond))
	}
	select {
	case <-time.After(wait):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
