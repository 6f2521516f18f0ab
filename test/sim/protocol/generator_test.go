package protocol

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/protocol/timing"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// This file is the generator: a seed draws features, topology, timing, a subset of the actions, and a plan.

// feature is a set of the features that a schedule has in addition to basic.
type feature uint

const (
	engines    feature = 1 << iota // databases hang, fail, lag, and lose a standby's data
	changes                        // files are lost, mirrors replaced, policies changed, and failovers forced
	restores                       // the witness is restored from a backup
	reverts                        // a host's disks go back to a snapshot
	replicas                       // the first pair has five hosts, and any protection
	campaigns                      // drains, drills and rolling operations
	procedures                     // reclones, upgrades, restarts and shared settings
	overrides                      // break glass
	earlyAck                       // commits are acknowledged before the mirror has them

	everything feature = 1<<iota - 1
	basic      feature = 0 // lost hosts, agents, leaders and messages; switchovers and pauses
)

// scope restricts the generator.
type scope struct {
	always, sometimes feature
	endings           []ending
}

// ending is the final check of a schedule.
type ending int

const (
	recovery      ending = iota // all faults end, and every pair must recover with all of its commits
	prediction                  // machines are lost, with the result that what-if predicts
	safeDrain                   // a host is drained, and lost as soon as that is reported to be safe
	operationLoss               // after a recovery, hosts are lost during operations
	lossForGood                 // after a recovery, hosts are lost for good, and the advice must restore writes
)

// move is one action in a plan.
type move struct {
	action
	seed uint64 // of its arguments, so that they stay the same when other moves are left out
	// aim delays it until the nth step of the running operation, and directs it at that pair; 0: not aimed.
	aim  int
	wait time.Duration // until the next move
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

func randomMillis(r *rand.Rand, from, to int) time.Duration {
	return time.Duration(from+r.IntN(to-from)) * time.Millisecond
}

// generate returns the schedule of a seed.
func (c scope) generate(seed uint64) *schedule {
	r := rand.New(rand.NewPCG(seed, 1))
	s := &schedule{
		env: newEnv(), r: rand.New(rand.NewPCG(seed, 2)), features: c.always | c.sometimes&feature(r.Uint64()),
		ending: pick(r, c.endings...), off: map[string][]func() bool{},
	}
	s.fleet = &fleet{s: s}
	s.layOut(r)
	s.randomizeTiming(r)
	s.drawPlan(r)
	if s.ending != recovery { // these compare durations, which a slow log or network would distort
		s.chance, s.plan = chance{rhythm: s.rhythm, ticks: s.ticks, turns: s.turns}, s.plan[:r.IntN(len(s.plan))]
	}
	if s.ending == operationLoss || s.ending == lossForGood { // it is long, and the recovery undoes most of the plan
		s.plan = s.plan[:len(s.plan)/4]
	}
	return s
}

func (s *schedule) has(f feature) bool { return s.features&f == f }

func anyProfile(r *rand.Rand) pair.Policy {
	policy, _ := pair.ProfilePolicy(pick(r, timing.Profiles()...).Name)
	return pick(r, policy, policy, pair.DefaultPolicy())
}

// layOut spreads up to four pairs over up to five hosts.
func (s *schedule) layOut(r *rand.Rand) {
	names, plainPairs := []string{"a", "b", "c", "d"}[:2+r.IntN(3)], 2+r.IntN(3)
	if s.has(replicas) {
		w := newPair(s.env, "a", "b", anyProfile(r))
		w.layOutSites()
		switch r.IntN(8) {
		case 0: // one site
			w.hosts["s"].site, w.hosts["t"].site = "north", "north"
		case 1: // commits cross sites
			w.hosts["b"].site = "south"
		}
		names, plainPairs = s.hostNames(), pick(r, 0, 0, 1)
	}
	for _, name := range names {
		a := s.agentOf(name)
		a.kernel, a.rate = r.IntN(4) > 0, 0.99+r.Float64()/50
	}
	for range plainPairs {
		on := r.Perm(len(names))
		newPair(s.env, names[on[0]], names[on[1]], anyProfile(r))
	}
	for _, w := range s.pairs {
		for _, h := range w.parts {
			if h.db.opaque = s.has(reverts) && r.IntN(2) == 0; s.has(engines) {
				h.late = s.oneIn(3)
			}
		}
	}
}

// drawPlan plans overlapping actions, some of them at nearly the same moment. Half of the operations begin after a
// repair, because most are refused otherwise, and have a fault aimed at one of their steps.
func (s *schedule) drawPlan(r *rand.Rand) {
	var all, faults []action // each as often as its weight
	for _, a := range allActions() {
		if s.has(a.needs) && (a.kind == repair || r.IntN(4) > 0) {
			all = append(all, slices.Repeat([]action{a}, a.weight)...)
			if a.kind == fault {
				faults = append(faults, slices.Repeat([]action{a}, a.weight)...)
			}
		}
	}
	pace, left := pick(r, 5000, 4000, 3000, 2000), 45*time.Second
	if s.has(replicas) {
		left *= 2 // spares and site failovers take their time
	}
	for left > 0 {
		m := move{action: pick(r, all...), seed: r.Uint64(), wait: randomMillis(r, 0, pick(r, pace, pace, 60))}
		if m.kind == operation && r.IntN(2) == 0 {
			s.plan = append(s.plan, move{action: repairAction, seed: r.Uint64()}, move{action: m.action, seed: r.Uint64()})
			m.action, m.aim = pick(r, pick(r, faults...), pick(r, faults...), outageAction), 1+r.IntN(1+r.IntN(8))
			left -= 8 * time.Second
		}
		s.plan, left = append(s.plan, m), left-m.wait
	}
}

func (s *schedule) oneIn(n int) func() bool { return func() bool { return s.r.IntN(n) == 0 } }

func (s *schedule) upTo(limit time.Duration) time.Duration {
	return time.Duration(s.r.Int64N(int64(limit)/1e6)) * time.Millisecond
}

// randomizeTiming makes the network, the log and the processes irregular.
func (s *schedule) randomizeTiming(r *rand.Rand) {
	nasty := []int{50, 50, 20, 8}[r.IntN(4)]
	slowLog := r.IntN(3) == 0
	s.chance = chance{
		delay: func() time.Duration {
			switch s.r.IntN(nasty) {
			case 0:
				return s.upTo(4 * time.Second)
			case 1, 2, 3:
				return s.upTo(300 * time.Millisecond)
			default:
				return time.Duration(1+s.r.IntN(5)) * time.Millisecond
			}
		},
		double: s.oneIn(20), drop: s.dropsMessage, outlive: s.oneIn(2), stray: s.oneIn(3),
		linger: func() time.Duration { return max(0, s.upTo(3*time.Second)-time.Second) },
		clock: func() (float64, pair.Instant) {
			return 0.99 + s.r.Float64()/50, pair.Instant(s.r.Int64N(1e15))
		},
		commits: func() time.Duration {
			switch n := s.r.IntN(20); {
			case n == 0 || slowLog && n < 15:
				return s.upTo(time.Second)
			case n < 5:
				return s.upTo(100 * time.Millisecond)
			default:
				return commit
			}
		},
		ticks:  func() time.Duration { return randomMillis(s.r, 20, 200) },
		turns:  func() time.Duration { return randomMillis(s.r, 20, 400) },
		lag:    func() time.Duration { return s.upTo(180 * time.Millisecond) },
		quorum: func() time.Duration { return randomMillis(s.r, 2, 60) },
		rhythm: 40 * time.Millisecond, pace: 0.05 + r.Float64(),
	}
	if r.IntN(2) == 1 { // as in a large fleet with an overloaded leader
		s.reportInterval, s.slots = timing.ReportInterval([]int{600, 1500, 4000, 10_000}[s.r.IntN(4)]), 1
	}
}
