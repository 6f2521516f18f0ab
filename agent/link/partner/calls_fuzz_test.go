package partner

import (
	"slices"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/agent/routing/vip"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// FuzzCalls sends arbitrary requests: Describe succeeds or explains its error, and Password never serves an
// unauthenticated caller.
func FuzzCalls(f *testing.F) {
	for _, m := range []*witnessv1.DescribeRequest{
		{}, {Pair: "p-1"}, {Pair: "p-1", Known: []byte{1, 2, 3}}, {Pair: "../p", Known: make([]byte, 1000)},
	} {
		body, err := proto.Marshal(m)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(body)
	}
	client := serveLink(f, &loop{})
	f.Fuzz(func(t *testing.T, body []byte) {
		m := &witnessv1.DescribeRequest{}
		if proto.Unmarshal(body, m) != nil {
			return
		}
		_, err := client.Describe(t.Context(), m)
		switch status.Code(err) {
		case codes.OK, codes.InvalidArgument, codes.ResourceExhausted:
		default:
			t.Fatalf("%v is answered with %v", m, err)
		}
		_, err = client.Password(t.Context(), &witnessv1.PasswordRequest{Pair: m.GetPair()})
		switch status.Code(err) {
		case codes.Unauthenticated, codes.InvalidArgument, codes.ResourceExhausted:
		default:
			t.Fatalf("%v: the request for the password is answered with %v", m, err)
		}
		_, err = client.ReadCatalog(t.Context(), &witnessv1.ReadCatalogRequest{Pair: m.GetPair(), Request: m.GetKnown()})
		switch status.Code(err) {
		case codes.Unimplemented, codes.InvalidArgument, codes.ResourceExhausted:
		default:
			t.Fatalf("%v: the request for the catalog is answered with %v", m, err)
		}
		_, err = client.ServerCertificate(t.Context(), &witnessv1.ServerCertificateRequest{Pair: m.GetPair()})
		switch status.Code(err) {
		case codes.Unimplemented, codes.InvalidArgument, codes.ResourceExhausted:
		default:
			t.Fatalf("%v: the request for the certificate is answered with %v", m, err)
		}
	})
}

// FuzzClients decodes arbitrary responses of WatchClients, whose request is empty. The list is valid and bounded, and
// survives another encoding.
func FuzzClients(f *testing.F) {
	address := []byte{192, 0, 2, 1}
	for _, m := range []*witnessv1.ClientConnections{
		{ServerAddress: address, ServerPort: 5432, ClientAddress: address, ClientPorts: []uint32{1, 2, 1 << 16}},
		{ServerAddress: address, ClientAddress: address[1:], ClientPorts: []uint32{1}},
		{ServerAddress: address, ClientAddress: make([]byte, 16), ClientPorts: make([]uint32, vip.MaxTickles+1)},
	} {
		body, err := proto.Marshal(&witnessv1.WatchClientsResponse{Clients: []*witnessv1.ClientConnections{m}})
		if err != nil {
			f.Fatal(err)
		}
		f.Add(body)
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		m := &witnessv1.WatchClientsResponse{}
		if proto.Unmarshal(body, m) != nil {
			return
		}
		list := decodeClients(m.GetClients())
		invalid := func(c vip.Connection) bool { return !c.Server.IsValid() || !c.Client.IsValid() }
		if len(list) > vip.MaxTickles || slices.ContainsFunc(list, invalid) ||
			!slices.Equal(decodeClients(encodeClients(list)), list) {
			t.Fatalf("%v is decoded as %v", m, list)
		}
	})
}
