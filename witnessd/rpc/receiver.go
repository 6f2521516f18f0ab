package rpc

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/internal/pulse"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// receiver reads a session's heartbeats and passes them to the leader over the current route.
type receiver struct {
	*Server
	stream  agentStream
	session *session

	route    route
	upstream leaderSession        // nil until the first heartbeat on this route
	lastFull *witnessv1.Heartbeat // the base of short heartbeats
}

// run receives heartbeats until the session ends.
func (r *receiver) run() {
	defer r.leaveRoute()
	for {
		m, err := r.stream.Recv()
		if err == nil {
			err = r.handleHeartbeat(m.GetHeartbeat())
		}
		if err != nil {
			r.session.closeWith(err)
			return
		}
	}
}

func (r *receiver) handleHeartbeat(m *witnessv1.Heartbeat) error {
	if m == nil {
		return badRequest("", "a session accepts only heartbeats after the hello")
	}
	if bad := r.expandShort(m); bad != nil {
		return bad
	}
	if err := r.enforceQuotas(m); err != nil {
		return err
	}
	hb, bad := toHeartbeat(m)
	if bad != nil {
		return bad
	}
	r.session.needsLease.Store(hb.NeedsLease)
	if now := r.sessions.currentRoute(); now != r.route {
		r.leaveRoute()
		r.route, r.upstream = now, nil
	}
	if r.route == nil {
		return nil // no leader: the heartbeat goes unanswered
	}
	if r.upstream == nil {
		r.upstream = r.route.openSession(r.session)
	}
	r.upstream.passHeartbeat(m, hb)
	return nil
}

// expandShort restores a short heartbeat, in which an agent of an earlier release sends only what has changed.
func (r *receiver) expandShort(m *witnessv1.Heartbeat) *pair.Refusal {
	pulses, reports := m.GetSame(), r.lastFull.GetPairs()
	if len(pulses) == 0 {
		r.lastFull = m
		return nil
	}
	if len(pulses) != len(reports) || len(m.GetPairs()) > 0 {
		return badRequest("", "a heartbeat repeats %d reports, there were %d", len(pulses), len(reports))
	}
	for i, p := range pulses {
		m.Pairs = append(m.Pairs, pulse.With(reports[i], p))
	}
	m.Same = nil
	return nil
}

func (r *receiver) leaveRoute() {
	if r.upstream != nil {
		r.upstream.closeSession()
	}
}

// enforceQuotas ends the session of a host that sends too many heartbeats, and delays a host that sends too many
// bytes. During the delay the agent keeps only its newest heartbeat.
func (r *receiver) enforceQuotas(m *witnessv1.Heartbeat) error {
	host, now := string(r.session.agent.Host), r.uptime()
	if !r.heartbeats.take(host, now) {
		return &pair.Refusal{Reason: reasonTooOften, Do: "see the agent's log",
			Detail: fmt.Sprintf("host %s sends more than %.0f heartbeats a second", host, r.heartbeats.perSecond)}
	}
	wait := r.heartbeatBytes.wait(host, proto.Size(m), now)
	if wait == 0 {
		return nil
	}
	r.turned(turnedHeartbeats)
	ctx := r.stream.Context()
	if c := callerOf(ctx); r.refusals.take(c.key(), now) {
		r.log.WarnContext(ctx, "delaying heartbeats: host exceeds its bandwidth limit", "host", host, "from", c.from,
			"bytes_per_second", int(r.heartbeatBytes.perSecond))
	}
	select {
	case <-time.After(wait):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
