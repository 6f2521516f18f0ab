package link

import (
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/link/transport"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// FuzzAnswer decodes an arbitrary answer. A pair that is not fully understood is ignored, and no accepted value
// can overflow an instant or let a primary accept writes forever.
func FuzzAnswer(f *testing.F) {
	policy := &witnessv1.Policy{Heartbeat: durationpb.New(time.Second), Lease: durationpb.New(3 * time.Second),
		Guard: durationpb.New(time.Second), MirrorTimeout: durationpb.New(time.Second)}
	for _, change := range []func(*witnessv1.PairAnswer){
		func(*witnessv1.PairAnswer) {}, func(p *witnessv1.PairAnswer) { p.Mute = true },
		func(p *witnessv1.PairAnswer) { p.Stage = 9 }, func(p *witnessv1.PairAnswer) { p.Policy = nil },
		func(p *witnessv1.PairAnswer) { p.Lease = &durationpb.Duration{Seconds: 1 << 62} },
		func(p *witnessv1.PairAnswer) { p.Procedure = &witnessv1.Procedure{Kind: 3, Step: 2, Epoch: 4} },
	} {
		p := &witnessv1.PairAnswer{Pair: "p-1", Name: "sales", Instance: "db", Stage: 2, Revision: 7, Epoch: 4,
			Primary: "db1",
			Mirror:  "db2", Right: 2, Mode: 1, Policy: policy, LongestLease: durationpb.New(3 * time.Second),
			Lease: durationpb.New(3 * time.Second)}
		change(p)
		body, err := proto.Marshal(&witnessv1.Answer{Sequence: 1, Term: 2, Pairs: []*witnessv1.PairAnswer{p},
			Removed: []string{"x"}})
		if err != nil {
			f.Fatal(err)
		}
		f.Add(body)
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		m := &witnessv1.Answer{}
		if proto.Unmarshal(body, m) != nil || checkAnswer(m) != nil {
			return
		}
		a, problems := decodeAnswer(m)
		if len(a.Pairs) > len(m.GetPairs()) || len(a.Pairs)+len(a.Removed)+len(problems) < len(m.GetPairs()) {
			t.Fatalf("%d pairs became %d, with %d problems", len(m.GetPairs()), len(a.Pairs), len(problems))
		}
		for _, p := range a.Pairs {
			s := p.Message
			if p.Pair == "" || s.Term != m.GetTerm() {
				t.Fatalf("%+v", p)
			}
			if p.Mute {
				if s.Lease != 0 || s.Epoch != 0 || s.Right != lease.RightUnknown {
					t.Fatalf("mute, but has %+v", s)
				}
				continue
			}
			if s.Lease < 0 || s.Lease > s.Longest || s.Longest > transport.MaxLength || s.Timing.Guard <= 0 ||
				s.Timing.Lease <= s.Timing.Guard || s.Right == lease.RightUnknown || s.Forming != (s.Epoch == 0) ||
				s.Epoch > 0 && s.Primary == "" {
				t.Fatalf("accepted %+v", s)
			}
		}
	})
}

// FuzzWelcome decodes an arbitrary Welcome. The agent learns no more nodes than a witness can have, and only
// valid addresses.
func FuzzWelcome(f *testing.F) {
	node := func(id, address string) *witnessv1.WitnessNode {
		return &witnessv1.WitnessNode{Id: id, ApiAddress: address}
	}
	many := &witnessv1.Welcome{Node: "n1"}
	for i := range 3 * transport.MaxNodes {
		many.Nodes = append(many.Nodes, node("n1", "n1:"+strings.Repeat("7", i+1)))
	}
	for _, m := range []*witnessv1.Welcome{
		{Node: "n1", Nodes: []*witnessv1.WitnessNode{node("n1", "n1:7401"), node("n2", "[::1]:7401")}}, many, {},
		{Nodes: []*witnessv1.WitnessNode{nil, node("", "n1:7401"), node("n1", ""), node("n1", ":"), node("n1", "n1")}},
		{Nodes: []*witnessv1.WitnessNode{node(strings.Repeat("n", 1<<10), "n1:1"),
			node("n1", strings.Repeat("n", 1<<10)+":1")}},
	} {
		body, err := proto.Marshal(m)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(body)
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		m := &witnessv1.Welcome{}
		if proto.Unmarshal(body, m) != nil {
			return
		}
		nodes := usableNodes(m)
		if len(nodes) > transport.MaxNodes || len(nodes) > len(m.GetNodes()) {
			t.Fatalf("%d nodes are learned of %d", len(nodes), len(m.GetNodes()))
		}
		for _, n := range nodes {
			host, port, err := net.SplitHostPort(n.GetApiAddress())
			if n.GetId() == "" || len(n.GetId()) > transport.MaxName || err != nil || host == "" || port == "" {
				t.Fatalf("learned %.300v: %v", n, err)
			}
		}
	})
}
