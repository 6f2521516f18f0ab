package protocol

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// fleetThemeFaults returns campaigns and drills.
func fleetThemeFaults() []kind {
	return []kind{{3, askDrain}, {3, askUndrain}, {2, askRun}, {1, askStop}, {5, askDrill}, {1, askStopDrill}}
}

func askDrain(s *schedule, r *rand.Rand) fault {
	return s.campaignFault(campaign.Drain, s.anyAgent(r).name, r)
}

func askUndrain(s *schedule, r *rand.Rand) fault {
	return s.campaignFault(campaign.Undrain, s.anyAgent(r).name, r)
}

func askRun(s *schedule, r *rand.Rand) fault {
	return s.campaignFault(campaign.Run, s.anyAgent(r).name, r)
}

func (s *schedule) campaignFault(kind campaign.Kind, host string, r *rand.Rand) fault {
	o := campaign.Order{Kind: kind, Hosts: []pair.HostID{pair.HostID(host)}, Program: "p", AtOnce: 1 + r.IntN(2)}
	o.KeepSynchronous = o.AtOnce == 1 // both kinds of drain
	return fault{what: fmt.Sprintf("%v of %s", kind, host), do: func(s *schedule) { s.fleet.startCampaign(o) }}
}

func askStop(*schedule, *rand.Rand) fault {
	return fault{what: "stop all campaigns", do: func(s *schedule) {
		for i, c := range s.fleet.all {
			if c.UnderWay() {
				s.fleet.putCampaign(i, c.End(campaign.Outcome{Reason: pair.ReasonAborted}, nil))
			}
		}
	}}
}

func askDrill(s *schedule, r *rand.Rand) fault {
	w, degree := s.anyPair(r), pair.Degree(1+r.IntN(2))
	return fault{what: fmt.Sprintf("drill of %s: %v", w.record.Name, degree), do: func(s *schedule) {
		if s.fleet.mayDrill(w) {
			s.submitRequest(w, pair.DrillRequest{Degree: degree, By: "random"})
		}
	}}
}

func askStopDrill(s *schedule, r *rand.Rand) fault {
	w := s.anyPair(r)
	return fault{what: "stop the drill of " + w.record.Name, do: func(s *schedule) {
		s.submitRequest(w, pair.StopDrillRequest{By: "random"})
	}}
}

// newFleetSchedule returns a schedule that also has campaigns and drills.
func newFleetSchedule(seed uint64, traced bool) *schedule {
	s := newSchedule(seed, traced)
	s.fleet = &fleet{s: s}
	r := rand.New(rand.NewPCG(seed, 4))
	for range 6 + r.IntN(6) {
		f := drawWeighted(s, fleetThemeFaults(), r)
		f.wait = randomMillis(r, 0, 8000)
		s.plan = slices.Insert(s.plan, r.IntN(len(s.plan)+1), f)
	}
	return s
}

// waitFleetIdle waits for campaigns and drills: each must end, and leave every pair armed.
func (f *fleet) waitFleetIdle() {
	idle := func() bool {
		return !slices.ContainsFunc(f.all, campaign.Campaign.UnderWay) &&
			!slices.ContainsFunc(f.s.pairs, func(w *world) bool { return w.record.Drill != nil })
	}
	for range 900 {
		if idle() && f.s.isSettled() || len(f.s.faults) > 0 {
			return
		}
		for _, w := range f.s.pairs {
			f.s.actAsOperator(w)
		}
		f.s.run(2 * time.Second)
	}
	f.s.pairs[0].violate("dead end: long after the last fault campaigns %+v, drill %+v", f.all, f.s.pairs[0].record.Drill)
}

// TestCampaignsAndDrills injects random faults during drains and drills. Each campaign and drill must end, no
// pair may stay exposed, and no two pairs at one site may be drilled at once.
func TestCampaignsAndDrills(t *testing.T) {
	var ended, done, drilled atomic.Int64
	o := playAll(t, max(1, *seeds/5), func(seed uint64, traced bool) Outcome {
		s := newFleetSchedule(seed, traced)
		if s.about == restores || s.about == enginesRestores {
			return Outcome{Seed: seed} // the backup has other campaigns
		}
		o := s.runPlan(seed, nil)
		ended.Add(int64(s.fleet.ended))
		done.Add(int64(s.fleet.done))
		drilled.Add(int64(s.fleet.drilled))
		return o
	})
	failOnViolation(t, o, func(o Outcome) string {
		return fmt.Sprintf("replay: go test ./test/protocol -run CampaignsAndDrills -v -seed %d", o.Seed)
	})
	t.Logf("%d campaigns ended, %d of them done; %d drills done", ended.Load(), done.Load(), drilled.Load())
	if *seed == 0 && min(done.Load(), drilled.Load()) < int64(*seeds/50) {
		t.Error("too few to be meaningful")
	}
}
