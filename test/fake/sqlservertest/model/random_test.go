package model

import (
	"math/rand/v2"
	"testing"
	"time"
)

// TestRandomFailures injects and repairs random faults in a session with a witness, under load. Service is never
// forced, so after the final repair no acknowledged row may be missing and exactly one partner accepts writes.
func TestRandomFailures(t *testing.T) {
	for range 6 {
		seed := rand.Uint64()
		t.Run("", func(t *testing.T) {
			t.Parallel()
			t.Logf("seed %d", seed)
			randomFailures(startMirrored(t, true), rand.New(rand.NewPCG(seed, 0)))
		})
	}
}

func randomFailures(w *world, random *rand.Rand) {
	for range 8 {
		stop := w.startLoad(w.p, w.m)
		all := []*Instance{w.p, w.m, w.w}
		one := random.IntN(3)
		a, b := all[one], all[(one+1)%3]
		crashed := false
		switch random.IntN(7) {
		case 0, 1:
			a.Crash()
			crashed = true
		case 2:
			cutLink(a, b, true)
		case 3:
			cutLink(a, b, true)
			cutLink(a, all[(one+2)%3], true)
		case 4:
			a.Knobs().Hang(true)
		case 5:
			a.Knobs().Reset(b.EndpointAddress())
		case 6:
			for _, i := range []*Instance{w.p, w.m} {
				go func() { _ = i.AlterMirroring(w.t.Context(), testDB, Failover, "") }()
			}
		}
		time.Sleep(time.Duration(random.Int64N(int64(2 * testLinkTimeout))))
		if random.IntN(3) > 0 { // otherwise the next fault overlaps this one
			for _, i := range all {
				i.Knobs().Hang(false)
				for _, other := range all {
					i.Knobs().Cut(other.EndpointAddress(), false, false)
				}
			}
		}
		stop()
		if crashed {
			all[one] = restartInstance(w.t, a)
			w.p, w.m, w.w = all[0], all[1], all[2]
		}
	}
	w.repairAll()
}

// repairAll repairs everything and checks the outcome.
func (w *world) repairAll() {
	all := []*Instance{w.p, w.m, w.w}
	for _, i := range all {
		i.Knobs().Hang(false)
		for _, other := range all {
			i.Knobs().Cut(other.EndpointAddress(), false, false)
		}
	}
	w.waitUntil("synchronized again", func() bool {
		return roleAndState(w.p) == "principal SYNCHRONIZED" && roleAndState(w.m) == "mirror SYNCHRONIZED" ||
			roleAndState(w.m) == "principal SYNCHRONIZED" && roleAndState(w.p) == "mirror SYNCHRONIZED"
	})
	serving, other := w.p, w.m
	if isWritable(w.m) {
		serving, other = w.m, w.p
	}
	if !isWritable(serving) || isWritable(other) {
		w.t.Fatalf("want exactly one writable partner: %v %v", w.p.Access(testDB, true), w.m.Access(testDB, true))
	}
	w.nothingLost(serving)
	w.waitUntil("failed over", func() bool {
		_ = serving.AlterMirroring(w.t.Context(), testDB, Failover, "")
		return isWritable(other)
	})
	w.nothingLost(other)
}
