package whole

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/need"
)

// The sizes of the long tests; a nightly run asks for more.
var (
	hoursFlag = flag.Float64("hours", 0.06, "hours of random faults in TestHours")
	seedFlag  = flag.Uint64("seed", 1, "seed of the random faults in TestHours")
	drainFlag = flag.Int("drain", 12, "pairs in TestDrain, which move four at a time")
	pairsFlag = flag.Int("pairs", 30, "pairs in TestHundredsOfPairs")
)

const (
	// manyHosts share the pairs of TestHundredsOfPairs.
	manyHosts = 20
	// manyWriteInterval is how often each of its clients writes.
	manyWriteInterval = 200 * time.Millisecond
	// manyGap is the longest write gap allowed while nodes fail: twice the write interval.
	manyGap = 2 * manyWriteInterval
)

// TestHundredsOfPairs is guarantee G3 for a shared witness: the leader and then another node are killed and
// restarted, and no pair is affected.
func TestHundredsOfPairs(t *testing.T) {
	need.Time(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.taps = false
		createManyPairs(w, *pairsFlag)
		time.Sleep(leaseDuration) // all current leases were granted in steady state
		before := w.listPairs()
		from := w.now()
		leader := w.waitForLeader()
		leader.kill()
		w.waitUntil("new leader", time.Second, func() bool { return w.currentLeader() != nil })
		time.Sleep(5 * time.Second)
		leader.start()
		time.Sleep(3 * time.Second)
		other := w.waitForLeader()
		other.losePower()
		time.Sleep(5 * time.Second)
		other.start()
		time.Sleep(3 * time.Second)
		for _, b := range w.pairs {
			for _, d := range b.copies {
				if turns := d.changesSince(from); len(turns) > 0 {
					t.Errorf("%s on %s: %v", b.pair, d.name, turns)
				}
			}
			if gap := b.longestGap(from, w.now()); gap > manyGap {
				t.Errorf("%s: longest gap %v", b.pair, gap)
			}
		}
		for name, p := range w.listPairs() {
			if was := before[name]; p.GetRevision() != was.GetRevision() || p.GetEpoch() != was.GetEpoch() ||
				p.GetRight() != witnessv1.Right_RIGHT_LEASED {
				t.Errorf("%s: epoch %d revision %d, was epoch %d revision %d", name, p.GetEpoch(), p.GetRevision(),
					was.GetEpoch(), was.GetRevision())
			}
		}
	})
}

// createManyPairs creates the given number of pairs, each on two of the hosts.
func createManyPairs(w *world, pairs int) {
	w.t.Helper()
	random := rand.New(rand.NewPCG(1, 1))
	var hosts []*host
	for i := range manyHosts {
		hosts = append(hosts, w.newHost(fmt.Sprintf("h%02d", i), time.Duration(random.Int64N(int64(1000*time.Hour)))))
	}
	w.createPairs(hosts, pairs, manyWriteInterval, func(i int) (primary, mirror int) {
		first := i % manyHosts
		return first, (first + 1 + i/manyHosts%(manyHosts-1)) % manyHosts
	})
}

// createPairs creates pairs with writing clients, and waits until all are armed. on returns a pair's hosts.
func (w *world) createPairs(hosts []*host, pairs int, every time.Duration, on func(i int) (primary, mirror int)) {
	w.t.Helper()
	for i := range pairs {
		primary, mirror := on(i)
		w.addPair(fmt.Sprintf("pair%03d", i), 5432+i, hosts[primary], hosts[mirror])
	}
	for _, b := range w.pairs {
		w.createPair(b)
	}
	for _, h := range hosts {
		h.startAgent()
	}
	for _, b := range w.pairs {
		b.startClients(every, &w.clients, w.stopClients)
	}
	w.untilAllArmed()
}

func (w *world) untilAllArmed() {
	w.t.Helper()
	w.waitUntil("all pairs are armed", 30*time.Second, func() bool {
		time.Sleep(250 * time.Millisecond)
		for _, p := range w.listPairs() {
			if p.GetRight() != witnessv1.Right_RIGHT_LEASED || p.GetProcedure() != nil || !p.GetFailoverReady() {
				return false
			}
		}
		return true
	})
}

// listPairs returns the leader's view of every pair, by name.
func (w *world) listPairs() map[string]*witnessv1.Pair {
	w.t.Helper()
	r, err := w.admin(w.waitForLeader().id).ListPairs(w.t.Context(), &witnessv1.ListPairsRequest{})
	if err != nil {
		w.t.Fatal(err)
	}
	all := map[string]*witnessv1.Pair{}
	for _, p := range r.GetPairs() {
		all[p.GetName()] = p
	}
	if len(all) != len(w.pairs) {
		w.t.Fatalf("%d pairs, want %d", len(all), len(w.pairs))
	}
	return all
}
