package partner

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/witnessd/witnessd/agent/link/transport"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/protocol/wire"
	"github.com/witnessd/witnessd/internal/sys/clock"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

type linkStream = grpc.BidiStreamingClient[witnessv1.LinkRequest, witnessv1.LinkResponse]

// partnerClient is the link from this host to a partner.
type partnerClient struct {
	partners *Partners
	host     string
	address  string
	stop     context.CancelCauseFunc

	// Owned by the goroutine in run.
	backoff  transport.RetryBackoff
	settled  <-chan time.Time
	reported transport.SessionState

	// Guarded by Partners.mu.
	out  transport.Outbox[*witnessv1.LinkRequest] // nil unless the link is up
	conn grpc.ClientConnInterface                 // of the last attempt
}

func (c *partnerClient) run(ctx context.Context) {
	for {
		c.settled = nil
		open := func(ctx context.Context, conn grpc.ClientConnInterface) (linkStream, error) {
			c.partners.mu.Lock()
			c.conn = conn
			c.partners.mu.Unlock()
			return witnessv1.NewPartnerServiceClient(conn).Link(ctx)
		}
		// hold attributes a lease to the host that was dialed (rule R7).
		who := c.partners.options.Identity.Dialer(identity.Named(identity.Host, c.host))
		err := transport.RunConnection(ctx, c.address, c.partners.options.Dial, who, transport.WithPartners(), open,
			c.runStream)
		if c.checkStopped(ctx) {
			return
		}
		reason, detail, refused := transport.ClassifyError(err)
		c.reportState(transport.SessionState{Reason: reason, Detail: detail})
		delay := c.backoff.NextDelay(transport.HasFired(c.settled), refused)
		if reason == transport.ReasonNotPartner {
			c.partners.options.OnStranger(c.host)
			delay = transport.NotPartnerDelay/2 + rand.N(transport.NotPartnerDelay/2)
		}
		if clock.Sleep(ctx, delay) != nil {
			c.checkStopped(ctx)
			return
		}
	}
}

// checkStopped reports whether the link must stop. It calls OnState unless the agent itself is exiting.
func (c *partnerClient) checkStopped(ctx context.Context) bool {
	if ctx.Err() == nil {
		return false
	}
	if errors.Is(context.Cause(ctx), errUnwanted) {
		c.reportState(transport.SessionState{Reason: transport.ReasonNotReached, Detail: errUnwanted.Error(),
			Forgotten: true})
	}
	return true
}

// runStream sends queued requests and receives their responses.
func (c *partnerClient) runStream(
	ctx context.Context, stream linkStream, opened func(), fail context.CancelCauseFunc,
) error {
	opened()
	pending := newPending(func() { fail(errSilent) })
	defer pending.stop()

	out := transport.NewOutbox[*witnessv1.LinkRequest]()
	var running sync.WaitGroup
	defer running.Wait()
	defer fail(nil)
	running.Go(func() {
		transport.SendLoop(ctx, stream, out, func(m *witnessv1.LinkRequest) *witnessv1.LinkRequest {
			pending.recordSent(m.GetSequence())
			return m
		}, fail)
	})

	c.setOut(out)
	defer c.setOut(nil)
	c.partners.options.OnOpen(c.host)
	for {
		message, err := stream.Recv()
		if err != nil {
			return err
		}
		if err := c.checkResponse(message); err != nil {
			return err
		}
		if err := pending.recordAnswer(message.GetSequence()); err != nil {
			return err
		}
		if c.settled == nil { // only the first response proves that the link is up
			c.settled = time.After(transport.MinStableTime)
			c.reportState(transport.SessionState{Up: true})
			if len(c.partners.options.Clients) > 0 {
				running.Go(func() { c.watchClients(ctx) })
			}
		}
		if highest := message.GetHighestSequence(); highest > 0 {
			c.partners.options.OnHighest(c.host, highest)
		}
		c.partners.options.OnAnswer(c.host, message.GetSequence(), transport.DecodePartnerPairs(message.GetPairs()))
	}
}

// checkResponse rejects a response from another host. hold attributes a lease to the host that was dialed (rule
// R7), and the address may be outdated.
func (c *partnerClient) checkResponse(m *witnessv1.LinkResponse) error {
	if m.GetHost() != c.host {
		return transport.Malformed("%s is answered by host %q, not by %s", c.address, wire.LimitText(m.GetHost()),
			c.host)
	}
	return transport.CheckPairs(m.GetPairs())
}

func (c *partnerClient) setOut(out transport.Outbox[*witnessv1.LinkRequest]) {
	c.partners.mu.Lock()
	defer c.partners.mu.Unlock()
	c.out = out
}

func (c *partnerClient) reportState(state transport.SessionState) {
	state.Endpoint = c.address
	state.Node = c.host
	if state != c.reported {
		c.reported = state
		c.partners.options.OnState(state)
	}
}

// pending tracks a link's unanswered requests. Keepalive also detects a dead connection, but only after
// KeepaliveTime plus KeepaliveTimeout.
type pending struct {
	silence *time.Timer

	mu      sync.Mutex
	newest  uint64 // sent
	last    uint64 // answered
	waiting bool   // the response timer is running
}

func newPending(silent func()) *pending {
	p := &pending{silence: time.AfterFunc(responseTimeout, silent)}
	p.silence.Stop()
	return p
}

func (p *pending) stop() { p.silence.Stop() }

func (p *pending) recordSent(sequence uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.newest = max(p.newest, sequence)
	if !p.waiting {
		p.waiting = true
		p.silence.Reset(responseTimeout)
	}
}

// recordAnswer rejects a duplicate response, or one to a request that was not sent on this link.
func (p *pending) recordAnswer(sequence uint64) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if sequence <= p.last || sequence > p.newest {
		return transport.Malformed("answer to request %d; the newest is %d, of which %d was answered last",
			sequence, p.newest, p.last)
	}
	p.last = sequence
	p.waiting = sequence < p.newest
	if p.waiting {
		p.silence.Reset(responseTimeout)
	} else {
		p.silence.Stop()
	}
	return nil
}
