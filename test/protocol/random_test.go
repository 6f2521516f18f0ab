package protocol

import (
	"flag"
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

var (
	seeds = flag.Int("seeds", 500, "number of random schedules")
	first = flag.Uint64("first", 1, "seed of the first schedule")
	seed  = flag.Uint64("seed", 0, "run only this schedule and print its trace")
)

// TestRandomFaults plays random schedules of many faults over several pairs; `make sim` plays more of them. The first
// that fails is reduced to few faults.
// go test ./test/protocol -run RandomFaults -seed N replays one, and so does make sim SEED=N.
func TestRandomFaults(t *testing.T) {
	failOnViolation(t, playAll(t, *seeds, Run), func(o Outcome) string {
		faults, reduced := Reduce(o.Seed)
		return fmt.Sprintf("reduced from %d to %d faults, which end in %v:\n%s", o.Faults, len(faults), reduced.Violations,
			strings.Join(faults, "\n"))
	})
}

// playAll plays schedules until one fails, or only the one that was asked for.
func playAll(t *testing.T, many int, play func(seed uint64, traced bool) Outcome) Outcome {
	t.Helper()
	defer debug.SetGCPercent(debug.SetGCPercent(800)) // worlds are short-lived garbage
	if *seed != 0 {
		o := play(*seed, true)
		t.Logf("trace:\n%s", o.Trace)
		return o
	}
	var all tally
	var taken atomic.Int64
	var workers sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for n := taken.Add(1) - 1; n < int64(many) && !all.failed(); n = taken.Add(1) - 1 {
				all.add(play(*first+uint64(n), false))
			}
		})
	}
	workers.Wait()
	t.Logf("%d schedules, %.1f h of virtual time, %d pairs, %d faults, %d commits acknowledged", all.schedules,
		all.sum.Virtual.Hours(), all.sum.Pairs, all.sum.Faults, all.sum.Commits)
	return all.worst
}

// failOnViolation reports a failed schedule and how to replay it.
func failOnViolation(t *testing.T, o Outcome, more func(Outcome) string) {
	t.Helper()
	if len(o.Violations) > 0 {
		t.Fatalf("seed %d: %v\nreplay: make sim SEED=%d\n%s", o.Seed, o.Violations, o.Seed, more(o))
	}
}

// tally accumulates the results of all schedules.
type tally struct {
	mu        sync.Mutex
	schedules int
	sum       Outcome
	worst     Outcome // the one that failed, with the lowest seed
}

func (a *tally) add(o Outcome) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.schedules++
	a.sum.Virtual += o.Virtual
	a.sum.Pairs += o.Pairs
	a.sum.Faults += o.Faults
	a.sum.Commits += o.Commits
	if len(o.Violations) > 0 && (len(a.worst.Violations) == 0 || o.Seed < a.worst.Seed) {
		a.worst = o
	}
}

func (a *tally) failed() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.worst.Violations) > 0
}
