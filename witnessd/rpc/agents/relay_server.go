package agents

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/witnessd/witnessd/internal/identity"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/backend"
	"github.com/witnessd/witnessd/witnessd/rpc/convert"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// inboundRelay is the leader's end of one relay stream. Its receiving goroutine owns the sessions.
type inboundRelay struct {
	term     backend.Term
	sessions map[uint64]*inboundSession

	mu    sync.Mutex
	batch []*inboundResponse
	ready chan struct{} // capacity 1: signals a non-empty batch
}

// inboundResponse is a queued response. The sending goroutine converts it, to keep that work off the leader's
// loop.
type inboundResponse struct {
	session *inboundSession
	answer  *leader.Answer
	end     *pair.Refusal // if both are nil, the response is a nudge
}

// Relay serves a follower's sessions on the leader until the term ends.
func (a *Service) Relay(stream grpc.BidiStreamingServer[witnessv1.RelayRequest, witnessv1.RelayResponse]) error {
	term, _ := a.Leading()
	if term == nil {
		return a.ToStatus(leader.ErrNotLeading, "")
	}
	first, err := stream.Recv()
	if errors.Is(err, io.EOF) {
		return nil // the follower disconnected before its first message
	}
	if err != nil {
		return err
	}
	if refusal := a.authorizeRelay(stream.Context(), first.GetNode()); refusal != nil {
		return a.Refuse(refusal, "")
	}
	c := &inboundRelay{term: term, sessions: make(map[uint64]*inboundSession), ready: make(chan struct{}, 1)}
	if err := stream.Send(&witnessv1.RelayResponse{}); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	received := make(chan error, 1)
	a.Work.Go(func() {
		defer cancel()
		defer c.leaveAll()
		for m := first; ; {
			for _, request := range m.GetRequests() {
				c.handleRequest(request)
			}
			var err error
			if m, err = stream.Recv(); err != nil {
				received <- err
				return
			}
		}
	})
	members := time.NewTicker(memberCheckInterval)
	defer members.Stop()
	for {
		select {
		case <-members.C:
			if refusal := a.authorizeRelay(ctx, first.GetNode()); refusal != nil {
				return a.Refuse(refusal, "")
			}
		case <-c.ready:
			if err := c.flush(stream); err != nil {
				return err
			}
		case <-term.Done():
			return a.ToStatus(leader.ErrNotLeading, "")
		case <-a.Stopping:
			return a.StoppingError()
		case <-ctx.Done():
			if err := <-received; !errors.Is(err, io.EOF) {
				return err
			}
			return nil
		}
	}
}

// memberCheckInterval bounds how long a removed node can keep relaying.
const memberCheckInterval = time.Second

// authorizeRelay refuses a node that is not a member, because a relay can report for any host. The leader's term has
// begun, so it has applied all earlier membership changes.
func (a *Service) authorizeRelay(ctx context.Context, node string) *pair.Refusal {
	switch who, proven := identity.PeerOf(ctx); {
	case proven && who.Name != node:
		return apierr.BadRequest("", "%v relays as %s", who, node)
	case proven && !a.IsMember(node):
		return a.Deny(ctx, backend.CallerOf(ctx), witnessv1.RelayService_Relay_FullMethodName,
			who.String()+" is not a member of the witness: revoke its certificate")
	}
	return nil
}

func (c *inboundRelay) flush(stream grpc.BidiStreamingServer[witnessv1.RelayRequest, witnessv1.RelayResponse]) error {
	c.mu.Lock()
	batch := c.batch
	c.batch = nil
	c.mu.Unlock()
	responses := make([]*witnessv1.RelayedResponse, 0, len(batch))
	for _, response := range batch {
		responses = append(responses, response.toMessage())
	}
	return sendBatches(responses, func(part []*witnessv1.RelayedResponse) error {
		return stream.Send(&witnessv1.RelayResponse{Responses: part})
	})
}

func (r *inboundResponse) toMessage() *witnessv1.RelayedResponse {
	m := &witnessv1.RelayedResponse{Session: r.session.number}
	switch {
	case r.answer != nil:
		m.Message = &witnessv1.RelayedResponse_Answer{Answer: convert.FromAnswer(r.session.agent.Host, *r.answer)}
	case r.end != nil:
		why := limits.TruncateRefusal(r.end)
		m.Message = &witnessv1.RelayedResponse_End{End: &witnessv1.SessionEnd{
			Reason: string(why.Reason), Detail: why.Detail, Do: why.Do,
		}}
	default:
		m.Message = &witnessv1.RelayedResponse_Nudge{Nudge: &witnessv1.Nudge{}}
	}
	return m
}

// handleRequest handles one relayed message. Its receipt time is now, regardless of when the agent sent it.
func (c *inboundRelay) handleRequest(m *witnessv1.RelayedRequest) {
	s := c.sessions[m.GetSession()]
	switch msg := m.GetMessage().(type) {
	case *witnessv1.RelayedRequest_Hello:
		if s != nil || len(c.sessions) >= limits.SessionsPerNode {
			return
		}
		c.joinSession(m.GetSession(), msg.Hello)
	case *witnessv1.RelayedRequest_Heartbeat:
		if s == nil || s.joined == nil {
			return
		}
		hb, bad := convert.ToHeartbeat(msg.Heartbeat)
		if bad != nil {
			s.End(bad)
			return
		}
		s.joined.Heartbeat(hb)
	case *witnessv1.RelayedRequest_End:
		if s != nil && s.joined != nil {
			s.joined.Leave()
		}
		delete(c.sessions, m.GetSession())
	}
}

func (c *inboundRelay) joinSession(number uint64, hello *witnessv1.Hello) {
	agent, bad := convert.ToAgent(hello)
	s := &inboundSession{number: number, agent: agent, relay: c}
	c.sessions[number] = s
	if bad != nil {
		s.End(bad)
		return
	}
	s.joined = c.term.Join(agent, s)
}

// leaveAll ends all sessions when the relay is gone.
func (c *inboundRelay) leaveAll() {
	for _, s := range c.sessions {
		if s.joined != nil {
			s.joined.Leave()
		}
	}
}

func (c *inboundRelay) enqueueResponse(r *inboundResponse) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.end == nil && len(c.batch) >= limits.RelayQueue {
		return
	}
	c.batch = append(c.batch, r)
	signalReady(c.ready)
}

// inboundSession is the leader.Sender of a relayed session.
type inboundSession struct {
	number uint64
	agent  leader.Agent
	relay  *inboundRelay
	joined leader.Session // nil if the hello was refused
}

func (s *inboundSession) Answer(a leader.Answer) {
	s.relay.enqueueResponse(&inboundResponse{session: s, answer: &a})
}

func (s *inboundSession) Nudge() { s.relay.enqueueResponse(&inboundResponse{session: s}) }

func (s *inboundSession) End(why *pair.Refusal) {
	s.relay.enqueueResponse(&inboundResponse{session: s, end: why})
}
