package rpc

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/proto/identity"
	"github.com/witnessd/witnessd/witnessd/arbiter"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// relayService hears, on the leader, the sessions that other nodes carry to it.
type relayService struct {
	witnessv1.UnimplementedRelayServiceServer
	*Server
}

// carried is one relay's stream at the leader. Its receiver owns the sessions.
type carried struct {
	term     Term
	sessions map[uint64]*carriedSession

	mu    sync.Mutex
	batch []*carriedResponse
	ready chan struct{} // has room for one: the batch is not empty
}

// carriedResponse is turned into a message by the sender: the leader's loop must not be kept waiting.
type carriedResponse struct {
	session *carriedSession
	answer  *arbiter.Answer
	end     *pair.Refusal // neither: a nudge
}

// Relay lasts as long as the term does to which it brings its sessions.
func (r relayService) Relay(stream grpc.BidiStreamingServer[witnessv1.RelayRequest, witnessv1.RelayResponse]) error {
	term, _ := r.leading()
	if term == nil {
		return r.failure(arbiter.ErrNotLeading, "")
	}
	first, err := stream.Recv()
	if errors.Is(err, io.EOF) {
		return nil // it left before it relayed anything
	}
	if err != nil {
		return err
	}
	if refusal := r.mayRelay(stream.Context(), first.GetNode()); refusal != nil {
		return r.refused(refusal, "")
	}
	c := &carried{term: term, sessions: make(map[uint64]*carriedSession), ready: make(chan struct{}, 1)}
	if err := stream.Send(&witnessv1.RelayResponse{}); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	received := make(chan error, 1)
	r.work.Go(func() {
		defer cancel()
		defer c.leave()
		for m := first; ; {
			for _, request := range m.GetRequests() {
				c.hear(request)
			}
			var err error
			if m, err = stream.Recv(); err != nil {
				received <- err
				return
			}
		}
	})
	members := time.NewTicker(lookAtMembers)
	defer members.Stop()
	for {
		select {
		case <-members.C:
			if refusal := r.mayRelay(ctx, first.GetNode()); refusal != nil {
				return r.refused(refusal, "")
			}
		case <-c.ready:
			if err := c.flush(stream); err != nil {
				return err
			}
		case <-term.Done():
			return r.failure(arbiter.ErrNotLeading, "")
		case <-r.stopping:
			return r.stopped()
		case <-ctx.Done():
			if err := <-received; !errors.Is(err, io.EOF) {
				return err
			}
			return nil
		}
	}
}

// lookAtMembers is how soon a node that was removed speaks for nobody any more.
const lookAtMembers = time.Second

// mayRelay refuses a node that has been removed, or never was one of the witness: it would speak for any host. The
// leader's term has begun, so this node has applied all that made somebody a member before.
func (r relayService) mayRelay(ctx context.Context, node string) *pair.Refusal {
	switch who, proven := identity.PeerOf(ctx); {
	case proven && who.Name != node:
		return badRequest("", "%v relays as %s", who, node)
	case proven && !r.isMember(node):
		return r.denied(ctx, callerOf(ctx), witnessv1.RelayService_Relay_FullMethodName,
			who.String()+" is no node of the witness: revoke its certificate")
	}
	return nil
}

func (c *carried) flush(stream grpc.BidiStreamingServer[witnessv1.RelayRequest, witnessv1.RelayResponse]) error {
	c.mu.Lock()
	batch := c.batch
	c.batch = nil
	c.mu.Unlock()
	responses := make([]*witnessv1.RelayedResponse, 0, len(batch))
	for _, response := range batch {
		responses = append(responses, response.message())
	}
	return batches(responses, func(part []*witnessv1.RelayedResponse) error {
		return stream.Send(&witnessv1.RelayResponse{Responses: part})
	})
}

func (r *carriedResponse) message() *witnessv1.RelayedResponse {
	m := &witnessv1.RelayedResponse{Session: r.session.number}
	switch {
	case r.answer != nil:
		m.Message = &witnessv1.RelayedResponse_Answer{Answer: fromAnswer(r.session.agent.Host, *r.answer)}
	case r.end != nil:
		why := brief(r.end)
		m.Message = &witnessv1.RelayedResponse_End{End: &witnessv1.SessionEnd{
			Reason: string(why.Reason), Detail: why.Detail, Do: why.Do,
		}}
	default:
		m.Message = &witnessv1.RelayedResponse_Nudge{Nudge: &witnessv1.Nudge{}}
	}
	return m
}

// hear takes one message of one session. Its receipt is now, whenever the agent sent it.
func (c *carried) hear(m *witnessv1.RelayedRequest) {
	s := c.sessions[m.GetSession()]
	switch said := m.GetMessage().(type) {
	case *witnessv1.RelayedRequest_Hello:
		if s != nil || len(c.sessions) >= maxSessions {
			return
		}
		c.begin(m.GetSession(), said.Hello)
	case *witnessv1.RelayedRequest_Heartbeat:
		if s == nil || s.joined == nil {
			return
		}
		hb, bad := toHeartbeat(said.Heartbeat)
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

func (c *carried) begin(number uint64, hello *witnessv1.Hello) {
	agent, bad := toAgent(hello)
	s := &carriedSession{number: number, agent: agent, of: c}
	c.sessions[number] = s
	if bad != nil {
		s.End(bad)
		return
	}
	s.joined = c.term.Join(agent, s)
}

// leave ends all sessions when the relay is gone.
func (c *carried) leave() {
	for _, s := range c.sessions {
		if s.joined != nil {
			s.joined.Leave()
		}
	}
}

func (c *carried) put(r *carriedResponse) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.end == nil && len(c.batch) >= relayRoom {
		return
	}
	c.batch = append(c.batch, r)
	ring(c.ready)
}

// carriedSession is the arbiter.Sender of a session that another node carries.
type carriedSession struct {
	number uint64
	agent  arbiter.Agent
	of     *carried
	joined arbiter.Session // nil: it was refused
}

func (s *carriedSession) Answer(a arbiter.Answer) { s.of.put(&carriedResponse{session: s, answer: &a}) }
func (s *carriedSession) Nudge()                  { s.of.put(&carriedResponse{session: s}) }
func (s *carriedSession) End(why *pair.Refusal)   { s.of.put(&carriedResponse{session: s, end: why}) }
