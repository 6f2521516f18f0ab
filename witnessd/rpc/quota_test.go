package rpc

import (
	"fmt"
	"testing"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func TestQuota(t *testing.T) {
	q := quota{quotaRate: quotaRate{burst: 3, perSecond: 0.5}}
	for _, c := range []struct {
		who  string
		at   time.Duration
		want bool
	}{
		{"a", 0, true}, {"a", 0, true}, {"a", 0, true}, {"a", 0, false},
		{"b", 0, true}, // another's quota is its own
		{"a", time.Second, false},
		{"a", 3 * time.Second, true}, {"a", 3 * time.Second, false},
		{"a", time.Hour, true}, {"a", time.Hour, true}, {"a", time.Hour, true}, {"a", time.Hour, false},
	} {
		if got := q.take(c.who, c.at); got != c.want {
			t.Errorf("%s at %v: %t", c.who, c.at, got)
		}
	}
}

// TestQuotaWaits: what costs more than there is waits until it is paid, each after the one before, but nobody for ever.
func TestQuotaWaits(t *testing.T) {
	q := quota{quotaRate: quotaRate{burst: 10, perSecond: 2}}
	for _, c := range []struct {
		who            string
		cost           int
		at, wantedWait time.Duration
	}{
		{"a", 8, 0, 0}, {"a", 4, 0, time.Second}, {"a", 4, 0, 3 * time.Second},
		{"b", 10, 0, 0}, // another's quota is its own
		{"a", 1, 3 * time.Second, 500 * time.Millisecond},
		{"a", 1000, 3 * time.Second, 5 * time.Second}, {"a", 1, 3 * time.Second, 5 * time.Second},
		{"a", 10, time.Hour, 0},
	} {
		if got := q.wait(c.who, c.cost, c.at); got != c.wantedWait {
			t.Errorf("%s at %v with %v waits %v, want %v", c.who, c.at, c.cost, got, c.wantedWait)
		}
	}
}

// TestQuotaForgets: strangers with ever new addresses take no more than so much memory, and whoever has used his up does
// not get a new one that way while there is another to forget.
func TestQuotaForgets(t *testing.T) {
	q := quota{quotaRate: quotaRate{burst: 1, perSecond: 1}}
	for i := range 3 * maxQuotas {
		q.take(fmt.Sprint(i), time.Duration(i)*time.Millisecond)
		if len(q.buckets) > maxQuotas {
			t.Fatalf("%d are remembered", len(q.buckets))
		}
	}
	last := 3*maxQuotas - 1
	if q.take(fmt.Sprint(last), time.Duration(last)*time.Millisecond) {
		t.Error("the last one is forgotten")
	}
}

// TestPairsAreBounded: the last one is taken, the next is not, and one that is there is found as ever.
func TestPairsAreBounded(t *testing.T) {
	term := &quickTerm{ledger: ledger.New(), done: make(chan struct{}), watches: map[pair.ID]pair.Watch{}}
	options, turned := term.options(), map[string]int{}
	options.TurnedAway = func(why string) { turned[why]++ }
	a := adminService{Server: New(options)}
	request := func(i int) *witnessv1.CreatePairRequest {
		return &witnessv1.CreatePairRequest{Name: fmt.Sprintf("p%d", i), Primary: "a", Members: []*witnessv1.Member{
			{Host: "a", Instance: fmt.Sprint("db", i)}, {Host: "b", Instance: fmt.Sprint("db", i)}}}
	}
	for i := range maxPairs {
		spec := pair.Create{Name: fmt.Sprintf("p%d", i), Primary: "a", Mode: pair.ModeAutomatic, Policy: pair.DefaultPolicy(),
			Members: [2]pair.Member{{Host: "a", Instance: fmt.Sprint("db", i)}, {Host: "b", Instance: fmt.Sprint("db", i)}}}
		if r := term.apply(pair.ID(fmt.Sprint("id", i)), spec); r.Refusal != nil {
			t.Fatal(r.Refusal)
		}
	}
	if _, err := a.CreatePair(t.Context(), request(maxPairs)); reasonOf(err) != reasonTooManyPairs {
		t.Errorf("one too many: %v", err)
	}
	if _, err := a.CreatePair(t.Context(), request(7)); reasonOf(err) == reasonTooManyPairs {
		t.Errorf("one that is there: %v", err)
	}
	if turned[turnedPairs] != 1 {
		t.Errorf("counted %v, want one as %s", turned, turnedPairs)
	}
}
