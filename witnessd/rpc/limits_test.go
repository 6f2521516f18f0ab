package rpc

import (
	"fmt"
	"testing"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// TestPairsAreBounded: at the limit a new pair is refused, but an existing one is not.
func TestPairsAreBounded(t *testing.T) {
	need.Time(t)
	term := &quickTerm{ledger: ledger.New(), done: make(chan struct{}), watches: map[pair.ID]pair.Watch{}}
	options, turned := term.serverOptions(), map[string]int{}
	options.TurnedAway = func(why string) { turned[why]++ }
	a := New(options).admin
	request := func(i int) *witnessv1.CreatePairRequest {
		return &witnessv1.CreatePairRequest{Name: fmt.Sprintf("p%d", i), Primary: "a", Members: []*witnessv1.Member{
			{Host: "a", Instance: fmt.Sprint("db", i)}, {Host: "b", Instance: fmt.Sprint("db", i)}}}
	}
	for i := range limits.MaxPairs {
		spec := pair.Create{Name: fmt.Sprintf("p%d", i), Primary: "a", Mode: pair.ModeAutomatic, Policy: pair.DefaultPolicy(),
			Members: [2]pair.Member{{Host: "a", Instance: fmt.Sprint("db", i)}, {Host: "b", Instance: fmt.Sprint("db", i)}}}
		if r := term.applyCommand(pair.ID(fmt.Sprint("id", i)), spec); r.Refusal != nil {
			t.Fatal(r.Refusal)
		}
	}
	if _, err := a.CreatePair(t.Context(), request(limits.MaxPairs)); apierr.ReasonOf(err) != apierr.ReasonTooManyPairs {
		t.Errorf("one too many: %v", err)
	}
	if _, err := a.CreatePair(t.Context(), request(7)); apierr.ReasonOf(err) == apierr.ReasonTooManyPairs {
		t.Errorf("one that is there: %v", err)
	}
	if turned[apierr.RejectedPairs] != 1 {
		t.Errorf("counted %v, want one as %s", turned, apierr.RejectedPairs)
	}
}
