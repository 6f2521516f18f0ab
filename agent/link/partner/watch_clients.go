package partner

import (
	"context"
	"math"
	"net/netip"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/witnessd/witnessd/agent/link/transport"
	"github.com/witnessd/witnessd/agent/routing/vip"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/sys/clock"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

const (
	// listInterval is how often a primary lists its clients. The partner may not know a younger connection.
	listInterval = 250 * time.Millisecond
	// listDelayFactor extends that interval to a multiple of the time that listing takes, up to maxListInterval. The
	// kernel scans all of the host's sockets.
	listDelayFactor = 100
	maxListInterval = 2 * time.Second
	// resendInterval is how often an unchanged list is sent again, for a partner that learned of the pair late.
	resendInterval  = 10 * time.Second
	watchRetryDelay = time.Second
	// maxWatchesPerPartner allows for dead streams that keepalive has not yet closed.
	maxWatchesPerPartner = 4
)

type clientsStream = grpc.ServerStreamingClient[witnessv1.WatchClientsResponse]

// watchClients receives the partner's lists until ctx is canceled. It uses a TCP connection of its own, so that no
// lease waits behind a list.
func (c *partnerClient) watchClients(ctx context.Context) {
	o := &c.partners.options
	open := func(ctx context.Context, conn grpc.ClientConnInterface) (clientsStream, error) {
		return witnessv1.NewPartnerServiceClient(conn).WatchClients(ctx, &witnessv1.WatchClientsRequest{})
	}
	receive := func(_ context.Context, stream clientsStream, opened func(), _ context.CancelCauseFunc) error {
		opened()
		for {
			m, err := stream.Recv()
			if err != nil {
				return err
			}
			list := decodeClients(m.GetClients())
			for _, tracker := range o.Clients {
				tracker.Record(c.host, m.GetPair(), list)
			}
		}
	}
	for {
		who := o.Identity.Dialer(identity.Named(identity.Host, c.host))
		err := transport.RunConnection(ctx, c.address, o.Dial, who, transport.WithPartners(), open, receive)
		if status.Code(err) == codes.Unimplemented || clock.Sleep(ctx, watchRetryDelay) != nil {
			return // An older agent is asked again on the next link, which follows its upgrade.
		}
		o.Logger.DebugContext(ctx, "could not watch the partner's clients; retrying", "host", c.host, "error", err)
	}
}

// WatchClients serves partners only.
func (a *partnerServer) WatchClients(
	_ *witnessv1.WatchClientsRequest, stream grpc.ServerStreamingServer[witnessv1.WatchClientsResponse],
) error {
	who, err := a.partners.admitLink(stream.Context())
	if err != nil {
		return err
	}
	a.partners.releaseLink(who) // A watch must not take the place of a link.
	limit := int32(maxWatchesPerPartner)
	if !who.proved {
		limit = transport.MaxLinks
	}
	defer who.watches.Add(-1)
	if who.watches.Add(1) > limit {
		return status.Errorf(codes.ResourceExhausted, "connection limit reached: %d watches are open", limit)
	}
	sent := map[string][]vip.Connection{}
	resent := clock.Now()
	for delay := listInterval; ; {
		began := clock.Now()
		if began.Sub(resent) >= resendInterval {
			clear(sent)
			resent = began
		}
		for _, tracker := range a.partners.options.Clients {
			pair, list, ok := tracker.ListFor(who.name)
			if last, known := sent[pair]; !ok || (known && slices.Equal(last, list)) {
				continue
			}
			sent[pair] = list
			if err := stream.Send(&witnessv1.WatchClientsResponse{Pair: pair, Clients: encodeClients(list)}); err != nil {
				return err
			}
		}
		// The delay grows slowly, because a slow turn may only have waited for the CPU.
		delay = max(listInterval, min(listDelayFactor*clock.Now().Sub(began), delay+delay/8, maxListInterval))
		if err := clock.Sleep(stream.Context(), delay); err != nil {
			return status.FromContextError(err).Err()
		}
	}
}

func encodeClients(list []vip.Connection) (clients []*witnessv1.ClientConnections) {
	for _, group := range vip.GroupByClient(list) {
		m := &witnessv1.ClientConnections{
			ServerAddress: group[0].Server.Addr().AsSlice(), ServerPort: uint32(group[0].Server.Port()),
			ClientAddress: group[0].Client.Addr().AsSlice(),
		}
		for _, c := range group {
			m.ClientPorts = append(m.ClientPorts, uint32(c.Client.Port()))
		}
		clients = append(clients, m)
	}
	return clients
}

// decodeClients drops malformed connections, and those beyond the limit.
func decodeClients(clients []*witnessv1.ClientConnections) (list []vip.Connection) {
	decode := func(address []byte, port uint32) (netip.AddrPort, bool) {
		ip, ok := netip.AddrFromSlice(address)
		return netip.AddrPortFrom(ip.Unmap(), uint16(port)), ok && port <= math.MaxUint16
	}
	for _, m := range clients {
		server, valid := decode(m.GetServerAddress(), m.GetServerPort())
		for _, port := range m.GetClientPorts() {
			if client, ok := decode(m.GetClientAddress(), port); ok && valid && len(list) < vip.MaxTickles {
				list = append(list, vip.Connection{Server: server, Client: client})
			}
		}
	}
	return list
}
