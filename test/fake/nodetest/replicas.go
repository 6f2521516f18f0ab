package nodetest

import (
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Replicas puts db1 and db2 in site north, and adds healthy replicas: the spares db3 and db4 in the south, the spare
// db5 in the north, and rep1, which is delayed by an hour.
func Replicas(p *witnessv1.Pair) {
	for i, m := range p.GetMembers() {
		m.Place, p.GetHosts()[i].GetReport().Followed = []string{"site=north"}, p.GetEpoch()
	}
	delayed := spareState("rep1", "north")
	delayed.Replica.Spare, delayed.Replica.Delay, delayed.Usable = false, durationpb.New(time.Hour), false
	delayed.Behind, delayed.Lag = new(uint64(700<<20)), durationpb.New(time.Hour)
	delayed.Blocked = &witnessv1.Precondition{
		Reason: "MIRROR_NOT_PROMOTABLE", Detail: "rep1 applies commits with a delay of 1h0m0s",
	}
	p.Replicas = []*witnessv1.ReplicaState{
		spareState("db3", "south"), spareState("db4", "south"), spareState("db5", "north"), delayed,
	}
	p.NextSpare = "db5"
}

func spareState(host, site string) *witnessv1.ReplicaState {
	h := mirrorState()
	h.Host, h.Agent.Host, h.Agent.HttpAddress = host, host, host+":7413"
	h.Report.Promise, h.Report.Followed = nil, h.GetReport().GetEpoch()
	return &witnessv1.ReplicaState{
		Replica: &witnessv1.Replica{Spare: true, Member: &witnessv1.Member{
			Host: host, Instance: "main", Engine: "postgres", ServiceAddress: host + ":5432", Place: []string{"site=" + site},
		}},
		Host: h, Replicating: true, Usable: true, Behind: new(uint64(48 << 10)), Lag: durationpb.New(600 * time.Millisecond),
	}
}

func stopReplica(p *witnessv1.Pair, c *witnessv1.ReplicaState, reason, detail string) {
	c.Replicating, c.Usable, c.Blocked = false, false, &witnessv1.Precondition{Reason: reason, Detail: detail}
	if p.GetNextSpare() == c.GetHost().GetHost() {
		p.NextSpare, p.SpareIn = "", nil
	}
}

// SiteArmed makes db3 of [Replicas] the site standby, with a loss limit of 30 s.
func SiteArmed(p *witnessv1.Pair) {
	p.Policy.SiteFailover, p.SiteStandby, p.SiteFailoverReady = durationpb.New(30*time.Second), "db3", true
}

// MirrorLost makes db2 unreachable for 100 s.
func MirrorLost(p *witnessv1.Pair) {
	Exposed(p)
	Silent("db2", 100*time.Second)(p)
	p.GetHosts()[0].GetReport().Engine.MirrorAttached = false
	if p.GetNextSpare() != "" {
		p.SpareIn = durationpb.New(200 * time.Second)
	}
}

// CommitsWait is [MirrorLost] for a strict pair.
func CommitsWait(p *witnessv1.Pair) {
	MirrorLost(p)
	r := p.GetHosts()[0].GetReport()
	p.Policy.Strict, p.CommitsWait, r.CommitsWait, r.Engine.Commits, p.Estimate = new(true), true, true, "held", nil
}

// SiteLost makes the north of [Replicas] unreachable for 20 s. Of the other hosts, db4 has the most commits.
func SiteLost(p *witnessv1.Pair) {
	for _, c := range p.GetReplicas() {
		r := c.GetHost().GetReport()
		r.HearsPartner, r.Engine.Following, c.Behind, c.Lag = false, false, nil, durationpb.New(21*time.Second)
		r.Engine.Step = "catch-up"
		stopReplica(p, c, "MIRROR_NOT_FOLLOWING", c.GetHost().GetHost()+" is not replicating from db1")
	}
	for _, host := range []string{"db1", "db2", "db5", "rep1"} {
		Silent(host, 20*time.Second)(p)
	}
	p.GetReplicas()[0].GetHost().GetReport().Engine.Position -= 48 << 10
	ago := durationpb.New(21 * time.Second)
	p.Copies = []*witnessv1.CopyState{
		{Host: "db4", Promotable: true, Exact: true, ReplicatedAgo: ago},
		{Host: "db3", Promotable: true, Exact: true, Behind: "db4", Lacks: 48 << 10, ReplicatedAgo: ago},
		{Host: "db1"}, {Host: "db2", ReplicatedAgo: ago},
	}
	p.Estimate = nil
	Blocked("MIRROR_SILENT", "db2 has not reported for 20s (limit 3s)")(p)
}
