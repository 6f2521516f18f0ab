package rpc

import (
	"context"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/internal/protocol"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/convert"
)

// overtaken is a term that changes a pair between a read and the request based on it.
type overtaken struct {
	*quickTerm
	between func()
}

func (o *overtaken) currentTerm() (Term, <-chan struct{}) { return o, o.done }

func (o *overtaken) ReadPairs(ctx context.Context, nameOrID string) ([]leader.PairSnapshot, error) {
	all, err := o.quickTerm.ReadPairs(ctx, nameOrID)
	if f := o.between; f != nil {
		o.between = nil
		f()
	}
	return all, err
}

// TestPolicyOvertaken: a partial policy update is merged with the pair's current policy, not with the one read
// earlier.
func TestPolicyOvertaken(t *testing.T) {
	b := newBench(t)
	patient, _ := pair.ProfilePolicy("patient")
	now := func() pair.Record { r, _ := b.term.ledger.PairByName("sales"); return r }
	apply := func(body pair.Body) {
		if r := b.term.applyCommand(now().ID, body); r.Refusal != nil {
			t.Fatal(r.Refusal)
		}
	}
	toPatient := func() { apply(pair.SetPolicy{Policy: patient}) }
	again := func() { // another pair of that name, of the same revision
		spec := pair.Create{Name: "sales", Primary: "a", Mode: pair.ModeAutomatic, Policy: patient, Members: now().Members}
		apply(pair.StartProcedure{Procedure: pair.Procedure{ID: "p1", Kind: pair.KindRemove, Step: pair.StepUnmanage,
			Epoch: now().Epoch, Target: "b", Timeout: time.Minute}})
		apply(pair.Remove{Cause: "test"})
		for _, body := range []pair.Body{spec, pair.Begin{}, pair.Arm{Host: "a"}} {
			if r := b.term.applyCommand("id-sales-2", body); r.Refusal != nil {
				t.Fatal(r.Refusal)
			}
		}
	}
	for _, c := range []struct {
		what    string
		between func()
		expect  func(before protocol.Revision) protocol.Revision
		reason  pair.Reason
	}{
		{"any revision", toPatient, func(protocol.Revision) protocol.Revision { return 0 }, ""},
		{"the revision before", toPatient, func(r protocol.Revision) protocol.Revision { return r }, pair.ReasonStaleRevision},
		{"the revision to come", toPatient, func(r protocol.Revision) protocol.Revision { return r + 1 }, pair.ReasonStaleRevision},
		{"another pair of that name", again, func(protocol.Revision) protocol.Revision { return 0 }, ""},
	} {
		b.reset(t)
		term := &overtaken{b.term, c.between}
		options := b.term.serverOptions()
		options.Leading = term.currentTerm
		before := now()
		_, err := New(options).admin.SetPolicy(t.Context(), &witnessv1.SetPolicyRequest{
			Pair: "sales", Policy: &witnessv1.Policy{ReleaseTimeout: durationpb.New(17 * time.Second)},
			ExpectedRevision: uint64(c.expect(before.Revision)),
		})
		want := patient
		if c.reason == "" {
			want.ReleaseTimeout, want.Profile = 17*time.Second, convert.CustomProfile
		} else if c.expect(before.Revision) != before.Revision {
			want = before.Policy // refused at the first read, before anything happened
		}
		if term.between != nil {
			t.Errorf("%s: nothing happened in between", c.what)
		}
		if got := now().Policy; apierr.ReasonOf(err) != c.reason || (c.what != "the revision to come" && got != want) {
			t.Errorf("%s: refused as %q (%v), policy %+v; want %q, %+v", c.what, apierr.ReasonOf(err), err, got, c.reason, want)
		}
	}
}

func TestReplicaAndHealthChangesAreAccepted(t *testing.T) {
	b := newBench(t)
	policy := &witnessv1.Policy{
		SpareAfter: durationpb.New(time.Minute), LeaveSick: new(true), MirrorLagTimeout: durationpb.New(time.Minute),
	}
	members := []*witnessv1.Member{{Host: "c", Instance: "copies"}, {Host: "d", Instance: "db"}}
	for method, request := range map[string]proto.Message{
		"SetReplica":    &witnessv1.SetReplicaRequest{Pair: "copies", Replica: &witnessv1.Replica{Member: members[0], Spare: true}},
		"RemoveReplica": &witnessv1.RemoveReplicaRequest{Pair: "copies", Host: "c"},
		"SetPolicy":     &witnessv1.SetPolicyRequest{Pair: "sales", Policy: policy},
		"CreatePair":    &witnessv1.CreatePairRequest{Name: "crm", Members: members, Primary: "c", Policy: policy},
	} {
		b.reset(t)
		if err := b.call("/witness.v1.AdminService/"+method, request); err != nil {
			t.Errorf("%s: %v", method, err)
		}
	}
}
