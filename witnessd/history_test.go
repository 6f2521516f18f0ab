package witnessd_test

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/anishathalye/porcupine"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/need"
)

var (
	histories   = flag.Int("histories", 3, "how many histories TestHistories checks; three cover every network latency")
	historySeed = flag.Uint64("history-seed", 1, "seed of the first history; the others follow it")
)

// TestHistories checks that calls through all nodes are linearizable while leaders are partitioned, stopped,
// killed and transferred. The seed determines the schedule, but not every goroutine race.
func TestHistories(t *testing.T) {
	need.Time(t)
	for seed := *historySeed; seed < *historySeed+uint64(*histories); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			var h *history
			synctest.Test(t, func(t *testing.T) { h = runScenario(t, seed) })
			h.checkLinearizable(t, seed)
		})
	}
}

// runScenario runs clients and faults for a while.
func runScenario(t *testing.T, seed uint64) *history {
	const clients, duration = 6, 15 * time.Second
	pairs := []string{"crm", "sales"}
	w := newWorld(t, "n1", "n2", "n3")
	w.waitLeader()
	// The slower the network, the more calls are in flight when a fault occurs.
	w.net.SetLatency([]time.Duration{200 * time.Microsecond, 5 * time.Millisecond, 20 * time.Millisecond}[seed%3])
	h := newHistory(t)
	ctx, cancel := context.WithTimeout(context.Background(), duration)
	defer cancel()
	var all sync.WaitGroup
	for n := range clients {
		c := w.newClient(h, n, seed)
		defer c.close()
		all.Go(func() { c.run(ctx, pairs) })
	}
	m := faultInjector{world: w, h: h, r: rand.New(rand.NewPCG(seed, 99))}
	for ctx.Err() == nil {
		m.injectFault()
	}
	all.Wait()
	w.waitLeader()
	// All nodes must agree on the final state.
	last := w.newClient(h, clients, seed)
	defer last.close()
	for _, id := range w.ids {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		last.listPairs(ctx, w.adminClient(id), pairs)
		cancel()
	}
	return h
}

// checkLinearizable searches for a linearization, and visualizes the history if there is none.
func (h *history) checkLinearizable(t *testing.T, seed uint64) {
	began := time.Now()
	result, info := porcupine.CheckOperationsVerbose(pairModel(), h.ops, time.Minute)
	t.Logf("seed %d: %d calls (%v), checked in %v: %s", seed, len(h.ops), h.outcomes,
		time.Since(began).Round(time.Millisecond), result)
	// Where the network is slow and keeps breaking, some 50 to 150 calls of the run are answered.
	if h.outcomes["known"] < 20 {
		t.Errorf("only %d calls were answered", h.outcomes["known"])
	}
	if result == porcupine.Ok {
		return
	}
	info.AddAnnotations(h.faults)
	dir, err := os.MkdirTemp("", "witnessd-history-") //nolint:usetesting // it outlives the test
	if err != nil {
		t.Fatal(err)
	}
	picture := filepath.Join(dir, fmt.Sprintf("seed%d.html", seed))
	if err := porcupine.VisualizePath(pairModel(), info, picture); err != nil {
		t.Error(err)
	}
	if result == porcupine.Unknown {
		t.Errorf("the linearizability check was inconclusive; see %s", picture)
		return
	}
	t.Errorf("the history is not linearizable; see %s", picture)
}

// faultInjector injects one fault after another.
type faultInjector struct {
	*world
	h *history
	r *rand.Rand
}

func (m faultInjector) sleepBetween(from, to time.Duration) {
	time.Sleep(from + time.Duration(m.r.Int64N(int64(to-from)+1)))
}

func (m faultInjector) injectFault() {
	m.sleepBetween(100*time.Millisecond, 600*time.Millisecond)
	leader := m.waitLeader()
	others := slices.DeleteFunc(slices.Clone(m.ids), func(id string) bool { return id == leader })
	ways := map[string]func(){
		// Clients keep calling a deposed leader.
		"leader cut from nodes": func() {
			for _, id := range others {
				m.net.CutBoth(leader, id)
			}
			m.sleepBetween(500*time.Millisecond, 3*time.Second)
		},
		// One-way partitions, in either direction.
		"leader mute": func() {
			for _, id := range others {
				m.net.Cut(leader, id)
			}
			m.sleepBetween(300*time.Millisecond, 2*time.Second)
		},
		"leader deaf": func() {
			for _, id := range others {
				m.net.Cut(id, leader)
			}
			m.sleepBetween(300*time.Millisecond, 2*time.Second)
		},
		// A leader that waits for its disk does not notice that it is cut off.
		"leader hangs and is cut from nodes": func() {
			m.disks[leader].Hang()
			m.sleepBetween(0, 50*time.Millisecond)
			for _, id := range others {
				m.net.CutBoth(leader, id)
			}
			m.sleepBetween(1200*time.Millisecond, 1600*time.Millisecond) // after 2 s the node would exit
			m.disks[leader].Resume()
			m.sleepBetween(0, 100*time.Millisecond)
		},
		// Calls in flight take effect, but their responses are lost.
		"connections of the leader reset": func() { m.net.Reset(leader) },
		"leader isolated": func() {
			m.net.Isolate(leader)
			m.sleepBetween(300*time.Millisecond, 2*time.Second)
		},
		"leader killed": func() {
			m.net.Isolate(leader) // so that it sends nothing more
			m.stop(leader)
			m.net.Rejoin(leader)
			m.run(leader, m.nodeConfig(leader))
		},
		"leader stopped": func() {
			m.stop(leader)
			m.sleepBetween(0, time.Second)
			m.run(leader, m.nodeConfig(leader))
		},
		"leadership transferred": func() {
			ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
			defer cancel()
			to := others[m.r.IntN(len(others))]
			// A refusal or an unknown outcome is acceptable.
			_, _ = m.witnessClient(to).TransferLeadership(ctx, &witnessv1.TransferLeadershipRequest{To: to})
		},
		"follower cut": func() {
			m.net.Isolate(others[m.r.IntN(len(others))])
			m.sleepBetween(300*time.Millisecond, 2*time.Second)
		},
		"disk of the leader hangs": func() {
			m.disks[leader].Hang()
			m.sleepBetween(50*time.Millisecond, 400*time.Millisecond)
			m.disks[leader].Resume()
		},
	}
	names := slices.Sorted(maps.Keys(ways))
	name := names[m.r.IntN(len(names))]
	began := m.h.now()
	ways[name]()
	m.net.HealAll()
	m.h.faults = append(m.h.faults, porcupine.Annotation{
		Tag: "faults", Start: began, End: m.h.now(), Description: name + ": " + leader,
	})
}
