package link

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/witnessd/witnessd/agent/link/transport"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/sys/resolver"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Enroll presents a token to each node in turn until one signs the request. It returns the certificate and the
// node's trusted CAs as PEM.
func Enroll(
	ctx context.Context, endpoints []string, dial transport.DialFunc, token identity.Token, host string, request []byte,
) (certificate, authorities []byte, err error) {
	call := func(ctx context.Context, c witnessv1.EnrollServiceClient) error {
		m, err := c.Enroll(ctx, &witnessv1.EnrollRequest{Token: token.String(), Host: host, Request: string(request)})
		certificate = []byte(m.GetCertificate())
		authorities = []byte(m.GetAuthority())
		return err
	}
	return certificate, authorities, tryEach(ctx, endpoints, dial, identity.Enrolling(token.Authority), call)
}

// Renew asks each node in turn to sign the request, authenticating as who.
func Renew(
	ctx context.Context, endpoints []string, dial transport.DialFunc, who *identity.Keeper, request []byte,
) (certificate []byte, err error) {
	call := func(ctx context.Context, c witnessv1.EnrollServiceClient) error {
		m, err := c.Renew(ctx, &witnessv1.RenewRequest{Request: string(request)})
		certificate = []byte(m.GetCertificate())
		return err
	}
	return certificate, tryEach(ctx, endpoints, dial, who.Dialer(identity.Only(identity.Node)), call)
}

// ListOwnPairs asks each node in turn for the pairs of the host who.
func ListOwnPairs(
	ctx context.Context, endpoints []string, who *identity.Keeper,
) ([]*witnessv1.OwnPair, error) {
	m, err := queryOwnPairs(ctx, endpoints, who)
	return m.GetPairs(), err
}

// HasPair asks one node whether the host who is in a pair that has formed, or was restored from a backup.
func HasPair(ctx context.Context, endpoint string, who *identity.Keeper) (bool, error) {
	m, err := queryOwnPairs(ctx, []string{endpoint}, who)
	return len(m.GetPairs())+len(m.GetRestoredPairs()) > 0, err
}

func queryOwnPairs(
	ctx context.Context, endpoints []string, who *identity.Keeper,
) (m *witnessv1.ListOwnPairsResponse, err error) {
	call := func(ctx context.Context, c witnessv1.EnrollServiceClient) (err error) {
		m, err = c.ListOwnPairs(ctx, &witnessv1.ListOwnPairsRequest{})
		return err
	}
	err = tryEach(ctx, endpoints, nil, who.Dialer(identity.Only(identity.Node)), call)
	return m, err
}

// Refused is the machine-readable reason for a refusal.
type Refused string

func (r Refused) Error() string { return string(r) }

// NoAuthority means that the witness has no CA, so certificates are issued manually.
const NoAuthority Refused = "NO_AUTHORITY"

// tryEach tries the endpoints until one succeeds or refuses definitively. An error from a node that has no leader
// or is stopping is not definitive.
func tryEach(
	ctx context.Context, endpoints []string, dial transport.DialFunc, who credentials.TransportCredentials,
	call func(context.Context, witnessv1.EnrollServiceClient) error,
) error {
	if dial == nil {
		names := resolver.Prepare(ctx, endpoints...)
		defer names.Close()
		dial = transport.DialWith(names)
	}
	var all []error
	for _, endpoint := range endpoints {
		err := transport.CallOnce(ctx, endpoint, dial, who, func(ctx context.Context, c *grpc.ClientConn) error {
			return call(ctx, witnessv1.NewEnrollServiceClient(c))
		})
		if err == nil {
			return nil
		}
		reason, detail, refused := transport.ClassifyError(err)
		all = append(all, fmt.Errorf("%s: %s (%w)", endpoint, detail, Refused(reason)))
		if refused && reason != ReasonTLS { // a TLS failure concerns only that node
			break
		}
	}
	return errors.Join(all...)
}
