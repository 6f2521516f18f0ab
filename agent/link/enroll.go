package link

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/proto/identity"
)

// Enroll shows a token to one node after the other until one signs the request, and returns the certificate and those
// of the authorities that the node trusts, PEM.
func Enroll(
	ctx context.Context, endpoints []string, dial dialFunc, token identity.Token, host string, request []byte,
) (certificate, authorities []byte, err error) {
	call := func(ctx context.Context, c witnessv1.EnrollServiceClient) error {
		m, err := c.Enroll(ctx, &witnessv1.EnrollRequest{Token: token.String(), Host: host, Request: string(request)})
		certificate, authorities = []byte(m.GetCertificate()), []byte(m.GetAuthority())
		return err
	}
	return certificate, authorities, tryEach(ctx, endpoints, dial, identity.Enrolling(token.Authority), call)
}

// Renew asks one node after the other until one signs the request for the host that who proves.
func Renew(
	ctx context.Context, endpoints []string, dial dialFunc, who *identity.Keeper, request []byte,
) (certificate []byte, err error) {
	call := func(ctx context.Context, c witnessv1.EnrollServiceClient) error {
		m, err := c.Renew(ctx, &witnessv1.RenewRequest{Request: string(request)})
		certificate = []byte(m.GetCertificate())
		return err
	}
	return certificate, tryEach(ctx, endpoints, dial, who.Dialer(identity.Only(identity.Node)), call)
}

// Refused is the reason of a refusal, for programs.
type Refused string

func (r Refused) Error() string { return string(r) }

// NoAuthority says that the witness signs nothing: its certificates are made by hand.
const NoAuthority Refused = "NO_AUTHORITY"

// tryEach tries the endpoints in turn until one has done it, or has said the witness's last word. A node that knows of
// no leader or is being stopped speaks for itself only.
func tryEach(
	ctx context.Context, endpoints []string, dial dialFunc, who credentials.TransportCredentials,
	call func(context.Context, witnessv1.EnrollServiceClient) error,
) error {
	if dial == nil {
		dial = dialTCP
	}
	var all []error
	for _, endpoint := range endpoints {
		err := once(ctx, endpoint, dial, who, func(ctx context.Context, c *grpc.ClientConn) error {
			return call(ctx, witnessv1.NewEnrollServiceClient(c))
		})
		if err == nil {
			return nil
		}
		reason, detail, refused := explain(err)
		all = append(all, fmt.Errorf("%s: %s (%w)", endpoint, detail, Refused(reason)))
		if refused && reason != ReasonTLS { // which is that node's word, or this host's about it
			break
		}
	}
	return errors.Join(all...)
}

// once makes one call on a connection of its own.
func once(
	ctx context.Context, endpoint string, dial dialFunc, who credentials.TransportCredentials,
	call func(context.Context, *grpc.ClientConn) error,
) error {
	obstacle := &identity.Obstacle{}
	conn, err := grpc.NewClient(target(endpoint),
		dialOptions(dial, obstacle.Noting(who, judge), withPartners().pings)...)
	if err != nil {
		return err
	}
	defer conn.Close() // what was asked for is here, or is not
	ctx, cancel := context.WithTimeout(ctx, 2*openTimeout)
	defer cancel()
	return instead(obstacle, call(ctx, conn))
}
