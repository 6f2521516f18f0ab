package campaign_test

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

const wholeSwitch = "exchange s, switchover s, exchange t"

func TestSiteSwitch(t *testing.T) {
	for _, test := range []struct{ name, layout, started, detail string }{
		{"two spares there", "abcst", wholeSwitch, "primary s, mirror t"},
		{"one spare there", "abs", "exchange s, switchover s", "primary s, mirror a in another site"},
		{"mirror there", "asbt", "switchover s, exchange t", "primary s, mirror t"},
		{"primary there", "sabt", "exchange t", "primary s, mirror t"},
		{"no replicas", "as", "switchover s", "primary s, mirror a in another site"},
	} {
		for _, policy := range []string{"default", "paused", "strict"} {
			t.Run(test.name+"/"+policy, func(t *testing.T) {
				f := newSites(t, test.layout)
				r := &f.pairs[0].Record
				if r.Policy.Strict = policy == "strict"; policy == "paused" {
					r.Mode, r.Right = pair.ModeManual, pair.RightSole
				}
				f.startCampaign(campaign.SiteSwitch, "abc")
				if shown, bad := f.c.Preview(f.pairs[0], f.c.Steps[0], f.now); bad != nil ||
					shown.Detail != "afterwards: "+test.detail {
					t.Errorf("the dry run shows %+v, %v", shown, bad)
				}
				if took := f.wantOutcome("", "switched: 1 of 1"); took > 15*roundInterval {
					t.Errorf("it took %v", took)
				}
				f.wantStarted(test.started)
				if got := f.c.Steps[0].Detail; got != test.detail || r.Armed() == (policy == "paused") {
					t.Errorf("it ends with %q, armed %v", got, r.Armed())
				}
				f.startCampaign(campaign.SiteSwitch, "abc")
				f.wantOutcome("", "0 of 0")
			})
		}
	}
}

func TestSiteSwitchResumesAfterEveryRound(t *testing.T) {
	for round := range 13 {
		for _, stopped := range []bool{false, true} {
			f := newSites(t, "abst")
			f.startCampaign(campaign.SiteSwitch, "ab")
			f.runFor(time.Duration(round) * roundInterval)
			if stopped && f.c.UnderWay() {
				f.c = f.c.End(campaign.Outcome{Reason: pair.ReasonAborted}, nil)
				f.runFor(time.Second)
				if step := f.c.Steps[0]; step.State == campaign.Begun {
					t.Errorf("round %d: a stopped campaign has step %+v", round, step)
				}
				f.startCampaign(campaign.SiteSwitch, "ab")
			}
			f.changeLeader()
			f.wantOutcome("")
			f.wantStarted(wholeSwitch)
		}
	}
}

func TestSiteSwitchCompletesAPairBeforeTheNext(t *testing.T) {
	f := newSites(t, "abst", "ab", "abst")
	f.startCampaign(campaign.SiteSwitch, "ab")
	if took := f.wantOutcome(campaign.ReasonNotReady, "no host of pair p1", "2 of 3"); took > 5*time.Second {
		t.Errorf("it waited %v for a pair that cannot move", took)
	}
	f.wantStarted(wholeSwitch + ", " + wholeSwitch)
}

func TestSiteSwitchWithASpareDown(t *testing.T) {
	f := newSites(t, "abst", "abst")
	f.loseHosts("s")
	f.startCampaign(campaign.SiteSwitch, "ab")
	f.wantOutcome(campaign.ReasonNotReady, "s has not reported", "primary t, mirror a in another site")
	f.wantRoles("ta", "ta")
	f.wantWords(f.c.Remedy(f.c.Steps[0], f.pairs[0].Record), "fleet switchover --pair p0 --to site=south")
	f.down = ""
	f.startCampaign(campaign.SiteSwitch, "ab")
	f.wantOutcome("")
	f.wantRoles("ts", "ts")
}

func TestSiteSwitchDoesNotBeginWhatItCannotComplete(t *testing.T) {
	for words, edit := range map[string]func(*pair.Report){
		"disk full":      func(rep *pair.Report) { rep.Engine.Critical = "disk full" },
		"replay stalled": func(rep *pair.Report) { rep.Engine.SwitchoverBlocked = "replay stalled" },
		"is drained":     func(rep *pair.Report) { rep.Drained = true },
	} {
		f := newSites(t, "abs")
		f.edit = edit
		f.startCampaign(campaign.SiteSwitch, "ab")
		f.wantOutcome(campaign.ReasonNotReady, words, "primary a, mirror b")
		f.wantStarted("")
	}
}

func TestFailedSiteSwitchCompletesOnlyPairsThatAreHalfway(t *testing.T) {
	f := newSites(t, "abst", "abst", "abst")
	f.startCampaign(campaign.SiteSwitch, "ab")
	f.c.AtOnce = 2
	f.runRound()
	f.applyCommand(&f.pairs[0], pair.EndProcedure{ID: f.pairs[0].Record.Procedure.ID, Detail: "too slow"})
	f.wantOutcome(campaign.ReasonStepFailed, "p0: too slow; primary a, mirror b", "1 of 3")
	f.wantRoles("ab", "st", "ab")
}

func TestSiteSwitchStopsWhenAFailoverMovesThePrimaryBack(t *testing.T) {
	f := newSites(t, "abst")
	f.loseHosts("t")
	f.startCampaign(campaign.SiteSwitch, "ab")
	f.runFor(2 * time.Second)
	f.down = "st"
	f.wantOutcome(campaign.ReasonStepFailed, "has intervened; primary a, mirror s")
}

func TestSiteCampaignConflicts(t *testing.T) {
	on := func(kind campaign.Kind, id pair.ID) campaign.Campaign {
		return campaign.Campaign{Kind: kind, Steps: []campaign.Step{{Pair: id, Host: "s"}}}
	}
	running := []campaign.Campaign{on(campaign.SiteSwitch, "p0")}
	for _, kind := range []campaign.Kind{campaign.SiteSwitch, campaign.Restart, campaign.SiteFailover} {
		same, other := on(kind, "p0").Conflict(running), on(kind, "p1").Conflict(running)
		if other != nil || (same == nil) != (kind == campaign.SiteFailover) {
			t.Errorf("%v of the same pair: %v; of another: %v", kind, same, other)
		}
	}
}
