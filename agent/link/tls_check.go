package link

import (
	"context"
	"errors"
	"net"

	"google.golang.org/grpc"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/witnessd/witnessd/agent/link/transport"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/sys/resolver"
)

// CheckTLS tests whether this host and an endpoint accept each other's certificates. It makes a health check call
// after the handshake, because in TLS 1.3 only the first response shows a rejection. serves is the peer's health,
// and do is the remedy for a certificate error.
func CheckTLS(
	ctx context.Context, endpoint string, dial transport.DialFunc, who *identity.Keeper, accept identity.Accept,
) (serves bool, do string, err error) {
	if dial == nil {
		dial = transport.DialTCP
	}
	raw, err := dial(ctx, endpoint) // dial here, because gRPC would obscure the error
	if err != nil {
		return false, "", err
	}
	defer raw.Close()
	dial = func(context.Context, string) (net.Conn, error) { return raw, nil }
	err = transport.CallOnce(ctx, endpoint, dial, who.Dialer(accept), func(ctx context.Context, c *grpc.ClientConn) error {
		m, err := healthv1.NewHealthClient(c).Check(ctx, &healthv1.HealthCheckRequest{})
		serves = m.GetStatus() == healthv1.HealthCheckResponse_SERVING
		return err
	})
	if err == nil {
		return serves, "", nil
	}
	if wrong, ok := errors.AsType[*transport.TLSError](err); ok {
		do = wrong.Remedy
	}
	_, detail, _ := transport.ClassifyError(err)
	return false, do, errors.New(detail)
}

// memberService is the name under which a node's health service reports whether the node is a member of a witness.
const memberService = "witness.member"

// IsNoMember reports whether the node at an endpoint was removed or is waiting for node add. It returns false for
// a node of an older release.
func IsNoMember(ctx context.Context, endpoint string, who *identity.Keeper) bool {
	var m *healthv1.HealthCheckResponse
	node := who.Dialer(identity.Only(identity.Node))
	dial := transport.DialWith(resolver.FromContext(ctx))
	err := transport.CallOnce(ctx, endpoint, dial, node, func(ctx context.Context, c *grpc.ClientConn) (err error) {
		m, err = healthv1.NewHealthClient(c).Check(ctx, &healthv1.HealthCheckRequest{Service: memberService})
		return err
	})
	return err == nil && m.GetStatus() == healthv1.HealthCheckResponse_NOT_SERVING
}
