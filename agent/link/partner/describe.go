package partner

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/witnessd/witnessd/agent/link/transport"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/protocol/wire"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// MaxDescription limits an instance's description, in bytes. It fits a pg_hba.conf with a few thousand rules.
const MaxDescription = 512 << 10

// Description is the configuration that a partner's engine has reported.
type Description struct {
	Text  []byte // nil if there is none
	stamp []byte // hash of Text, used like an ETag
}

// stampOf returns a description's hash.
func stampOf(text []byte) []byte {
	if len(text) == 0 {
		return nil
	}
	sum := sha256.Sum256(text)
	return sum[:8]
}

// Describe fetches a partner's description over the existing link. It returns known if that is still current, so
// polling costs only a few bytes.
func (p *Partners) Describe(ctx context.Context, host, pair string, known Description) (Description, error) {
	conn := p.linkTo(host)
	if conn == nil {
		return Description{}, fmt.Errorf("ask %s for its configuration: %w", host, errNoLink)
	}
	return fetchDescription(ctx, conn, pair, known)
}

// linkTo returns the connection to a partner, or nil if the link is down.
func (p *Partners) linkTo(host string) grpc.ClientConnInterface {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c := p.callers[host]; c != nil && c.out != nil {
		return c.conn
	}
	return nil
}

// Describe fetches a description from the agent at an address, for callers without a link.
func Describe(
	ctx context.Context, endpoint string, dial transport.DialFunc, who *identity.Keeper, accept identity.Accept,
	pair string,
) (Description, error) {
	if dial == nil {
		dial = transport.DialTCP
	}
	var found Description
	err := transport.CallOnce(ctx, endpoint, dial, who.Dialer(accept),
		func(ctx context.Context, c *grpc.ClientConn) error {
			var err error
			found, err = fetchDescription(ctx, c, pair, Description{})
			return err
		})
	if err != nil {
		_, detail, _ := transport.ClassifyError(err)
		return Description{}, fmt.Errorf("ask %s for its configuration: %s", endpoint, detail)
	}
	return found, nil
}

// HasLeft reports whether the agent at an address confirms that it shares no pair with this host. That agent may belong
// to any host, because the address may have been reused.
func (p *Partners) HasLeft(ctx context.Context, address, pair string) bool {
	who := p.options.Identity.Dialer(identity.Only(identity.Host))
	err := transport.CallOnce(ctx, address, p.options.Dial, who, func(ctx context.Context, c *grpc.ClientConn) error {
		_, err := fetchDescription(ctx, c, pair, Description{})
		return err
	})
	if err == nil {
		return false
	}
	reason, _, _ := transport.ClassifyError(err)
	return reason == transport.ReasonNotPartner
}

func fetchDescription(
	ctx context.Context, conn grpc.ClientConnInterface, pair string, known Description,
) (Description, error) {
	ctx, cancel := context.WithTimeout(ctx, transport.OpenTimeout)
	defer cancel()
	m, err := witnessv1.NewPartnerServiceClient(conn).Describe(ctx,
		&witnessv1.DescribeRequest{Pair: wire.ToUTF8(pair), Known: known.stamp},
		grpc.MaxCallRecvMsgSize(MaxDescription+1024))
	switch {
	case status.Code(err) == codes.Unimplemented:
		return Description{}, nil
	case err != nil:
		return Description{}, err
	case len(m.GetStamp()) > 0 && bytes.Equal(m.GetStamp(), known.stamp):
		return known, nil
	}
	return Description{Text: m.GetDescription(), stamp: stampOf(m.GetDescription())}, nil
}

// Describe serves partners only.
func (a *partnerServer) Describe(
	ctx context.Context, m *witnessv1.DescribeRequest,
) (*witnessv1.DescribeResponse, error) {
	who, err := a.admitCall(ctx, m.GetPair())
	if err != nil {
		return nil, err
	}
	defer a.partners.releaseLink(who)
	says := a.partners.options.OnDescribe(who.name, m.GetPair())
	if len(says) > MaxDescription {
		return nil, status.Errorf(codes.ResourceExhausted, "the description is %d bytes, more than %d", len(says),
			MaxDescription)
	}
	answer := &witnessv1.DescribeResponse{Stamp: stampOf(says)}
	if !bytes.Equal(answer.Stamp, m.GetKnown()) {
		answer.Description = says
	}
	return answer, nil
}

// admitCall authorizes and rate-limits a unary call. On success, the caller must call releaseLink.
func (a *partnerServer) admitCall(ctx context.Context, pair string) (*inboundPeer, error) {
	who, err := a.partners.admitLink(ctx)
	if err != nil {
		return nil, err
	}
	if a.partners.countRequest(who) > 0 {
		a.partners.options.OnTurnedAway(TurnedRequests)
		err = status.Error(codes.ResourceExhausted, "rate limit exceeded")
	} else if bad := transport.CheckName("the pair's id", pair); bad != nil {
		err = status.Error(codes.InvalidArgument, bad.Error())
	}
	if err != nil {
		a.partners.releaseLink(who)
		return nil, err
	}
	return who, nil
}
