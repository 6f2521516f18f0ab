package link

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/witnessd/witnessd/agent/link/transport"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/sys/clock"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

type sessionStream = grpc.BidiStreamingClient[witnessv1.SessionRequest, witnessv1.SessionResponse]

// session manages the connection to one witness endpoint.
type session struct {
	witness    *Witness
	endpoint   string
	configured bool // configured endpoints are never forgotten
	stop       context.CancelCauseFunc

	// Owned by the goroutine in run.
	backoff  transport.RetryBackoff
	settled  <-chan time.Time // ready when the connection has been up for long enough
	reported SessionState     // last passed to OnState
	refused  bool             // in the last attempt

	// Guarded by Witness.mu.
	node    string                                      // the node that last responded at this endpoint
	nodes   []*witnessv1.WitnessNode                    // of its last Welcome
	outside bool                                        // that Welcome had no leader, and the node is not a member
	out     transport.Outbox[*witnessv1.SessionRequest] // nil unless the session is up
	end     context.CancelCauseFunc                     // cancels the current attempt and its connection
	reached time.Time                                   // when the current attempt's TCP connect succeeded, or zero
	failed  time.Time                                   // when the last attempt failed, or zero
	// answeredAtDial is Witness.answered at the time of reached.
	answeredAtDial uint64
	generation     *uint64 // of the last Welcome; nil: unknown
	// paused is non-nil while the session is paused, and is closed to resume it.
	paused chan struct{}
}

// isUp reports whether heartbeats can be sent. Called with Witness.mu held.
func (s *session) isUp() bool { return s.out != nil }

// run maintains the session until ctx is canceled or the endpoint is forgotten.
func (s *session) run(ctx context.Context) {
	for {
		if wanted := s.resumeSignal(); wanted != nil {
			select {
			case <-wanted:
			case <-ctx.Done():
				s.checkStopped(ctx)
				return
			}
		}
		s.settled = nil
		try, end := s.beginAttempt(ctx)
		err := s.connectOnce(try)
		if try.Err() != nil {
			err = context.Cause(try)
		}
		end(nil)
		if s.checkStopped(ctx) {
			return
		}
		if errors.Is(err, errSpare) {
			s.reported.Up = false // the next connection is reported, so that it gets a heartbeat at once
			continue
		}
		reason, detail, refused := transport.ClassifyError(err)
		s.refused = refused
		s.reportState(SessionState{Reason: reason, Detail: detail})
		s.witness.handleFailure(s)
		delay := s.backoff.NextDelay(transport.HasFired(s.settled), refused)
		if s.backoff.Failures >= forgetAfter && s.witness.forgetEndpoint(s) {
			s.reportState(SessionState{Reason: reason, Detail: detail, Forgotten: true})
			return
		}
		if clock.Sleep(ctx, delay) != nil {
			s.checkStopped(ctx)
			return
		}
	}
}

// beginAttempt returns the context of one attempt. Pausing the session cancels it.
func (s *session) beginAttempt(ctx context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, end := context.WithCancelCause(ctx)
	s.witness.mu.Lock()
	defer s.witness.mu.Unlock()
	s.end = end
	s.reached = time.Time{}
	if s.paused != nil {
		end(errSpare)
	}
	return ctx, end
}

// checkStopped reports whether the session must stop. It calls OnState unless the agent itself is exiting.
func (s *session) checkStopped(ctx context.Context) bool {
	if ctx.Err() == nil {
		return false
	}
	if errors.Is(context.Cause(ctx), errElsewhere) {
		s.reportState(SessionState{Reason: ReasonNotReached, Detail: errElsewhere.Error(), Forgotten: true})
	}
	return true
}

// connectOnce runs one connection and returns why it closed.
func (s *session) connectOnce(ctx context.Context) error {
	open := func(ctx context.Context, conn grpc.ClientConnInterface) (sessionStream, error) {
		return witnessv1.NewAgentServiceClient(conn).Session(ctx)
	}
	return transport.RunConnection(ctx, s.endpoint, s.dialSocket,
		s.witness.options.Identity.Dialer(identity.Only(identity.Node)), s.witness.withNodes(), open, s.runStream)
}

// runStream sends the Hello and waits for the Welcome. Then it sends queued heartbeats and receives messages.
func (s *session) runStream(
	ctx context.Context, stream sessionStream, opened func(), fail context.CancelCauseFunc,
) error {
	if stream.Send(s.witness.hello) != nil {
		_, err := stream.Recv() // returns the cause
		return err
	}
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	welcome := first.GetWelcome()
	if welcome == nil {
		return transport.Malformed("the session's first message is not a Welcome")
	}
	if err := transport.CheckOptionalName("the node's name", welcome.GetNode()); err != nil {
		return err
	}
	opened()
	s.settled = time.After(transport.MinStableTime)

	out := transport.NewOutbox[*witnessv1.SessionRequest]()
	var beside sync.WaitGroup
	defer beside.Wait()
	defer fail(nil)
	asIs := func(m *witnessv1.SessionRequest) *witnessv1.SessionRequest { return m }
	beside.Go(func() { transport.SendLoop(ctx, stream, out, asIs, fail) })

	s.witness.activateSession(s, welcome, out)
	defer s.witness.handleDisconnect(s)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	s.reportUp(ctx, &beside)
	for {
		message, err := stream.Recv()
		if err != nil {
			return err
		}
		if err := s.handleMessage(message, welcome.GetNode()); err != nil {
			return err
		}
	}
}

// handleMessage dispatches one message from the node.
func (s *session) handleMessage(message *witnessv1.SessionResponse, node string) error {
	switch m := message.GetMessage().(type) {
	case *witnessv1.SessionResponse_Answer:
		if err := checkAnswer(m.Answer); err != nil {
			return err
		}
		if err := s.witness.recordAnswer(s, m.Answer); err != nil {
			return err
		}
		answer, problems := decodeAnswer(m.Answer)
		answer.Node = node
		s.witness.problems.logOnce(problems)
		s.witness.options.OnAnswer(answer)
	case *witnessv1.SessionResponse_Nudge:
		s.witness.handleNudge(m.Nudge)
	case *witnessv1.SessionResponse_Welcome:
		s.witness.handleWelcome(s, m.Welcome)
	default:
		s.witness.problems.logOnce([]decodeProblem{{what: "unknown kind of message"}})
	}
	return nil
}

// reportUp is delayed after a refusal. A node may accept the session and relay the leader's refusal a moment
// later, which would otherwise be logged every two seconds.
func (s *session) reportUp(ctx context.Context, beside *sync.WaitGroup) {
	if !s.refused {
		s.reportState(SessionState{Up: true})
		return
	}
	beside.Go(func() {
		if clock.Sleep(ctx, transport.MinStableTime) == nil {
			s.reportState(SessionState{Up: true})
		}
	})
}

// reportState calls OnState if the state has changed. Only one goroutine calls it at a time.
func (s *session) reportState(state SessionState) {
	s.witness.mu.Lock()
	state.Endpoint = s.endpoint
	state.Node = s.node
	s.witness.mu.Unlock()
	if state != s.reported {
		s.reported = state
		s.witness.options.OnState(state)
	}
}

// dialSocket opens a socket and records when the node accepted it.
func (s *session) dialSocket(ctx context.Context, address string) (net.Conn, error) {
	conn, err := s.witness.options.Dial(ctx, address)
	if err == nil {
		s.witness.mu.Lock()
		s.reached = clock.Now()
		s.answeredAtDial = s.witness.answered
		s.witness.mu.Unlock()
	}
	return conn, err
}

// leadsTo reports whether the endpoint is known to belong to node. Called with Witness.mu held.
func (s *session) leadsTo(node string) bool {
	if node == "" || s.node != "" {
		return node != "" && s.node == node
	}
	for _, other := range s.witness.sessions {
		for _, n := range other.nodes {
			if n.GetId() == node && n.GetApiAddress() == s.endpoint {
				return true
			}
		}
	}
	return false
}

// resumeLocked lets a paused session reconnect.
func (s *session) resumeLocked() {
	if s.paused != nil {
		close(s.paused)
		s.paused = nil
	}
}

// pauseLocked disconnects the session until resumeLocked is called.
func (s *session) pauseLocked() {
	if s.paused == nil {
		s.witness.deactivateLocked(s)
		s.paused = make(chan struct{})
		s.end(errSpare)
	}
}

// resumeSignal returns a channel that is closed on resume, or nil if the session is not paused.
func (s *session) resumeSignal() <-chan struct{} {
	s.witness.mu.Lock()
	defer s.witness.mu.Unlock()
	return s.paused
}
