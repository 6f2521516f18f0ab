package browser_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/internal/console/samples"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

const failoverAge = 22 * time.Minute

// salesPair returns the example's pair with replicas, as it was some time ago.
func salesPair(ago time.Duration) *witnessv1.Pair {
	p := nodetest.Pair("sales", nodetest.Replicas, nodetest.SiteArmed)
	p.Replicas, p.Labels, p.Cost.At = p.GetReplicas()[:3], []string{"team=sales", "tier=1"}, nodetest.Ago(failoverAge)
	noise := rand.New(rand.NewPCG(uint64(ago), 1))
	load := func() float64 { return 1 + noise.Float64()/2 + 2.5*math.Exp(-math.Pow(ago.Minutes()-42, 2)/14) }
	primary, mirror := p.GetHosts()[0].GetReport().GetEngine(), p.GetHosts()[1].GetReport().GetEngine()
	primary.MirrorFlushed -= uint64(5000 * load())
	primary.CommitWait = durationpb.New(time.Duration(7e5 * load()))
	primary.CommitRate = new(float32(300 * load()))
	mirror.Replayed = mirror.GetPosition() - uint64(14000*load())
	for i, c := range p.GetReplicas() {
		c.Lag = durationpb.New(time.Duration(float64(3-i) * 6e7 * load()))
	}
	if ago <= failoverAge && ago > failoverAge-90*time.Second {
		nodetest.Exposed(p)
		primary.MirrorAttached, mirror.Following = false, false
	}
	return p
}

func exampleStatus() *witnessv1.GetStatusResponse {
	status := nodetest.Status()
	status.Clusters = new(uint32(1))
	for i, site := range []string{"north", "south", "west"} {
		status.Nodes[i].Place = []string{"site=" + site}
	}
	return status
}

func inWest(c *witnessv1.Cluster) {
	for _, n := range c.GetNodes() {
		n.Report.Place = []string{"site=west"}
	}
}

// loadExample gives the witness a small, healthy fleet, and an hour of samples with a failover.
func (s *fixture) loadExample() {
	s.Fleet = s.Keeps()
	for i, name := range []string{"billing", "crm", "orders", "payroll", "stock", "wiki"} {
		s.Set(nodetest.Pair(name, nodetest.At(fmt.Sprint("db", 11+2*i), fmt.Sprint("db", 12+2*i), i+1)))
	}
	sales := salesPair(0)
	events := nodetest.FailedOver(sales)
	events = append(events, &witnessv1.Event{Sequence: 103, Pair: sales.GetId(), Kind: "ARMED", Cause: "db2 is synchronized; armed"})
	for i, after := range []time.Duration{-5 * time.Minute, 0, 220 * time.Millisecond, 90 * time.Second} {
		events[i].At = nodetest.Ago(failoverAge - after)
	}
	events[2].Request = `{"outage_ms":3240,"rto_ms":300000}`
	s.Set(sales, events...)
	s.Say("GetStatus", exampleStatus())
	s.SetClusters(nodetest.Cluster("pve", inWest))
	history := &witnessv1.ListSamplesResponse{}
	for ago := time.Hour; ago > 0; ago -= samples.Interval {
		history.Rounds = append(history.Rounds,
			&witnessv1.SampleRound{At: nodetest.Ago(ago),
				Pairs: []*witnessv1.PairSample{samples.Measure(nodetest.Served(salesPair(ago)))}})
	}
	s.Say("ListSamples", history)
}

// breakHosts takes a primary, a mirror and a cluster down.
func (s *fixture) breakHosts() {
	orders := nodetest.Pair("orders", nodetest.Exposed, nodetest.At("db15", "db16", 3), nodetest.Silent("db15", 90*time.Second))
	s.Set(orders)
	s.Set(nodetest.Pair("crm", nodetest.Exposed, nodetest.At("db13", "db14", 2), nodetest.Silent("db14", time.Minute)),
		&witnessv1.Event{Kind: "CLUSTER_NO_VOTE", PairName: "pve", Host: "pve2", At: nodetest.Ago(time.Minute),
			Cause: "pve1 had the vote last, and may have newer data"})
	s.SetClusters(nodetest.Cluster("pve", inWest, nodetest.WithoutVote))
	refusal := &witnessv1.Verdict{Asked: "SWITCHOVER", Question: "could db16 take over by a switchover now?",
		Preconditions: []*witnessv1.Precondition{{Name: "primary is reporting", Detail: "db15 has not reported for 1m30s"}}}
	s.Say("ExplainPair", &witnessv1.ExplainPairResponse{Pair: orders, Verdicts: []*witnessv1.Verdict{refusal}})
	s.Say("ExplainPromotion", &witnessv1.ExplainPromotionResponse{Pair: orders, Unreachable: []string{"db15"}})
	s.Say("ExplainDrill", &witnessv1.ExplainDrillResponse{Pair: orders, Verdict: refusal})
}

// loseQuorum leaves one node, which has only its stored state.
func (s *fixture) loseQuorum() {
	status := exampleStatus()
	status.Leader, status.Ready = "", false
	for i, n := range status.GetNodes() {
		n.Leader, n.Reachable, n.LastContact = false, i == 0, nil
	}
	stored := &witnessv1.ListPairsResponse{AsOf: nodetest.Stale()}
	for _, name := range []string{"crm", "orders", "sales"} {
		p := proto.CloneOf(s.Get(name))
		nodetest.Recorded(p)
		stored.Pairs = append(stored.Pairs, p)
	}
	s.Say("GetStatus", status)
	s.Say("ListPairs", stored)
	s.Fail("WatchPairs", nodetest.Refusal(codes.Unavailable, "NO_LEADER", "node w1 knows of no leader", ""))
	s.Kill("w1:7401")
	s.Kill("w2:7401")
	s.Start("w1:7401")
}
