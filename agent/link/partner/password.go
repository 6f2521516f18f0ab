package partner

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/witnessd/witnessd/agent/link/transport"
	"github.com/witnessd/witnessd/internal/protocol/wire"
	"github.com/witnessd/witnessd/internal/sys/clock"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Password fetches the replication password from a partner. The password never appears in errors or logs.
func (p *Partners) Password(ctx context.Context, host, pair string) (string, error) {
	conn := p.awaitLink(ctx, host)
	if conn == nil {
		return "", fmt.Errorf("ask the agent of %s for the replication password: %w", host, errNoLink)
	}
	ctx, cancel := context.WithTimeout(ctx, transport.OpenTimeout)
	defer cancel()
	m, err := witnessv1.NewPartnerServiceClient(conn).Password(ctx,
		&witnessv1.PasswordRequest{Pair: wire.ToUTF8(pair)})
	if err != nil {
		return "", fmt.Errorf("ask the agent of %s for the replication password: %w", host, err)
	}
	return string(m.GetPassword()), nil
}

const (
	linkWaitTimeout  = time.Second
	linkPollInterval = 10 * time.Millisecond
)

// awaitLink is like linkTo, but waits for a moment. A replica starts to follow a new primary while its link to that
// host is still being opened.
func (p *Partners) awaitLink(ctx context.Context, host string) grpc.ClientConnInterface {
	ctx, cancel := context.WithTimeout(ctx, linkWaitTimeout)
	defer cancel()
	for {
		if conn := p.linkTo(host); conn != nil || clock.Sleep(ctx, linkPollInterval) != nil {
			return conn
		}
	}
}

// Password serves authenticated partners only.
func (a *partnerServer) Password(
	ctx context.Context, m *witnessv1.PasswordRequest,
) (*witnessv1.PasswordResponse, error) {
	who, err := a.admitCall(ctx, m.GetPair())
	if err != nil {
		return nil, err
	}
	defer a.partners.releaseLink(who)
	if !who.proved {
		return nil, status.Error(codes.Unauthenticated, "passwords are not shared without TLS (--insecure)")
	}
	return &witnessv1.PasswordResponse{Password: []byte(a.partners.options.OnPassword(who.name, m.GetPair()))}, nil
}
