package rpc

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"slices"

	"google.golang.org/grpc"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// agentService takes agents in, on every node.
type agentService struct {
	witnessv1.UnimplementedAgentServiceServer
	*Server
}

type agentStream = grpc.BidiStreamingServer[witnessv1.SessionRequest, witnessv1.SessionResponse]

// Session runs until the agent disconnects, the witness ends the session, or this node stops. A leader change
// does not break the stream; heartbeats only go unanswered for a moment.
func (a agentService) Session(stream agentStream) error {
	first, err := stream.Recv()
	if errors.Is(err, io.EOF) {
		return nil // the agent disconnected before its hello
	}
	if err != nil {
		return err
	}
	if first.GetHello() == nil {
		return a.refuseSession(stream.Context(), badRequest("", "the first message of a session must be a hello"))
	}
	agent, bad := toAgent(first.GetHello())
	if bad != nil {
		return a.refuseSession(stream.Context(), bad)
	}
	if c := callerOf(stream.Context()); c.proven && c.who.Name != string(agent.Host) {
		return a.refused(a.denied(stream.Context(), c, witnessv1.AgentService_Session_FullMethodName,
			c.who.String()+" cannot report for host "+string(agent.Host)), "")
	}
	agent.Address, _, _ = net.SplitHostPort(callerOf(stream.Context()).from) // empty if it is not known
	s, bad := a.sessions.addSession(agent)
	if bad != nil {
		return a.refuseSession(stream.Context(), bad)
	}
	defer a.sessions.removeSession(s)
	// Returning closes the stream, which unblocks the receiver.
	a.work.Go((&receiver{Server: a.Server, stream: stream, session: s}).run)
	err = a.runSender(stream, s)
	if why, ok := errors.AsType[*pair.Refusal](err); ok {
		return a.refuseSession(stream.Context(), why)
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// newWelcome builds the message that names this node, the leader and all nodes.
func (a agentService) newWelcome(s *session) *witnessv1.SessionResponse {
	s.leader, s.nodes = a.group.Leader(), a.namedNodes(a.group.Status())
	latest := a.latestAnswer.Load()
	m := &witnessv1.Welcome{
		Node: a.node, Leader: s.leader, ReadsSame: true,
		ReportInterval: latest.GetReportInterval(), Slower: latest.GetSlower(),
	}
	for _, n := range s.nodes {
		m.Nodes = append(m.Nodes, fromNode(n))
	}
	return &witnessv1.SessionResponse{Message: &witnessv1.SessionResponse_Welcome{Welcome: m}}
}

// runSender sends a session's outbox to the agent until the session ends, and returns the reason.
func (a agentService) runSender(stream agentStream, s *session) error {
	err := stream.Send(a.newWelcome(s))
	for err == nil {
		<-s.ready
		m := s.takeOutbox()
		err = cmp.Or(m.end, a.sendOutbox(stream, s, m))
	}
	return err
}

func (a agentService) sendOutbox(stream agentStream, s *session, m outbox) error {
	for _, answer := range m.answers {
		message := &witnessv1.SessionResponse_Answer{Answer: answer.toMessage(s.agent.Host)}
		a.latestAnswer.Store(message.Answer)
		if err := stream.Send(&witnessv1.SessionResponse{Message: message}); err != nil {
			return err
		}
	}
	if m.welcome && !slices.Equal(s.nodes, a.namedNodes(a.group.Status())) {
		if err := stream.Send(a.newWelcome(s)); err != nil {
			return err
		}
	}
	if !m.nudge && !m.leaderChanged {
		return nil
	}
	if leader := a.group.Leader(); leader != "" && leader != s.leader {
		if err := stream.Send(a.newWelcome(s)); err != nil {
			return err
		}
	}
	nudge := &witnessv1.Nudge{Broadcast: !m.nudge}
	return stream.Send(&witnessv1.SessionResponse{Message: &witnessv1.SessionResponse_Nudge{Nudge: nudge}})
}

// refuseSession returns the error that ends a session. It logs the agent if a limit was the cause.
func (a agentService) refuseSession(ctx context.Context, why *pair.Refusal) error {
	if turnedBy(why.Reason) != "" {
		a.logRefusal(ctx, callerOf(ctx), witnessv1.AgentService_Session_FullMethodName, why.Error())
	}
	return a.refused(why, "")
}
