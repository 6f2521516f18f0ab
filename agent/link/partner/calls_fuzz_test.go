package partner

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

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
	})
}
