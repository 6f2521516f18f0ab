package agents

import (
	"container/list"
	"context"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/convert"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// relay carries this node's sessions to the leader over one stream. All pending updates go into one message as
// soon as the stream is ready, so batches grow with the load and need no timer.
type relay struct {
	done  chan struct{} // closed when the stream has ended
	ready chan struct{} // capacity 1: signals pending updates

	mu       sync.Mutex
	sessions map[uint64]*relayedSession
	pending  list.List // sessions with pending updates, oldest first
}

// relayedSession is a session in one relay.
type relayedSession struct {
	*session
	relay *relay

	// Guarded by relay.mu.
	element *list.Element        // in relay.pending; nil if nothing is pending
	begun   bool                 // the hello was sent to the leader
	latest  *witnessv1.Heartbeat // not sent yet; may be nil
	left    bool
}

func newRelay() *relay {
	return &relay{done: make(chan struct{}), ready: make(chan struct{}, 1), sessions: make(map[uint64]*relayedSession)}
}

func (r *relay) closedChan() <-chan struct{} { return r.done }

func (r *relay) openSession(s *session) leaderSession {
	r.mu.Lock()
	defer r.mu.Unlock()
	relayed := &relayedSession{session: s, relay: r}
	r.sessions[s.number] = relayed
	relayed.enqueueLocked()
	return relayed
}

// passHeartbeat replaces an unsent older heartbeat, which the new one supersedes. The queue is therefore bounded by
// the number of sessions however slowly the leader reads, and no session displaces another.
func (s *relayedSession) passHeartbeat(h *witnessv1.Heartbeat, _ leader.Heartbeat) {
	s.relay.mu.Lock()
	defer s.relay.mu.Unlock()
	s.latest = h
	s.enqueueLocked()
}

// closeSession ends the session. A session whose hello was never sent is dropped silently, or one agent could grow the
// queue without limit.
func (s *relayedSession) closeSession() {
	r := s.relay
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.sessions, s.number)
	if !s.begun {
		r.pending.Remove(s.element)
		return
	}
	s.left = true
	s.enqueueLocked()
}

// enqueueLocked marks the session as having a pending update. relay.mu must be held.
func (s *relayedSession) enqueueLocked() {
	if s.element == nil {
		s.element = s.relay.pending.PushBack(s)
		signalReady(s.relay.ready)
	}
}

// signalReady signals a channel without blocking.
func signalReady(ready chan<- struct{}) {
	select {
	case ready <- struct{}{}:
	default:
	}
}

// takeBatch removes and returns all pending updates.
func (r *relay) takeBatch() (batch []*witnessv1.RelayedRequest) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for r.pending.Len() > 0 {
		s := r.pending.Remove(r.pending.Front()).(*relayedSession)
		add := func() *witnessv1.RelayedRequest {
			batch = append(batch, &witnessv1.RelayedRequest{Session: s.number})
			return batch[len(batch)-1]
		}
		if !s.begun {
			add().Message = &witnessv1.RelayedRequest_Hello{Hello: convert.FromAgent(s.agent)}
		}
		if s.latest != nil {
			add().Message = &witnessv1.RelayedRequest_Heartbeat{Heartbeat: s.latest}
		}
		if s.left {
			add().Message = &witnessv1.RelayedRequest_End{End: &witnessv1.SessionEnd{}}
		}
		s.element = nil
		s.begun = true
		s.latest = nil
	}
	return batch
}

// run relays until the stream ends; the error is only logged. It closes accepted when the leader acknowledges the
// relay with an empty batch.
func (r *relay) run(ctx context.Context, conn grpc.ClientConnInterface, node string, accepted chan<- struct{}) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := witnessv1.NewRelayServiceClient(conn).Relay(ctx)
	if err != nil {
		return err
	}
	if err := stream.Send(&witnessv1.RelayRequest{Node: node}); err != nil {
		return err
	}
	if _, err := stream.Recv(); err != nil {
		return err
	}
	close(accepted)
	var sender sync.WaitGroup
	defer sender.Wait()
	defer cancel()
	sender.Go(func() {
		defer cancel() // a failed send also ends the receive loop
		for {
			select {
			case <-r.ready:
			case <-stream.Context().Done():
				return
			}
			err := sendBatches(r.takeBatch(), func(batch []*witnessv1.RelayedRequest) error {
				return stream.Send(&witnessv1.RelayRequest{Requests: batch})
			})
			if err != nil {
				return
			}
		}
	})
	for {
		m, err := stream.Recv()
		if err != nil {
			return err
		}
		for _, response := range m.GetResponses() {
			r.dispatchResponse(response)
		}
	}
}

func (r *relay) dispatchResponse(m *witnessv1.RelayedResponse) {
	r.mu.Lock()
	s := r.sessions[m.GetSession()]
	r.mu.Unlock()
	if s == nil {
		return // the session has ended
	}
	switch msg := m.GetMessage().(type) {
	case *witnessv1.RelayedResponse_Answer:
		s.queueAnswer(answer{relayed: msg.Answer})
	case *witnessv1.RelayedResponse_Nudge:
		s.Nudge()
	case *witnessv1.RelayedResponse_End:
		s.End(&pair.Refusal{Reason: pair.Reason(msg.End.GetReason()), Detail: msg.End.GetDetail(), Do: msg.End.GetDo()})
	}
}

// sendBatches sends messages in batches of about limits.BatchBytes, and stops at the first error.
func sendBatches[M proto.Message](all []M, send func([]M) error) error {
	start := 0
	size := 0
	for i, m := range all {
		size += proto.Size(m)
		if size < limits.BatchBytes && i < len(all)-1 {
			continue
		}
		if err := send(all[start : i+1]); err != nil {
			return err
		}
		start = i + 1
		size = 0
	}
	return nil
}
