package campaign_test

import (
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// lagBehind leaves s 300 bytes behind the lost primary, and t 100 bytes or two seconds.
func lagBehind(rep *pair.Report) {
	rep.Engine.Position -= map[pair.HostID]uint64{"s": 300, "t": 100}[rep.Host]
	rep.Lag = protocol.ReplicaLag{Contact: time.Second, Missing: 3 * time.Second}
}

func TestSiteFailoverPromotesTheFurthestReplicasAtOnce(t *testing.T) {
	f := newSites(t, "ab", "abst", "bast", "stab")
	f.edit = lagBehind
	f.loseHosts("ab")
	f.startCampaign(campaign.SiteFailover, "ab")
	shown, bad := f.c.Preview(f.pairs[1], f.c.Steps[1], f.now)
	if bad != nil || shown.Host != "t" || shown.Impact.Log != 100 || shown.Impact.Loss != 2*time.Second {
		t.Fatalf("the dry run shows %+v, %+v, %v", shown, shown.Impact, bad)
	}
	f.runRound()
	f.wantStarted("promote t, promote t")
	if took := f.wantOutcome(campaign.ReasonStepFailed, "promoted: 2 pairs", "at least 2", "p0: it has no replica"); took >
		5*roundInterval {
		t.Errorf("it took %v", took)
	}
	f.wantRoles("ab", "ts", "ts", "st")
	if step := f.c.Steps[1]; step.Host != "t" || step.Impact.Log != 100 {
		t.Errorf("the step is %+v", step)
	}
}

func TestNewLeaderWaitsForTheFurthestReplica(t *testing.T) {
	f := newSites(t, "abst")
	f.edit, f.down = lagBehind, "abt"
	f.startCampaign(campaign.SiteFailover, "ab")
	f.changeLeader()
	f.runFor(time.Second)
	f.down = "ab"
	f.runRound()
	f.changeLeader()
	f.wantOutcome("")
	f.wantStarted("promote t")
}

func TestSiteFailoverLeavesMovedPairsAlone(t *testing.T) {
	f := newSites(t, "asbt", "as")
	f.down = "ab"
	f.startCampaign(campaign.SiteFailover, "ab")
	f.wantOutcome("", "promoted: 0", "already moved: 2")
	f.wantStarted("")
}

func TestSiteFailoverIsBoundToTheEpoch(t *testing.T) {
	f := newSites(t, "abst")
	f.loseHosts("ab")
	f.startCampaign(campaign.SiteFailover, "ab")
	f.applyCommand(&f.pairs[0], pair.Promote{To: "b", Procedure: "late"})
	f.wantOutcome(campaign.ReasonStepFailed, "from 1 to 2, with primary b")
	f.wantStarted("")
}

func TestSiteFailoverDropsAWrongConfirmation(t *testing.T) {
	f := newSites(t, "abst")
	f.startCampaign(campaign.SiteFailover, "ab")
	f.runFor(2 * roundInterval)
	f.down = "ab"
	f.wantOutcome(campaign.ReasonStepFailed, "a is not off")
	f.wantStarted("")
}

func TestSiteFailoverExplainsWhatStaysDown(t *testing.T) {
	for _, test := range []struct {
		name, layout, down string
		change             func(*pair.Record)
		detail, remedy     string
	}{
		{"mirror has more", "atbs", "ab", func(r *pair.Record) { r.Right = pair.RightSole },
			"mirror t has survived", "pair failover p0 --force --epoch 1"},
		{"unreachable mirror outside the site", "atbs", "abt", func(*pair.Record) {}, "t cannot be reached", "pair show"},
		{"replica down", "abs", "abs", func(*pair.Record) {}, "s has not reported", "pair show"},
		{"strict", "abs", "ab", func(r *pair.Record) { r.Policy.Strict = true }, "commits wait", "--strict=false"},
	} {
		t.Run(test.name, func(t *testing.T) {
			f := newSites(t, test.layout)
			test.change(&f.pairs[0].Record)
			f.edit = lagBehind
			f.loseHosts(test.down)
			f.startCampaign(campaign.SiteFailover, "ab")
			f.wantOutcome(campaign.ReasonStepFailed, test.detail)
			f.wantWords(f.c.Remedy(f.c.Steps[0], f.pairs[0].Record), test.remedy)
		})
	}
}

func TestSiteFailoverDoesNotWaitForPromotionsInProgress(t *testing.T) {
	f := newSites(t, slices.Repeat([]string{"abs"}, 600)...)
	f.down, f.now = "ab", f.now.Add(5*time.Second)
	f.startCampaign(campaign.SiteFailover, "ab")
	for _, want := range []int{500, 600} {
		if f.runRound(); len(f.started) != want || f.c.Steps[0].State != campaign.Begun {
			t.Fatalf("%d promotions have started, want %d; the first is %v", len(f.started), want, f.c.Steps[0].State)
		}
	}
}
