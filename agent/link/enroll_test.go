package link_test

import (
	"context"
	"crypto/sha256"
	"encoding/pem"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/internal/identity"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/identitytest"
)

// fakeSigner is a node that serves certificate requests.
type fakeSigner struct {
	witnessv1.UnimplementedEnrollServiceServer
	refusal error
	asked   list[string]
}

func (o *fakeSigner) Enroll(_ context.Context, m *witnessv1.EnrollRequest) (*witnessv1.EnrollResponse, error) {
	o.asked.add(m.GetHost())
	return &witnessv1.EnrollResponse{Certificate: "certificate", Authority: "authorities"}, o.refusal
}

func (o *fakeSigner) Renew(context.Context, *witnessv1.RenewRequest) (*witnessv1.RenewResponse, error) {
	o.asked.add("renew")
	return &witnessv1.RenewResponse{Certificate: "certificate"}, o.refusal
}

func refused(code codes.Code, reason string) error {
	s, err := status.New(code, "because").WithDetails(&errdetails.ErrorInfo{Reason: reason, Domain: "witnessd"})
	if err != nil {
		panic(err)
	}
	return s.Err()
}

// TestNextNodeIsAsked: an error from a temporarily unavailable node is not definitive.
func TestNextNodeIsAsked(t *testing.T) {
	for _, tt := range []struct {
		name    string
		refusal error
		want    string // of the error; "": the second node has signed
	}{
		{"no leader", refused(codes.Unavailable, "NO_LEADER"), ""},
		{"being stopped", refused(codes.Unavailable, "STOPPING"), ""},
		{"of an older release", status.Error(codes.Unimplemented, "unknown service"), ""},
		{"refused", refused(codes.FailedPrecondition, "TOKEN_UNKNOWN"), "n1:7401: because (TOKEN_UNKNOWN)"},
		{"no CA", refused(codes.FailedPrecondition, "NO_AUTHORITY"), "n1:7401: because (NO_AUTHORITY)"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n, house := newNetwork(), identitytest.New(t, "house")
				first, second := &fakeSigner{refusal: tt.refusal}, &fakeSigner{}
				for address, o := range map[string]*fakeSigner{"n1:7401": first, "n2:7401": second} {
					listener, creds := identitytest.WrapListener(n.listen(address), house.Keeper(identity.Node, address[:2]), nil)
					server := grpc.NewServer(creds)
					witnessv1.RegisterEnrollServiceServer(server, o)
					go func() { _ = server.Serve(listener) }()
					defer server.Stop()
				}
				endpoints := []string{"off:7401", "n1:7401", "n2:7401"}
				block, _ := pem.Decode(house.CertPEM())
				token := identity.Token{ID: "id", Secret: "secret", Authority: sha256.Sum256(block.Bytes)}
				certificate, authorities, enrolled := link.Enroll(t.Context(), endpoints, n.dial, token, "db1", nil)
				who := house.Keeper(identity.Host, "db1")
				renewal, renewed := link.Renew(t.Context(), endpoints, n.dial, who, nil)
				if tt.want == "" {
					if err := errors.Join(enrolled, renewed); err != nil {
						t.Fatal(err)
					}
					expect(t, "got", string(certificate)+string(authorities)+string(renewal), "certificateauthoritiescertificate")
					expect(t, "the second was asked", second.asked.all(), []string{"db1", "renew"})
					return
				}
				for _, err := range []error{enrolled, renewed} {
					if err == nil || !strings.Contains(err.Error(), tt.want) {
						t.Errorf("got %v, want %q", err, tt.want)
					}
				}
				expect(t, "no CA", errors.Is(renewed, link.NoAuthority), strings.Contains(tt.want, "AUTHORITY"))
				expect(t, "the second was asked", len(second.asked.all()), 0)
			})
		})
	}
}
