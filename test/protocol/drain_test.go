package protocol

import (
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestSafeDrains drains a host after random faults, and loses it at the moment at which the drain reports that this is
// safe. Every pair of that host must then keep serving, with the primary and the epoch that it had.
func TestSafeDrains(t *testing.T) {
	var safe, refused atomic.Int64
	failOnViolation(t, playAll(t, max(1, *seeds/10), func(seed uint64, trace bool) Outcome {
		s := newSchedule(seed, trace)
		s.fleet = &fleet{s: s}
		return s.outcomeOf(seed, func() {
			r := rand.New(rand.NewPCG(seed, 5))
			s.playPartOfPlan(r)
			if s.drainAndLose(s.anyAgent(r), r) {
				safe.Add(1)
			} else {
				refused.Add(1)
			}
		})
	}), func(o Outcome) string {
		return fmt.Sprintf("replay: go test ./test/protocol -run SafeDrains -v -seed %d", o.Seed)
	})
	t.Logf("%d drains were safe, %d were not", safe.Load(), refused.Load())
	if *seed == 0 && min(safe.Load(), refused.Load()) == 0 {
		t.Error("the drains do not cover both answers")
	}
}

// drainAndLose drains a host, often just after one of its partners has died or lost the witness, and loses the host if
// the drain reports that this is safe. It reports whether the drain did.
func (s *schedule) drainAndLose(a *agent, r *rand.Rand) bool {
	if other := s.anyAgent(r); other != a {
		switch r.IntN(3) {
		case 0:
			other.powerOff()
		case 1:
			s.cut(other.name, "w") // it serves on its mirror's leases
		}
		s.run(randomMillis(r, 0, 5000) * time.Duration(r.IntN(2)))
	}
	host := pair.HostID(a.name)
	s.fleet.startCampaign(campaign.Order{Kind: campaign.Drain, Hosts: []pair.HostID{host}, AtOnce: 2,
		KeepSynchronous: r.IntN(2) == 0})
	// A drain that waits for a lost host takes minutes to give up, and does not report "safe" meanwhile.
	for end := s.now + 20*time.Second; s.fleet.ended == 0 && s.now < end; {
		s.run(10 * time.Millisecond)
	}
	if s.fleet.done == 0 {
		return false
	}
	before := map[*world]pair.Record{}
	for _, w := range s.pairs {
		if _, member := w.record.Member(host); member {
			before[w] = w.record
		}
	}
	a.powerOff()
	s.run(30 * time.Second)
	for w, was := range before {
		if w.record.Epoch != was.Epoch || w.firstAck(string(was.Primary), w.now-2*time.Second) < 0 {
			w.violate("the drain of %s was safe, and without it %s did not keep serving: %s", host, was.Primary, w.summary())
		}
	}
	return true
}
