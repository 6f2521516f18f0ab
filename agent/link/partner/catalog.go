package partner

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/witnessd/witnessd/internal/protocol/wire"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// catalogTimeout bounds one ReadCatalog. Engines answer in pages that take a few seconds at most.
const catalogTimeout = time.Minute

// ReadCatalog passes a request to the engine of a partner. It returns [errors.ErrUnsupported] only if that agent has
// said that it does not know the call.
func (p *Partners) ReadCatalog(ctx context.Context, host, pair string, request []byte) ([]byte, error) {
	conn := p.awaitLink(ctx, host)
	if conn == nil {
		return nil, fmt.Errorf("ask the agent of %s for its catalog: %w", host, errNoLink)
	}
	ctx, cancel := context.WithTimeout(ctx, catalogTimeout)
	defer cancel()
	m, err := witnessv1.NewPartnerServiceClient(conn).ReadCatalog(ctx,
		&witnessv1.ReadCatalogRequest{Pair: wire.ToUTF8(pair), Request: request})
	switch {
	case status.Code(err) == codes.Unimplemented:
		return nil, fmt.Errorf("ask the agent of %s for its catalog: %w", host, errors.ErrUnsupported)
	case err != nil:
		return nil, fmt.Errorf("ask the agent of %s for its catalog: %s", host, status.Convert(err).Message())
	}
	return m.GetResponse(), nil
}

// ReadCatalog serves partners only.
func (a *partnerServer) ReadCatalog(
	ctx context.Context, m *witnessv1.ReadCatalogRequest,
) (*witnessv1.ReadCatalogResponse, error) {
	who, err := a.admitCall(ctx, m.GetPair())
	if err != nil {
		return nil, err
	}
	a.partners.releaseLink(who) // Slow calls of several pairs must not keep out the link that carries the leases.
	read := a.partners.options.OnReadCatalog
	if read == nil {
		return nil, status.Error(codes.Unimplemented, "this agent reads no catalogs")
	}
	ctx, cancel := context.WithTimeout(ctx, catalogTimeout)
	defer cancel()
	response, err := read(ctx, who.name, m.GetPair(), m.GetRequest())
	if err != nil {
		return nil, status.Error(codes.FailedPrecondition, wire.ToUTF8(err.Error()))
	}
	return &witnessv1.ReadCatalogResponse{Response: response}, nil
}
