package whole

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/need"
)

// TestTargets compares the witness's estimated and recorded failover cost with what clients see.
func TestTargets(t *testing.T) {
	need.Time(t)
	testScenario(t, checkTargets)
}

func checkTargets(p *scenarioRun) {
	t := p.t
	if _, err := p.admin(p.waitForLeader().id).SetPolicy(t.Context(), &witnessv1.SetPolicyRequest{
		Pair: "sales", Policy: &witnessv1.Policy{Rpo: durationpb.New(time.Minute)},
	}); err != nil {
		t.Fatal(err)
	}
	about := func(what string, got *durationpb.Duration, want time.Duration) {
		t.Helper()
		if d := got.AsDuration() - want; d < -heartbeat || d > heartbeat+200*time.Millisecond {
			t.Errorf("%s: %v, want %v", what, got.AsDuration(), want)
		}
	}
	estimate := p.livePair().GetEstimate()
	about("outage of an armed pair", estimate.GetOutage(), leaseDuration+500*time.Millisecond)
	if estimate.GetLoss().AsDuration() != 0 || estimate.GetLossOpen() != "" {
		t.Errorf("an armed pair would lose %v", estimate)
	}

	p.b.losePower()
	time.Sleep(100 * time.Second)
	about("loss of an exposed pair", p.livePair().GetEstimate().GetLoss(), 100*time.Second)
	if risks := p.countEvents("TARGET_AT_RISK"); risks != 1 {
		t.Errorf("reported %d times that the RPO is at risk", risks)
	}
	p.b.boot()
	p.untilArmed("sales", 30*time.Second)
	time.Sleep(5 * time.Second)

	lost := p.now()
	p.a.losePower()
	p.waitUntil("b serves", 10*time.Second, func() bool { return p.livePair().GetCost().GetServed() })
	time.Sleep(time.Second)
	cost := p.livePair().GetCost()
	about("cost of the failover", cost.GetOutage(), p.sales.longestGap(lost, p.now()))
	if cost.GetLoss().AsDuration() != 0 || cost.GetLossMore() || p.countEvents("TARGET_MISSED") != 0 {
		t.Errorf("the failover of an armed pair has cost %v", cost)
	}
}

// livePair returns the leader's view of the pair.
func (p *scenarioRun) livePair() *witnessv1.Pair {
	p.t.Helper()
	r, err := p.admin(p.waitForLeader().id).GetPair(p.t.Context(), &witnessv1.GetPairRequest{Pair: "sales"})
	if err != nil {
		p.t.Fatal(err)
	}
	return r.GetPair()
}

// countEvents counts the events of one kind.
func (p *scenarioRun) countEvents(kind string) (n int) {
	p.t.Helper()
	r, err := p.admin(p.waitForLeader().id).ListEvents(p.t.Context(), &witnessv1.ListEventsRequest{Pair: "sales"})
	if err != nil {
		p.t.Fatal(err)
	}
	for _, e := range r.GetEvents() {
		if e.GetKind() == kind {
			n++
		}
	}
	return n
}
