package convert

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func recordWithReplica() pair.Record {
	return pair.Record{
		ID: "id", Stage: pair.StageReady, Epoch: 2, Primary: "b", Mirror: "a", Policy: pair.DefaultPolicy(),
		Members:  [2]pair.Member{{Host: "a"}, {Host: "b"}},
		Replicas: &pair.Replicas{{Member: pair.Member{Host: "c", Instance: "db", ServiceAddress: "c:5432"}}},
	}
}

// TestReplicaState: an unknown lag is absent instead of zero.
func TestReplicaState(t *testing.T) {
	type state struct{ replicating, lag, behind, usable bool }
	for name, tt := range map[string]struct {
		followed uint64
		contact  bool
		age      time.Duration
		want     state
	}{
		"healthy":                     {2, true, 0, state{true, true, true, true}},
		"no contact with the primary": {2, false, 0, state{replicating: true, lag: true}},
		"of an earlier epoch":         {1, true, 0, state{}},
		"unreachable":                 {2, true, time.Minute, state{}},
	} {
		r, now := recordWithReplica(), pair.Instant(time.Hour)
		report, _ := toReport(&witnessv1.PairReport{
			Pair: "id", Epoch: 2, EpochPrimary: "b", Followed: tt.followed, HearsPartner: tt.contact, PrimaryPosition: 900,
			Lag:    &witnessv1.ReplicaLag{Replayed: durationpb.New(time.Second)},
			Engine: &witnessv1.EngineState{Following: true, Promotable: true, Position: 950, Replayed: 950},
		})
		report.State.Host, report.State.Start = "c", "1"
		w, _ := pair.Step(r, pair.NewWatch(r, 1, now), &pair.ReportReceived{Report: report.State, Receipt: now}, now)
		m := FromLive(leader.PairSnapshot{Record: r, Watch: w, Now: now.Add(tt.age)}, nil).GetReplicas()[0]
		got := state{m.GetReplicating(), m.GetLag() != nil, m.Behind != nil, m.GetUsable()}
		if got != tt.want || m.GetBehind() != 0 || m.GetUsable() != (m.GetBlocked() == nil) {
			t.Errorf("%s: %+v, want %+v: %v", name, got, tt.want, m)
		}
	}
}

func TestAnswerListsAllHosts(t *testing.T) {
	r := recordWithReplica()
	m := fromPairAnswer("c", leader.PairAnswer{Record: &r})
	if hosts := m.GetHosts(); m.GetInstance() != "db" || m.GetPartner().GetHost() != "b" || len(hosts) != 3 ||
		!hosts[0].GetSpare() || hosts[2].GetSpare() {
		t.Errorf("a replica is told %v", m)
	}
	r.Replicas = nil
	m = fromPairAnswer("a", leader.PairAnswer{Record: &r})
	if p := m.GetPolicy(); m.GetHosts() != nil || p.Strict != nil || p.GetSpareAfter() != nil || p.GetSiteFailover() != nil {
		t.Errorf("a pair without replicas is told %v", m)
	}
}

func TestReplicaReportLimits(t *testing.T) {
	long := strings.Repeat("x", 1000)
	for name, m := range map[string]*witnessv1.PairReport{
		"site request": {SiteRequest: 9},
		"site standby": {SiteStandby: long},
		"mirror":       {EpochMirror: long},
		"many hosts":   {EpochHosts: make([]*witnessv1.Replica, maxEpochHosts+1)},
		"host name":    {EpochHosts: []*witnessv1.Replica{{Member: &witnessv1.Member{Host: long}}}},
	} {
		if _, bad := toReport(m); bad == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}
