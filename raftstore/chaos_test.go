package raftstore_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/raftstore"
	"github.com/witnessd/witnessd/test/need"
)

// observed records what the nodes reported during the faults.
type observed struct {
	mu        sync.Mutex
	terms     map[uint64]time.Time // when the work of each term began
	confirmed []claim
	accepted  []string
}

// claim records that a request that arrived at asked was confirmed by the leader of term.
type claim struct {
	term  uint64
	asked time.Time
}

// TestChaos partitions and stops nodes at random, then checks that each term had one leader, that no request was
// confirmed in a term already superseded when it arrived, and that every node has each accepted entry once.
func TestChaos(t *testing.T) {
	need.Time(t)
	for _, latency := range []time.Duration{0, 15 * time.Millisecond} {
		t.Run(fmt.Sprint(latency), func(t *testing.T) {
			seed := rand.Uint64()
			t.Logf("seed %d", seed) // seeds the faults; their effects also depend on the scheduler
			synctest.Test(t, func(t *testing.T) { runChaos(t, rand.New(rand.NewPCG(seed, 0)), latency) })
		})
	}
}

func runChaos(t *testing.T, random *rand.Rand, latency time.Duration) {
	g := newGroup(t, "a", "b", "c")
	g.network.SetLatency(latency)
	seen := &observed{terms: make(map[uint64]time.Time)}
	ctx, stop := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	var nodes []*node
	for _, id := range []string{"a", "b", "c"} {
		n := g.nodes[id]
		nodes = append(nodes, n)
		clients.Go(func() { seen.recordTerms(ctx, t, n) })
		clients.Go(func() { seen.requestConfirmations(ctx, n) })
		clients.Go(func() { seen.propose(ctx, n) })
	}
	for n := 0; n < 250 || n < 2500 && seen.termCount() < minTerms; n++ { // some faults hardly ever hit the leader
		a, b := nodes[random.IntN(3)].id, nodes[random.IntN(3)].id
		switch random.IntN(6) {
		case 0:
			g.network.Isolate(a)
		case 1:
			g.network.CutBoth(a, b)
		case 2, 3:
			g.network.Cut(a, b)
		case 4:
			g.network.Reset(a)
		case 5:
			g.network.HealAll()
		}
		time.Sleep(time.Duration(random.IntN(800)) * time.Millisecond)
	}
	g.network.HealAll()
	time.Sleep(5 * time.Second)
	stop()
	clients.Wait()
	state := g.finalEntries()
	g.noFaults()
	seen.checkHistory(t, state)
}

// minTerms is the number of terms needed for a meaningful run.
const minTerms = 10

func (o *observed) termCount() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.terms)
}

func (o *observed) recordTerms(ctx context.Context, t *testing.T, n *node) {
	_ = n.Lead(ctx, func(ctx context.Context, term uint64) {
		o.mu.Lock()
		if _, ok := o.terms[term]; ok {
			t.Errorf("term %d was led twice", term)
		}
		o.terms[term] = time.Now()
		o.mu.Unlock()
		<-ctx.Done()
	})
}

func (o *observed) requestConfirmations(ctx context.Context, n *node) {
	for ctx.Err() == nil {
		asked, term, mark := time.Now(), n.CurrentTerm(), n.Mark()
		patient, cancel := context.WithTimeout(ctx, 3*time.Second)
		if n.WaitConfirmed(patient, term, mark) == nil {
			o.mu.Lock()
			o.confirmed = append(o.confirmed, claim{term, asked})
			o.mu.Unlock()
		}
		cancel()
		time.Sleep(3 * time.Millisecond)
	}
}

func (o *observed) propose(ctx context.Context, n *node) {
	for i := 0; ctx.Err() == nil; i++ {
		entry := fmt.Sprint(n.id, " ", i)
		if _, err := n.Propose(ctx, []byte(entry)); err == nil {
			o.mu.Lock()
			o.accepted = append(o.accepted, entry)
			o.mu.Unlock()
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func (o *observed) checkHistory(t *testing.T, state []string) {
	t.Logf("%d terms, %d answers, %d entries accepted, %d in the state",
		len(o.terms), len(o.confirmed), len(o.accepted), len(state))
	if len(o.terms) < minTerms || len(o.confirmed) < 100 || len(o.accepted) < 100 {
		t.Error("too little activity for a meaningful test")
	}
	for _, c := range o.confirmed {
		for term, began := range o.terms {
			if term > c.term && began.Before(c.asked) {
				t.Fatalf("a request at %v was confirmed in term %d, but term %d had begun at %v",
					c.asked, c.term, term, began)
			}
		}
	}
	sorted := slices.Sorted(slices.Values(state))
	if len(slices.Compact(slices.Clone(sorted))) != len(state) {
		t.Error("duplicate entry")
	}
	for _, e := range o.accepted {
		if _, ok := slices.BinarySearch(sorted, e); !ok {
			t.Errorf("%q was accepted but is missing", e)
		}
	}
}

// No accepted entry is lost while nodes restart at random and their disks fail briefly.
func TestChaosOfDisks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		ids := []string{"a", "b", "c"}
		g.awaitLeader() // founding needs all three nodes at once
		var accepted []string
		for i := range 150 {
			n := g.nodes[ids[rand.IntN(3)]]
			switch rand.IntN(4) {
			case 0:
				g.stopNode(n.id)
				time.Sleep(time.Duration(rand.IntN(1500)) * time.Millisecond)
				g.startNode(n.id)
			case 1:
				g.network.Reset(n.id)
			case 2:
				if n.State() == raftstore.Leader {
					_ = n.TransferLeadership(t.Context(), "")
				}
			case 3:
				n.disk.Hang()
				time.AfterFunc(time.Duration(rand.IntN(900))*time.Millisecond, n.disk.Resume)
			}
			entry := fmt.Sprint("entry ", i)
			for _, n := range g.nodes {
				if _, err := n.Propose(t.Context(), []byte(entry)); err == nil {
					accepted = append(accepted, entry)
				}
			}
		}
		time.Sleep(3 * time.Second)
		state := g.finalEntries()
		for _, e := range accepted {
			if !slices.Contains(state, e) {
				t.Errorf("%q was accepted but is missing", e)
			}
		}
		g.noFaults()
		if len(accepted) < 50 {
			t.Errorf("%d entries accepted: too few for a meaningful test", len(accepted))
		}
	})
}
