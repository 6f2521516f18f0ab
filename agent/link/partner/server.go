package partner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"github.com/witnessd/witnessd/agent/link/transport"
	"github.com/witnessd/witnessd/internal/identity/connlimit"
	"github.com/witnessd/witnessd/internal/protocol/wire"
	"github.com/witnessd/witnessd/internal/sys/clock"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Serve serves partners until ctx is canceled, and then closes the listener.
func (p *Partners) Serve(ctx context.Context, listener net.Listener) error {
	listener, inside := p.wrapListener(listener)
	server := grpc.NewServer(
		grpc.Creds(inside),
		grpc.MaxRecvMsgSize(transport.MaxMessage), grpc.MaxSendMsgSize(transport.MaxMessage),
		grpc.MaxConcurrentStreams(transport.MaxStreams), grpc.MaxHeaderListSize(16<<10),
		grpc.ConnectionTimeout(transport.OpenTimeout),
		grpc.KeepaliveParams(keepalive.ServerParameters{
			Time: transport.KeepaliveTime, Timeout: transport.KeepaliveTimeout, MaxConnectionIdle: time.Minute,
		}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{
			MinTime: transport.KeepaliveMinTime, PermitWithoutStream: true,
		}),
		grpc.WaitForHandlers(true),
	)
	witnessv1.RegisterPartnerServiceServer(server, &partnerServer{partners: p})
	healthy := health.NewServer()
	healthy.SetServingStatus(witnessv1.PartnerService_ServiceDesc.ServiceName, healthv1.HealthCheckResponse_SERVING)
	healthv1.RegisterHealthServer(server, healthy)

	address := listener.Addr()
	stop := context.AfterFunc(ctx, server.Stop)
	defer stop()
	err := server.Serve(listener)
	server.Stop()
	if ctx.Err() != nil {
		return nil
	}
	return fmt.Errorf("serve partners on %v: %w", address, err)
}

// partnerServer is the server side of partner links.
type partnerServer struct {
	witnessv1.UnimplementedPartnerServiceServer
	partners *Partners
}

// Link receives one partner's requests. Another goroutine answers them in order. A newer request replaces a
// queued one, because a stale request is not worth a lease.
func (a *partnerServer) Link(stream linkServer) error {
	who, err := a.partners.admitLink(stream.Context())
	if err != nil {
		return err
	}
	defer a.partners.releaseLink(who)
	ctx, cancel := context.WithCancel(stream.Context())
	requests := transport.NewOutbox[*witnessv1.LinkRequest]()
	var answering sync.WaitGroup
	answering.Go(func() { a.answerRequests(ctx, stream, requests) })
	err = a.receiveRequests(stream, who, requests)
	cancel()
	answering.Wait()
	return err
}

type linkServer = grpc.BidiStreamingServer[witnessv1.LinkRequest, witnessv1.LinkResponse]

// receiveRequests returns when the stream ends or delivers an invalid request.
func (a *partnerServer) receiveRequests(
	stream linkServer, who *inboundPeer, requests transport.Outbox[*witnessv1.LinkRequest],
) error {
	var last *witnessv1.LinkRequest
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			if status.Code(err) == codes.ResourceExhausted {
				a.partners.options.OnTurnedAway(connlimit.Message)
			}
			return err // already a gRPC error
		}
		if who.proved && who.name != m.GetHost() {
			return status.Errorf(codes.PermissionDenied, "host %s claims to be host %q", who.name,
				wire.LimitText(m.GetHost()))
		}
		if err := a.partners.checkPartner(who); err != nil { // the partner may have been replaced
			return err
		}
		if err := a.checkRequest(m, last); err != nil {
			return status.Error(codes.InvalidArgument, err.Error())
		}
		requests.Put(m)
		last = m
		if wait := a.partners.countRequest(who); wait > 0 {
			// Apply backpressure, because all partners share the agent's loop.
			a.partners.options.OnTurnedAway(TurnedRequests)
			if clock.Sleep(stream.Context(), wait) != nil {
				return stream.Context().Err()
			}
		}
	}
}

// checkRequest rejects an invalid request. last is the previous request on the stream, or nil.
func (a *partnerServer) checkRequest(m, last *witnessv1.LinkRequest) error {
	if err := cmp.Or(transport.CheckName("host", m.GetHost()), transport.CheckName("start", m.GetStart())); err != nil {
		return err
	}
	switch {
	case m.GetHost() == a.partners.options.Host:
		return transport.Malformed("%s is the name of this host: two agents use it", m.GetHost())
	case last != nil && (m.GetHost() != last.GetHost() || m.GetStart() != last.GetStart()):
		return transport.Malformed("the link of host %s carries a request from %s", last.GetHost(), m.GetHost())
	case m.GetSequence() <= last.GetSequence():
		return transport.Malformed("request %d after request %d", m.GetSequence(), last.GetSequence())
	}
	return transport.CheckPairs(m.GetPairs())
}

// answerRequests passes requests to the agent one at a time, and sends the responses.
func (a *partnerServer) answerRequests(
	ctx context.Context, stream linkServer, requests transport.Outbox[*witnessv1.LinkRequest],
) {
	for {
		select {
		case m := <-requests:
			response, err := a.callHandler(ctx, m)
			if err != nil {
				a.partners.options.Logger.DebugContext(ctx, "partner's request dropped",
					"host", m.GetHost(), "error", err)
				continue
			}
			if stream.Send(response) != nil {
				return // receiveRequests gets the stream's error
			}
		case <-ctx.Done():
			return
		}
	}
}

func (a *partnerServer) callHandler(ctx context.Context, m *witnessv1.LinkRequest) (*witnessv1.LinkResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, handlerTimeout)
	defer cancel()
	says, err := a.partners.options.OnAsk(ctx, m.GetHost(), transport.DecodePartnerPairs(m.GetPairs()))
	if err != nil {
		return nil, err
	}
	o := a.partners.options
	return &witnessv1.LinkResponse{
		Host: wire.ToUTF8(o.Host), Start: wire.ToUTF8(o.Start), Sequence: m.GetSequence(),
		Pairs: transport.EncodePartnerPairs(says), HighestSequence: a.partners.recordSequence(m),
	}, nil
}

// recordSequence notes a peer's request, and returns the sequence of a later one that arrived before it, or 0.
func (p *Partners) recordSequence(m *witnessv1.LinkRequest) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, known := p.peers[m.GetHost()]; !known {
		return 0
	}
	received := p.received[m.GetHost()]
	higher := received.Record(m.GetStart(), m.GetSequence())
	p.received[m.GetHost()] = received
	return higher
}
