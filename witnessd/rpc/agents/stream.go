package agents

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
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/backend"
	"github.com/witnessd/witnessd/witnessd/rpc/convert"
)

type agentStream = grpc.BidiStreamingServer[witnessv1.SessionRequest, witnessv1.SessionResponse]

// Session runs until the agent disconnects, the witness ends the session, or this node stops. A leader change
// does not break the stream; heartbeats only go unanswered for a moment.
func (a *Service) Session(stream agentStream) error {
	first, err := stream.Recv()
	if errors.Is(err, io.EOF) {
		return nil // the agent disconnected before its hello
	}
	if err != nil {
		return err
	}
	if first.GetHello() == nil {
		return a.refuseSession(stream.Context(), apierr.BadRequest("", "the first message of a session must be a hello"))
	}
	agent, bad := convert.ToAgent(first.GetHello())
	if bad != nil {
		return a.refuseSession(stream.Context(), bad)
	}
	if c := backend.CallerOf(stream.Context()); c.Authenticated && c.Identity.Name != string(agent.Host) {
		return a.Refuse(a.Deny(stream.Context(), c, witnessv1.AgentService_Session_FullMethodName,
			c.Identity.String()+" cannot report for host "+string(agent.Host)), "")
	}
	agent.Address, _, _ = net.SplitHostPort(backend.CallerOf(stream.Context()).Address) // empty if it is not known
	s, bad := a.sessions.addSession(agent)
	if bad != nil {
		return a.refuseSession(stream.Context(), bad)
	}
	defer a.sessions.removeSession(s)
	// Returning closes the stream, which unblocks the receiver.
	a.Work.Go((&receiver{Service: a, stream: stream, session: s}).run)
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
func (a *Service) newWelcome(s *session) *witnessv1.SessionResponse {
	s.leader, s.nodes = a.Group.Leader(), a.AdvertisedNodes(a.Group.Status())
	m := &witnessv1.Welcome{Node: a.NodeID, Leader: s.leader, ReportInterval: a.latestAnswer.Load().GetReportInterval()}
	if a.Ledger.AppliedIndex() > 0 {
		m.Generation = new(a.Ledger.Generation())
	}
	for _, n := range s.nodes {
		m.Nodes = append(m.Nodes, convert.FromNode(n))
	}
	return &witnessv1.SessionResponse{Message: &witnessv1.SessionResponse_Welcome{Welcome: m}}
}

// runSender sends a session's outbox to the agent until the session ends, and returns the reason.
func (a *Service) runSender(stream agentStream, s *session) error {
	err := stream.Send(a.newWelcome(s))
	for err == nil {
		<-s.ready
		m := s.takeOutbox()
		err = cmp.Or(m.end, a.sendOutbox(stream, s, m))
	}
	return err
}

func (a *Service) sendOutbox(stream agentStream, s *session, m outbox) error {
	for _, answer := range m.answers {
		message := &witnessv1.SessionResponse_Answer{Answer: answer.toMessage(s.agent.Host)}
		a.latestAnswer.Store(message.Answer)
		if err := stream.Send(&witnessv1.SessionResponse{Message: message}); err != nil {
			return err
		}
	}
	if m.welcome && !slices.Equal(s.nodes, a.AdvertisedNodes(a.Group.Status())) {
		if err := stream.Send(a.newWelcome(s)); err != nil {
			return err
		}
	}
	if !m.nudge && !m.leaderChanged {
		return nil
	}
	if leader := a.Group.Leader(); leader != "" && leader != s.leader {
		if err := stream.Send(a.newWelcome(s)); err != nil {
			return err
		}
	}
	nudge := &witnessv1.Nudge{Broadcast: !m.nudge}
	return stream.Send(&witnessv1.SessionResponse{Message: &witnessv1.SessionResponse_Nudge{Nudge: nudge}})
}

// refuseSession returns the error that ends a session. It logs the agent if a limit was the cause.
func (a *Service) refuseSession(ctx context.Context, why *pair.Refusal) error {
	if apierr.RejectionLabel(why.Reason) != "" {
		a.LogRefusal(ctx, backend.CallerOf(ctx), witnessv1.AgentService_Session_FullMethodName, why.Error())
	}
	return a.Refuse(why, "")
}
