package whole

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/need"
)

const (
	// bubbles is the number of worlds that share the hours, to use two CPUs.
	bubbles = 2
	// faultInterval is the mean time between the end of one fault and the next.
	faultInterval = 90 * time.Second
	// recoveryTimeout is how long a pair may take to be armed again after all faults are cleared. Most of it is the
	// agent's keepalive, 15 s, on a half-open connection.
	recoveryTimeout = 40 * time.Second
)

// TestHours injects one or two faults every few minutes, for hours. No guarantee may be violated, and the pair
// must be armed again after each fault. The log lists the faults; the same -seed and -hours replay a run, as far
// as goroutine scheduling allows.
func TestHours(t *testing.T) {
	need.Time(t)
	t.Parallel()
	for i := range bubbles {
		t.Run(fmt.Sprint("world ", i+1), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				runRandomFaults(t, *seedFlag+uint64(i), time.Duration(*hoursFlag*float64(time.Hour)/bubbles))
			})
		})
	}
}

func runRandomFaults(t *testing.T, seed uint64, length time.Duration) {
	t.Helper()
	w, a, b := onePair(t)
	w.traced = 500
	p := &scenarioRun{world: w, t: t, a: a, b: b, sales: w.pairs[0]}
	c := &randomRun{scenarioRun: p, Rand: rand.New(rand.NewPCG(seed, 1))}
	faults := c.faults()
	n := 0
	for ; p.now() < length && !t.Failed(); n++ {
		time.Sleep(faultInterval/2 + c.upTo(faultInterval))
		p.from = p.now()
		for range 1 + c.IntN(4)/3 { // two at once, one time in four
			f := faults[c.IntN(len(faults))]
			p.logf("fault %d: %s", n, f.name)
			f.begin()
			time.Sleep(c.upTo(2 * time.Second))
		}
		time.Sleep(c.upTo(20 * time.Second))
		p.net.SetLatency(hop)
		p.clearFaults()
		w.untilArmed("sales", recoveryTimeout)
		p.checkRecovered()
	}
	t.Logf("seed %d: %d faults, epoch %d, %d commits acknowledged", seed, n, w.untilArmed("sales", time.Second).GetEpoch(),
		len(p.sales.acks))
}

// randomRun is a scenarioRun with random faults.
type randomRun struct {
	*scenarioRun
	*rand.Rand
}

type fault struct {
	name  string
	begin func()
}

func (c *randomRun) upTo(d time.Duration) time.Duration { return time.Duration(c.Int64N(int64(d))) }

// hostsByRole returns the two hosts, the current primary first.
func (c *randomRun) hostsByRole() (primary, mirror *host) {
	if c.db(c.b).isServing() {
		return c.b, c.a
	}
	return c.a, c.b
}

func (c *randomRun) pickNode() *node { return c.nodes[c.IntN(len(c.nodes))] }

// pickMachine returns the name of a random machine other than the operator's.
func (c *randomRun) pickMachine() string {
	return []string{"n1", "n2", "n3", "a", "b", "a-db", "b-db"}[c.IntN(7)]
}

func (c *randomRun) faults() []fault {
	return append(c.nodeFaults(), append(c.hostFaults(), c.networkFaults()...)...)
}

func (c *randomRun) nodeFaults() []fault {
	down := func(n *node) {
		switch {
		case !n.isAlive():
		case c.IntN(2) == 0:
			n.kill()
		default:
			n.losePower()
		}
	}
	return []fault{
		{"leader lost", func() {
			if n := c.currentLeader(); n != nil {
				down(n)
			}
		}},
		{"node lost", func() { down(c.pickNode()) }},
		{"two nodes lost", func() { down(c.nodes[0]); down(c.nodes[1+c.IntN(2)]) }},
		{"whole witness lost", func() {
			for _, n := range c.nodes {
				down(n)
			}
		}},
		{"disk of a node hangs", func() {
			n := c.pickNode()
			n.disk.Hang()
			time.AfterFunc(time.Second+c.upTo(500*time.Millisecond), n.disk.Resume)
		}},
	}
}

func (c *randomRun) hostFaults() []fault {
	lose := func(h *host) {
		if h.stop != nil {
			h.losePower()
		}
	}
	restart := func(h *host) {
		if h.stop != nil {
			h.stopAgent()
			time.Sleep(c.upTo(leaseDuration / 2))
			h.startAgent()
		}
	}
	return []fault{
		{"primary host lost", func() { h, _ := c.hostsByRole(); lose(h) }},
		{"mirror host lost", func() { _, h := c.hostsByRole(); lose(h) }},
		{"primary's database dies", func() { h, _ := c.hostsByRole(); c.db(h).crash() }},
		{"mirror's database dies", func() { _, h := c.hostsByRole(); c.db(h).crash() }},
		{"primary's database hangs", func() { h, _ := c.hostsByRole(); c.db(h).setHung(true) }},
		{"mirror's database hangs", func() { _, h := c.hostsByRole(); c.db(h).setHung(true) }},
		{"primary's agent restarts", func() { h, _ := c.hostsByRole(); restart(h) }},
		{"mirror's agent restarts", func() { _, h := c.hostsByRole(); restart(h) }},
		{"switchover", func() {
			if n := c.currentLeader(); n != nil {
				_, err := c.admin(n.id).Switchover(c.t.Context(), &witnessv1.SwitchoverRequest{Pair: "sales", By: "test"})
				c.logf("switchover: %v", err)
			}
		}},
	}
}

func (c *randomRun) networkFaults() []fault {
	return []fault{
		{"primary isolated", func() { h, _ := c.hostsByRole(); h.isolate() }},
		{"mirror isolated", func() { _, h := c.hostsByRole(); h.isolate() }},
		{"primary cut from the witness", func() { h, _ := c.hostsByRole(); h.cutWitness() }},
		{"mirror cut from the witness", func() { _, h := c.hostsByRole(); h.cutWitness() }},
		{"agents cut from each other", func() { c.net.CutBoth("a", "b") }},
		{"databases cut from each other", func() { c.net.CutBoth("a-db", "b-db") }},
		{"hosts cut from each other", func() { c.net.CutBoth("a", "b"); c.net.CutBoth("a-db", "b-db") }},
		{"single directions cut", func() {
			for range 1 + c.IntN(6) {
				from, to := c.pickMachine(), c.pickMachine()
				c.logf("cut %s to %s", from, to)
				c.net.Cut(from, to)
			}
		}},
		{"slow network", func() { c.net.SetLatency(c.upTo(60 * time.Millisecond)) }},
	}
}
