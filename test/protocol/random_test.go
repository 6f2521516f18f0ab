package protocol

import (
	"flag"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

const (
	defaultSeeds      = 60
	knownFailuresFile = "known-failures.txt"
)

var (
	seeds   = flag.Int("seeds", defaultSeeds, "number of schedules of TestExplore; other random tests play fewer")
	first   = flag.Uint64("first", 1, "seed of the first schedule")
	seed    = flag.Uint64("seed", 0, "run only this schedule and print its trace")
	reduced = flag.Bool("reduce", false, "with -seed: leave out the actions that its failure does not need")
)

const failures = engines | changes | restores

// scopes holds what each random test draws from.
var scopes = map[string]scope{
	"TestExplore":            {basic, everything, []ending{recovery, recovery, recovery, recovery, prediction, safeDrain}},
	"TestRandomFaults":       {basic, failures, []ending{recovery}},
	"TestRandomSiteFaults":   {replicas, failures, []ending{recovery}},
	"TestRandomReverts":      {reverts, basic, []ending{recovery}},
	"TestCampaignsAndDrills": {campaigns, failures, []ending{recovery}},
	"TestPredictions":        {basic, failures, []ending{prediction}},
	"TestSitePredictions":    {replicas, failures, []ending{prediction}},
	"TestSafeDrains":         {basic, failures, []ending{safeDrain}},
}

// TestMain makes garbage collection less frequent, because worlds are small and short-lived.
func TestMain(m *testing.M) {
	debug.SetGCPercent(800)
	m.Run()
}

// TestExplore combines all features. The tests below restrict it.
func TestExplore(t *testing.T) {
	explore(t, *seeds, "fault at drill/return", "fault at reclone/clone", "fault at upgrade/convert",
		"fault at restart/restart", "restart done", "upgrade done", "reclone done", "break glass")
}

func TestRandomFaults(t *testing.T) { explore(t, *seeds/2, "failover done", "switchover done") }

// TestRandomSiteFaults requires each of the ways in which a replica becomes a member.
func TestRandomSiteFaults(t *testing.T) {
	explore(t, *seeds/8, "member by spare", "member by mirror exchange", "member by forced promotion",
		"member by site failover")
}

// TestRandomReverts checks that nothing automatic discards an acknowledged write that any copy still has.
func TestRandomReverts(t *testing.T) { explore(t, *seeds/4, "revert") }

// TestCampaignsAndDrills checks that each ends, and that no two pairs at one site are drilled at once.
func TestCampaignsAndDrills(t *testing.T) {
	if n := explore(t, *seeds/5); *seed == 0 && min(n["campaign done"], n["drill done"]) < *seeds/50 {
		t.Error("too few campaigns or drills have succeeded")
	}
}

func TestSafeDrains(t *testing.T)      { explore(t, *seeds/10, "drain safe", "drain not safe") }
func TestPredictions(t *testing.T)     { explorePredictions(t, *seeds/5) }
func TestSitePredictions(t *testing.T) { explorePredictions(t, *seeds/10) }

func explorePredictions(t *testing.T, many int) {
	t.Helper()
	n := explore(t, many, "predicted down", "predicted moves", "predicted serves")
	if n["predicted unknown"] > (n["predicted down"]+n["predicted moves"]+n["predicted serves"])/3 {
		t.Error("too many predictions are unknown")
	}
}

// explore plays schedules of the test's scope, and returns how often each event was counted. The wanted events must
// occur, so that the test cannot pass because nothing has happened.
func explore(t *testing.T, many int, wanted ...string) map[string]int {
	t.Helper()
	if *seed != 0 {
		replay(t)
		return nil
	}
	many = max(many, 10)
	known, counts := readKnownFailures(t), map[string]int{}
	failFast := flag.Lookup("test.failfast").Value.String() == "true"
	var mu sync.Mutex
	var taken atomic.Int64
	var workers sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for n := taken.Add(1); n <= int64(many) && !(failFast && t.Failed()); n = taken.Add(1) {
				seed := *first + uint64(n) - 1
				s := scopes[t.Name()].generate(seed)
				s.play()
				s.judge(t, seed, known)
				mu.Lock()
				for event, n := range s.counts {
					counts[event] += n
				}
				mu.Unlock()
			}
		})
	}
	workers.Wait()
	if t.Failed() {
		t.Fatalf("replay: go test ./test/protocol -run '^%s$' -seed N -reduce", t.Name())
	}
	t.Logf("%d schedules from seed %d: %v", many, *first, counts)
	for _, event := range wanted {
		if counts[event] == 0 && (*first == 1 || many >= 200) { // a few fresh seeds may lack it by chance
			t.Errorf("no schedule had the event %q", event)
		}
	}
	return counts
}

func replay(t *testing.T) {
	t.Helper()
	generate := func() *schedule { return scopes[t.Name()].generate(*seed) }
	s := generate()
	if s.tracing = true; *reduced {
		s.plan = reduce(generate)
	}
	s.play()
	t.Logf("trace:\n%s", s)
	s.judge(t, *seed, nil)
}

// judge fails the test for any violation of safety, and for a failure of progress that is not known. One of the default
// seeds must be listed itself; for any other, the reason must be.
func (s *schedule) judge(t *testing.T, seed uint64, known []knownFailure) {
	if len(s.faults) > 0 {
		t.Errorf("seed %d: SAFETY: %s", seed, s.faults[0])
		return
	}
	for _, got := range s.stalls {
		if slices.ContainsFunc(known, func(k knownFailure) bool {
			return k.reason == got.reason && (seed > defaultSeeds || k.test == t.Name() && k.seed == seed)
		}) {
			t.Logf("seed %d: known: %s", seed, got.reason)
		} else {
			t.Errorf("seed %d: PROGRESS: %s: %s", seed, got.reason, got.detail)
		}
	}
}

type knownFailure struct {
	test   string
	seed   uint64
	reason string
}

func readKnownFailures(t *testing.T) (known []knownFailure) {
	t.Helper()
	text, err := os.ReadFile(knownFailuresFile)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		var k knownFailure
		if _, err := fmt.Sscanf(line, "%s %d %q", &k.test, &k.seed, &k.reason); err != nil || scopes[k.test].endings == nil {
			t.Fatalf("%s: %q is not a random test, a seed and a quoted reason", knownFailuresFile, line)
		}
		known = append(known, k)
	}
	return known
}

// TestKnownFailures checks that each listed seed still fails for its reason.
func TestKnownFailures(t *testing.T) {
	for _, k := range readKnownFailures(t) {
		s := scopes[k.test].generate(k.seed)
		if s.play(); len(s.faults) > 0 {
			t.Errorf("%v: SAFETY: %s", k, s.faults[0])
		} else if !slices.ContainsFunc(s.stalls, func(got progressFailure) bool { return got.reason == k.reason }) {
			t.Errorf("%v no longer fails in that way; update %s", k, knownFailuresFile)
		}
	}
}
