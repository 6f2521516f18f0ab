package partner

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/witnessd/witnessd/agent/link/transport"
	"github.com/witnessd/witnessd/internal/protocol/wire"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// ServerCertificate fetches the certificates of a partner's database. It returns [errors.ErrUnsupported] only if that
// agent has answered that it does not know the call, so no failure can pass for a reason to connect unverified.
func (p *Partners) ServerCertificate(ctx context.Context, host, pair string) ([]byte, error) {
	const action = "ask the agent of %s for its database's certificate: %w"
	conn := p.awaitLink(ctx, host)
	if conn == nil {
		return nil, fmt.Errorf(action, host, errNoLink)
	}
	ctx, cancel := context.WithTimeout(ctx, transport.OpenTimeout)
	defer cancel()
	m, err := witnessv1.NewPartnerServiceClient(conn).ServerCertificate(ctx,
		&witnessv1.ServerCertificateRequest{Pair: wire.ToUTF8(pair)})
	switch {
	case status.Code(err) == codes.Unimplemented:
		return nil, fmt.Errorf(action, host, errors.ErrUnsupported)
	case err != nil:
		return nil, fmt.Errorf(action, host, errors.New(status.Convert(err).Message()))
	}
	return m.GetCertificates(), nil
}

// ServerCertificate serves partners only.
func (a *partnerServer) ServerCertificate(
	ctx context.Context, m *witnessv1.ServerCertificateRequest,
) (*witnessv1.ServerCertificateResponse, error) {
	who, err := a.admitCall(ctx, m.GetPair())
	if err != nil {
		return nil, err
	}
	a.partners.releaseLink(who) // Slow calls of several pairs must not keep out the link that carries the leases.
	read := a.partners.options.OnServerCertificate
	if read == nil {
		return nil, status.Error(codes.Unimplemented, "this agent provides no certificates")
	}
	ctx, cancel := context.WithTimeout(ctx, transport.OpenTimeout)
	defer cancel()
	certificates, err := read(ctx, who.name, m.GetPair())
	if err != nil {
		return nil, status.Error(codes.FailedPrecondition, wire.ToUTF8(err.Error()))
	}
	return &witnessv1.ServerCertificateResponse{Certificates: certificates}, nil
}
