package rpc

import (
	"testing"

	"google.golang.org/protobuf/proto"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
)

func TestDiscardNeedsEveryNode(t *testing.T) {
	b := newBench(t)
	for method, request := range map[string]proto.Message{
		"SetPolicy":  &witnessv1.SetPolicyRequest{Pair: "sales", Policy: &witnessv1.Policy{DisposableTables: new("*")}},
		"Switchover": &witnessv1.SwitchoverRequest{Pair: "sales", AcceptDiscard: true},
	} {
		method = "/witness.v1.AdminService/" + method
		b.reset(t)
		if err := b.call(method, request); apierr.ReasonOf(err) != apierr.ReasonNodeBehind {
			t.Errorf("%s before the upgrade: %v", method, err)
		}
		b.term.raiseLevel()
		if err := b.call(method, request); apierr.ReasonOf(err) == apierr.ReasonNodeBehind {
			t.Errorf("%s after the upgrade: %v", method, err)
		}
	}
}
