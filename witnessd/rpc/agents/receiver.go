package agents

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/backend"
	"github.com/witnessd/witnessd/witnessd/rpc/convert"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// receiver reads a session's heartbeats and passes them to the leader over the current route.
type receiver struct {
	*Service
	stream  agentStream
	session *session

	route    route
	upstream leaderSession           // nil until the first heartbeat on this route
	previous []*witnessv1.PairReport // of the last heartbeat
}

// run receives heartbeats until the session ends.
func (r *receiver) run() {
	defer r.leaveRoute()
	for {
		m, err := r.stream.Recv()
		if err == nil {
			err = r.routeHeartbeat(m.GetHeartbeat())
		}
		if err != nil {
			r.session.closeWith(err)
			return
		}
	}
}

// routeHeartbeat validates a heartbeat and passes it to the leader's [leader.Session], directly or through a relay.
// The answer returns through the session's outbox; see runSender.
func (r *receiver) routeHeartbeat(m *witnessv1.Heartbeat) error {
	if m == nil {
		return apierr.BadRequest("", "a session accepts only heartbeats after the hello")
	}
	keepCommitWaits(m.GetPairs(), r.previous)
	r.previous = m.GetPairs()
	if err := r.enforceQuotas(m); err != nil {
		return err
	}
	hb, bad := convert.ToHeartbeat(m)
	if bad != nil {
		return bad
	}
	r.session.needsLease.Store(hb.NeedsLease)
	if now := r.sessions.currentRoute(); now != r.route {
		r.leaveRoute()
		r.route = now
		r.upstream = nil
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

// keepCommitWaits repeats a primary's last measurement while its mirror stays attached. Engines have one only just
// after a commit, so clients would see the field come and go.
func keepCommitWaits(reports, previous []*witnessv1.PairReport) {
	for i, r := range reports[:min(len(reports), len(previous))] {
		if e := r.GetEngine(); e.GetMirrorAttached() && e.GetCommitWait() == nil && r.GetPair() == previous[i].GetPair() {
			e.CommitWait = previous[i].GetEngine().GetCommitWait()
		}
	}
}

func (r *receiver) leaveRoute() {
	if r.upstream != nil {
		r.upstream.closeSession()
	}
}

// enforceQuotas ends the session of a host that sends too many heartbeats, and delays a host that sends too many
// bytes. During the delay the agent keeps only its newest heartbeat.
func (r *receiver) enforceQuotas(m *witnessv1.Heartbeat) error {
	host := string(r.session.agent.Host)
	now := r.Uptime()
	if !r.heartbeats.Allow(host, now) {
		return &pair.Refusal{Reason: apierr.ReasonTooManyHeartbeats, Do: "see the agent's log",
			Detail: fmt.Sprintf("host %s sends more than %.0f heartbeats a second", host, r.heartbeats.PerSecond)}
	}
	wait := r.heartbeatBytes.Reserve(host, proto.Size(m), now)
	if wait == 0 {
		return nil
	}
	r.CountRejection(apierr.RejectedHeartbeats)
	ctx := r.stream.Context()
	if c := backend.CallerOf(ctx); r.Refusals.Allow(c.LimitKey(), now) {
		r.Log.WarnContext(ctx, "delaying heartbeats: host exceeds its bandwidth limit", "host", host, "from", c.Address,
			"bytes_per_second", int(r.heartbeatBytes.PerSecond))
	}
	select {
	case <-time.After(wait):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// heartbeatRate limits heartbeats per host. An agent sends up to 200 a second on a session while hundreds of
// instances change, and twice that to a node that it reaches through two endpoints. The limit must be higher,
// because ending a session costs a primary its leases.
func heartbeatRate() limits.Rate { return limits.Rate{Burst: 1000, PerSecond: 500} }

// heartbeatBytesRate limits heartbeat bytes per host: the largest heartbeat every 50 ms (the shortest interval of any
// policy) on two sessions. An agent may exceed it briefly when all its instances change, and is then only delayed.
func heartbeatBytesRate() limits.Rate {
	return limits.Rate{Burst: 64 * limits.HeartbeatBytes, PerSecond: 40 * limits.HeartbeatBytes}
}
