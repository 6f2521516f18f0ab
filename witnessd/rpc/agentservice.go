package rpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// agentService takes agents in, on every node.
type agentService struct {
	witnessv1.UnimplementedAgentServiceServer
	*Server
}

type agentStream = grpc.BidiStreamingServer[witnessv1.SessionRequest, witnessv1.SessionResponse]

// Session lasts until the agent leaves, the witness ends it, or this node stops. That leaders come and go
// does not show in it, but by heartbeats that are not answered for a moment.
func (a agentService) Session(stream agentStream) error {
	first, err := stream.Recv()
	if errors.Is(err, io.EOF) {
		return nil // it left before it said who it is
	}
	if err != nil {
		return err
	}
	if first.GetHello() == nil {
		return a.refuse(stream.Context(), badRequest("", "the first message of a session must be a hello"))
	}
	agent, bad := toAgent(first.GetHello())
	if bad != nil {
		return a.refuse(stream.Context(), bad)
	}
	if c := callerOf(stream.Context()); c.proven && c.who.Name != string(agent.Host) {
		return a.refused(a.denied(stream.Context(), c, witnessv1.AgentService_Session_FullMethodName,
			c.who.String()+" speaks for host "+string(agent.Host)), "")
	}
	s, bad := a.sessions.admit(agent)
	if bad != nil {
		return a.refuse(stream.Context(), bad)
	}
	defer a.sessions.dismiss(s)
	s.told.reads = first.GetHello().GetReadsSame()
	// Returning ends the stream, and with it the receiver's wait for a message.
	a.work.Go(func() { s.end(a.receive(stream.Context(), stream, s)) })
	err = a.send(stream, s)
	if why, ok := errors.AsType[*pair.Refusal](err); ok {
		return a.refuse(stream.Context(), why)
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// welcome says who answers, and who leads.
func (a agentService) welcome(s *session) *witnessv1.SessionResponse {
	s.leader = a.group.Leader()
	m := &witnessv1.Welcome{
		Node: a.node, Leader: s.leader, ReadsSame: true, Slower: uint32(a.slower()),
	}
	for _, n := range a.nodes() {
		m.Nodes = append(m.Nodes, fromNode(n))
	}
	return &witnessv1.SessionResponse{Message: &witnessv1.SessionResponse_Welcome{Welcome: m}}
}

// send is the only sender of a session's stream, and returns why that ends.
func (a agentService) send(stream agentStream, s *session) error {
	err := stream.Send(a.welcome(s))
	for m := (mail{}); err == nil; {
		<-s.ready
		m = s.take(m)
		err = cmp.Or(m.end, a.deliver(stream, s, m))
	}
	return err
}

func (a agentService) deliver(stream agentStream, s *session, m mail) error {
	for _, answer := range m.answers {
		a.late.answered(time.Duration(s.heard.Swap(0)), a.uptime())
		message := &witnessv1.SessionResponse_Answer{Answer: s.told.next(s.agent.Host, answer)}
		if !message.Answer.GetSame() {
			s.patient.Store(false) // it may be a primary now
		}
		if err := stream.Send(&witnessv1.SessionResponse{Message: message}); err != nil {
			return err
		}
	}
	if !m.nudge {
		return nil
	}
	if leader := a.group.Leader(); leader != "" && leader != s.leader {
		if err := stream.Send(a.welcome(s)); err != nil {
			return err
		}
	}
	return stream.Send(&witnessv1.SessionResponse{Message: &witnessv1.SessionResponse_Nudge{Nudge: &witnessv1.Nudge{}}})
}

// receive takes heartbeats and sends them by the present route to the leader, and returns why that ends.
func (a agentService) receive(ctx context.Context, stream agentStream, s *session) error {
	var by route
	var there leaderSession // by that route; nil: it has not begun
	var said saidLast
	defer func() {
		if there != nil {
			there.leave()
		}
	}()
	for {
		m, err := stream.Recv()
		if err != nil {
			return err
		}
		if m.GetHeartbeat() == nil {
			return badRequest("", "after the hello a session takes heartbeats only")
		}
		if err := a.pace(ctx, s, m.GetHeartbeat()); err != nil {
			return err
		}
		hb, bad := said.take(m.GetHeartbeat())
		if bad != nil {
			return bad
		}
		if whole := m.GetHeartbeat().GetPairs(); len(whole) > 0 {
			s.clientsWait.Store(slices.ContainsFunc(whole, clientsWait))
		}
		s.patient.Store(!hb.NeedsLease)
		if now := a.sessions.current(); now != by {
			if there != nil {
				there.leave()
			}
			by, there = now, nil
			s.heard.Store(0) // what the former leader was told is not answered
		}
		if by == nil {
			continue // nobody leads: not answered
		}
		if there == nil {
			there = by.enter(s)
		}
		now := a.uptime()
		s.heard.CompareAndSwap(0, int64(now))
		a.late.asked(now)
		there.heartbeat(heartbeat{m.GetHeartbeat(), said.whole}, hb)
	}
}

// pace ends the session of a host that sends too many heartbeats, and holds one up that sends too much: what comes
// meanwhile waits with the agent, which keeps the newest only.
func (a agentService) pace(ctx context.Context, s *session, m *witnessv1.Heartbeat) error {
	host, now := string(s.agent.Host), a.uptime()
	if !a.beats.take(host, now) {
		return &pair.Refusal{Reason: reasonTooOften, Do: "see the agent's log",
			Detail: fmt.Sprintf("host %s sends more than %.0f heartbeats a second", host, a.beats.perSecond)}
	}
	wait := a.beatBytes.wait(host, float64(proto.Size(m)), now)
	if wait == 0 {
		return nil
	}
	a.turned(turnedHeartbeats)
	if c := callerOf(ctx); a.refusals.take(c.key(), now) {
		a.log.WarnContext(ctx, "heartbeats have to wait: their host sends too much", "host", host, "from", c.from,
			"bytes_per_second", int(a.beatBytes.perSecond))
	}
	select {
	case <-time.After(wait):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// refuse ends a session with a reason. The log names the agent if a limit was the reason.
func (a agentService) refuse(ctx context.Context, why *pair.Refusal) error {
	if turnedBy(why.Reason) != "" {
		a.logRefusal(ctx, callerOf(ctx), witnessv1.AgentService_Session_FullMethodName, why.Error())
	}
	return a.refused(why, "")
}
