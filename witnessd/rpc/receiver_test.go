package rpc

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// TestShortHeartbeat: agents of an earlier release send only what has changed.
func TestShortHeartbeat(t *testing.T) {
	full := func(position uint64) *witnessv1.Heartbeat {
		return &witnessv1.Heartbeat{Sequence: position, Pairs: []*witnessv1.PairReport{
			{Pair: "p", Serving: true, Engine: &witnessv1.EngineState{Position: position}},
		}}
	}
	var r receiver
	first, short := full(1), &witnessv1.Heartbeat{Sequence: 2, Same: []*witnessv1.Pulse{{Position: 2}}}
	if r.expandShort(short) == nil {
		t.Error("a short heartbeat is accepted as the first of a session")
	}
	if r.expandShort(first) != nil || r.expandShort(short) != nil || !proto.Equal(short, full(2)) || !proto.Equal(first, full(1)) {
		t.Errorf("got %v, then %v", first, short)
	}
	for name, m := range map[string]*witnessv1.Heartbeat{
		"of more instances":        {Same: make([]*witnessv1.Pulse, 2)},
		"with reports beside them": {Same: make([]*witnessv1.Pulse, 1), Pairs: first.GetPairs()},
	} {
		if r.expandShort(m) == nil {
			t.Errorf("a short heartbeat %s is accepted", name)
		}
	}
}

func TestWhoNeedsALease(t *testing.T) {
	for name, test := range map[string]struct {
		report *witnessv1.PairReport
		want   bool
	}{
		"primary with a mirror":         {&witnessv1.PairReport{AskLease: true, HearsPartner: true}, false},
		"its mirror is overdue":         {&witnessv1.PairReport{AskLease: true, HearsPartner: true, Urgent: true}, true},
		"older agent without a partner": {&witnessv1.PairReport{AskLease: true}, true},
		"sole primary":                  {&witnessv1.PairReport{AskLease: true, ServesFor: durationpb.New(-1)}, false},
		"mirror":                        {&witnessv1.PairReport{Urgent: true}, false},
	} {
		hb, bad := toHeartbeat(&witnessv1.Heartbeat{Pairs: []*witnessv1.PairReport{test.report}})
		if bad != nil || hb.NeedsLease != test.want {
			t.Errorf("%s: %t, %v", name, hb.NeedsLease, bad)
		}
	}
}

// TestAnnouncedIntervalIsBounded: no agent can make its report hold for an hour.
func TestAnnouncedIntervalIsBounded(t *testing.T) {
	for sent, want := range map[time.Duration]time.Duration{-1: 0, time.Second: time.Second, time.Hour: 15 * time.Second} {
		if hb, _ := toHeartbeat(&witnessv1.Heartbeat{ReportInterval: durationpb.New(sent)}); hb.ReportInterval != want {
			t.Errorf("%v is taken for %v, want %v", sent, hb.ReportInterval, want)
		}
	}
}
