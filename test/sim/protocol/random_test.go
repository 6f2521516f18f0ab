package protocol

import (
	"flag"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"testing"

	"github.com/witnessd/witnessd/test/need"
)

// extraSeeds limits the further schedules that a test plays while an event that it wants has not occurred.
const extraSeeds = 600

var (
	seeds   = flag.Int("seeds", need.Depth(16, 60), "number of schedules of TestExplore; other random tests play fewer")
	first   = flag.Uint64("first", 1, "seed of the first schedule")
	seed    = flag.Uint64("seed", 0, "run only this schedule and print its trace")
	reduced = flag.Bool("reduce", false, "with -seed: leave out the actions that its failure does not need")
)

const failures = engines | changes | restores

// scopes holds what each random test draws from.
var scopes = map[string]scope{
	"TestExplore": {basic, everything, []ending{
		recovery, recovery, recovery, recovery, prediction, safeDrain, operationLoss, operationLoss,
	}},
	"TestRandomFaults":       {basic, failures, []ending{recovery}},
	"TestRandomSiteFaults":   {replicas, failures, []ending{recovery}},
	"TestRandomReverts":      {reverts, basic, []ending{recovery}},
	"TestStatedLosses":       {earlyAck | changes, engines | reverts | replicas, []ending{recovery}},
	"TestCampaignsAndDrills": {campaigns, failures, []ending{recovery}},
	"TestPredictions":        {basic, failures, []ending{prediction}},
	"TestSitePredictions":    {replicas, failures, []ending{prediction}},
	"TestSafeDrains":         {basic, failures, []ending{safeDrain}},
	"TestRandomLosses":       {basic, replicas, []ending{operationLoss}},
	"TestAdviceAfterLosses":  {basic, replicas | procedures | campaigns, []ending{lossForGood}},
}

// TestMain makes garbage collection less frequent, because worlds are small and short-lived.
func TestMain(m *testing.M) {
	debug.SetGCPercent(800)
	m.Run()
}

// TestExplore combines all features. The tests below restrict it.
func TestExplore(t *testing.T) {
	explore(t, *seeds, "fault at drill/return", "fault at reclone/clone", "fault at upgrade/convert",
		"fault at restart/restart", "restart done", "upgrade done", "reclone done", "break glass",
		"ready, and failed over", "spare stepped in as announced", "drain safe", "failback")
}

func TestRandomFaults(t *testing.T) { explore(t, *seeds/2, "failover done", "switchover done") }

// TestRandomSiteFaults requires each of the ways in which a replica becomes a member.
func TestRandomSiteFaults(t *testing.T) {
	explore(t, *seeds/8, "member by spare", "member by mirror exchange", "member by forced promotion",
		"member by site failover")
}

// TestRandomReverts checks that nothing automatic discards an acknowledged write that any copy still has.
func TestRandomReverts(t *testing.T) { explore(t, *seeds/4, "revert") }

// TestStatedLosses requires each way in which the cost of a promotion can be true.
func TestStatedLosses(t *testing.T) {
	explore(t, *seeds/5, "no loss confirmed", "loss unknown after a warning", "loss not known before the rejoin")
}

// TestCampaignsAndDrills checks that each ends, and that no two pairs at one site are drilled at once.
func TestCampaignsAndDrills(t *testing.T) {
	n := explore(t, *seeds/5, "campaign done", "drill done")
	if *seed == 0 && min(n["campaign done"], n["drill done"]) < *seeds/50 {
		t.Error("too few campaigns or drills have succeeded")
	}
}

// TestRandomLosses requires a loss during each operation that starts from a healthy pair.
func TestRandomLosses(t *testing.T) {
	wanted := []string{"loss needs an operator", "failback"}
	for _, name := range []string{
		"restart of a replica", "reclone of a replica", "restart of the primary", "restart of the mirror",
		"mirror exchange", "reclone of the mirror", "removal", "upgrade (checking)", "upgrade (converting)",
		"upgrade (starting)", "upgrade (cloning)", "promotion", "switchover", "forced failover", "drill",
		"change of settings",
	} {
		wanted = append(wanted, "loss during "+name)
	}
	explore(t, *seeds/5, wanted...)
}

func TestSafeDrains(t *testing.T)      { explore(t, *seeds/10, "drain safe", "drain not safe") }
func TestPredictions(t *testing.T)     { explorePredictions(t, *seeds/5) }
func TestSitePredictions(t *testing.T) { explorePredictions(t, *seeds/10) }

func explorePredictions(t *testing.T, many int) {
	t.Helper()
	n := explore(t, many, "predicted down", "predicted moves", "predicted serves")
	const luck = 8 // the pairs of two schedules
	if n["predicted unknown"] > luck+(n["predicted down"]+n["predicted moves"]+n["predicted serves"])/3 {
		t.Error("too many predictions are unknown")
	}
}

// explore plays schedules of the test's scope, and returns how often each event was counted. The wanted events must
// occur, so that the test cannot pass because nothing has happened. Any change can shift what a seed draws, so it goes
// on with further seeds until they have. The sample in make test requires none.
func explore(t *testing.T, many int, wanted ...string) map[string]int {
	t.Helper()
	if *seed != 0 {
		replay(t)
		return nil
	}
	many, wanted = max(many, need.Depth(2, 10)), need.Depth(nil, wanted)
	failFast := flag.Lookup("test.failfast").Value.String() == "true"
	var mu sync.Mutex
	counts, played := map[string]int{}, 0
	isDoneLocked := func() bool {
		wanted = slices.DeleteFunc(wanted, func(event string) bool { return counts[event] > 0 })
		if played < many {
			return failFast && t.Failed()
		}
		return len(wanted) == 0 || t.Failed() || played == many+extraSeeds
	}
	var workers sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			mu.Lock()
			for !isDoneLocked() {
				seed := *first + uint64(played)
				played++
				mu.Unlock()
				s := scopes[t.Name()].generate(seed)
				s.play()
				s.judge(t, seed)
				mu.Lock()
				for event, n := range s.counts {
					counts[event] += n
				}
			}
			mu.Unlock()
		})
	}
	workers.Wait()
	t.Logf("%d schedules from seed %d: %v", played, *first, counts)
	if t.Failed() {
		t.Fatalf("replay: go test ./test/sim/protocol -run '^%s$' -seed N -reduce", t.Name())
	}
	if len(wanted) > 0 {
		t.Errorf("no schedule had the events %q", wanted)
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
	s.judge(t, *seed)
}

// judge fails the test for a violation of safety, or else for each failure of progress.
func (s *schedule) judge(t *testing.T, seed uint64) {
	if len(s.faults) > 0 {
		t.Errorf("seed %d: SAFETY: %s", seed, s.faults[0])
		return
	}
	for _, got := range s.stalls {
		t.Errorf("seed %d: PROGRESS: %s: %s", seed, got.reason, got.detail)
	}
}
