package protocol

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func (w *world) startSiteCampaign(kind campaign.Kind, to string) {
	if w.fleet == nil {
		w.fleet = &fleet{s: &schedule{env: w.env}}
	}
	w.fleet.startCampaign(campaign.Order{
		Kind: kind, Pairs: []pair.ID{w.record.ID}, To: "site=" + to, SiteOff: "site=north", AtOnce: 1,
	})
}

func (w *world) waitForCampaign(t *testing.T, limit time.Duration) campaign.Campaign {
	t.Helper()
	w.waitFor(t, limit, "the campaign ends", func() bool { return w.fleet.ended == w.fleet.begun })
	return w.fleet.all[len(w.fleet.all)-1]
}

// switchSite runs a site switch, which must succeed.
func (w *world) switchSite(t *testing.T, to string) {
	t.Helper()
	r := &w.record
	w.startSiteCampaign(campaign.SiteSwitch, to)
	o := w.waitForCampaign(t, 15*time.Second).Outcome
	if !o.Done || r.SiteOf(r.Primary) != "site="+to || r.SiteOf(r.Mirror) != "site="+to ||
		r.Armed() != (r.Mode == pair.ModeAutomatic) {
		t.Fatalf("%+v; %s", o, w.summary())
	}
}

func TestSiteSwitchCampaign(t *testing.T) {
	thereAndBack := func(pause time.Duration) func(*testing.T, *world) {
		return func(t *testing.T, w *world) {
			from := w.now
			w.switchSite(t, "south")
			w.switchSite(t, "north")
			w.wantGap(t, from, pause)
			for name := range w.hosts {
				w.wantRebuilt(t, name, false)
			}
		}
	}
	runSiteScenarios(t, pair.Protection{}, []scenario{
		{"armed", thereAndBack(time.Second)},
		{"paused", func(t *testing.T, w *world) {
			w.mustSubmit(t, pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}})
			w.run(time.Second)
			thereAndBack(time.Second)(t, w)
		}},
		{"long report interval", func(t *testing.T, w *world) {
			w.useLongInterval(t)
			thereAndBack(time.Second)(t, w)
		}},
	})
	runSiteScenarios(t, pair.Protection{Strict: true}, []scenario{{"strict", thereAndBack(2 * time.Second)}})
	runSiteScenarios(t, pair.Protection{SiteLimit: siteLimit}, []scenario{{"site-armed", thereAndBack(time.Second)}})
}

// TestSiteSwitchUnderFaults has a fault follow each log entry of a site switch. The campaign goes on, or stops and
// names the pair's roles. Nothing is lost, and the same order completes the switch after the repair.
func TestSiteSwitchUnderFaults(t *testing.T) {
	calm := sitesWorld(t, "s", "t")
	first := calm.record.Revision
	calm.switchSite(t, "south")
	for name, fault := range map[string]func(*world){
		"leader":      func(w *world) { w.electLeader(time.Second) },
		"old primary": func(w *world) { w.powerOffHosts("a") },
		"target":      func(w *world) { w.powerOffHosts("s") },
		"spare":       func(w *world) { w.powerOffHosts("t") },
		"link":        func(w *world) { w.cutBetween(north, south...) },
	} {
		for entries := range calm.record.Revision - first {
			t.Run(fmt.Sprintf("%s lost after %d entries", name, entries), func(t *testing.T) {
				t.Parallel()
				w := sitesWorld(t, "s", "t")
				r, at := &w.record, w.record.Revision+entries
				w.startSiteCampaign(campaign.SiteSwitch, "south")
				w.waitFor(t, 15*time.Second, "the entry is applied", func() bool { return r.Revision >= at })
				fault(w)
				// Most faults end while a blocked campaign still waits, and some outlast it.
				duration := 10 * time.Second
				if entries%4 == 0 {
					duration += time.Minute
				}
				ended := w.runUntil(duration, func() bool { return w.fleet.ended > 0 })
				roles := fmt.Sprintf("primary %s, mirror %s", r.Primary, r.Mirror)
				if step := w.fleet.all[0].Steps[0]; ended && !strings.Contains(step.Detail, roles) ||
					name == "leader" && w.fleet.done == 0 {
					t.Errorf("its step is %+v; %s", step, w.summary())
				}
				if w.run(5 * time.Second); w.primary().alive || r.Armed() { // an exposed pair needs its primary
					w.servedBy(t, string(r.Primary), w.now-2*time.Second, time.Second)
				}
				clear(w.cuts)
				w.bootHosts("a", "s", "t")
				w.waitForCampaign(t, 30*time.Second)
				w.wantRecovery(t)
				w.switchSite(t, "south")
			})
		}
	}
}

func TestSiteFailoverCampaign(t *testing.T) {
	failOver := func(meanwhile func(*world), limit time.Duration) func(*testing.T, *world) {
		return func(t *testing.T, w *world) {
			w.cutBetween(north, "s")
			w.run(time.Second)
			w.loseNorth()
			from := w.now
			w.startSiteCampaign(campaign.SiteFailover, "south")
			meanwhile(w)
			if c := w.waitForCampaign(t, limit); !c.Outcome.Done || c.Steps[0].Impact == nil {
				t.Fatalf("it ends with %+v and %+v", c.Outcome, c.Steps[0])
			}
			w.wantRecovery(t)
			w.servedBy(t, "t", from, limit)
			w.switchSite(t, "north")
		}
	}
	runSiteScenarios(t, pair.Protection{}, []scenario{
		{"the furthest replica takes over", failOver(func(*world) {}, 2*time.Second)},
		{"leader lost", failOver(func(w *world) { w.electLeader(time.Second) }, 6*time.Second)},
	})
}

// TestSiteLostAfterBreakGlass follows break-glass.md. The witness cannot know of a break glass that it has not
// recorded, and that host would serve again after its boot, so the operator deletes its epoch file first.
func TestSiteLostAfterBreakGlass(t *testing.T) {
	w := sitesWorld(t)
	for _, name := range south {
		w.mustSubmit(t, w.replicaRequest(name, name == "t", 0))
		w.wantRecovery(t)
	}
	a := w.hosts["a"]
	w.cut("a", "w")
	w.powerOffHosts("b", "t")
	w.run(10 * time.Second)
	a.step(lease.Override{})
	w.run(10 * time.Second)
	if !a.hasUnrecordedOverride() {
		t.Fatalf("a has not broken glass; %s", w.summary())
	}

	w.powerOffHosts("a")
	w.run(5 * time.Second)
	w.acceptLoss(w.missingWrites(w.hosts["s"].db))
	w.startSiteCampaign(campaign.SiteFailover, "south")
	if c := w.waitForCampaign(t, 15*time.Second); !c.Outcome.Done {
		t.Fatalf("it ends with %+v", c.Outcome)
	}

	a.loseFile()
	w.bootHosts("a")
	w.run(15 * time.Second) // still cut off from the witness
	w.heal("a", "w")
	w.bootHosts("b", "t")
	w.wantRecovery(t)
	if w.record.Primary != "s" {
		t.Errorf("want s as the primary; %s", w.summary())
	}
}
