package cluster_test

// The model runs the real Voter and the real decider in virtual time. Around them stand models of corosync and
// corosync-qdevice (model_corosync_test.go), the agent (model_agent_test.go) and the witness's leader
// (model_witness_test.go). The invariants are judged by what corosync counts, not by what the agents report.
//
// Totem is not modeled. Real corosync queues a change of the vote while it has no token, and may apply that change
// again in the next ring; test/e2e/corosync covers this.

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sort"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/corosync/vote"
	"github.com/witnessd/witnessd/witnessd/cluster"
)

const (
	ms     = time.Millisecond
	second = time.Second
	manual = cluster.HandoverManual
	auto   = cluster.HandoverAuto
)

type event struct {
	at time.Duration
	do func()
}

type traceLine struct {
	at     time.Duration
	format string
	args   []any
}

// world is a two-node cluster and its witness.
type world struct {
	witness
	t      *testing.T
	name   string
	random *rand.Rand
	now    time.Duration
	queue  []event // the next one last
	trace  []traceLine

	a, b     *machine
	machines []*machine // a, b and any clones
	linked   bool       // a and b reach each other

	// What has happened so far, as far as it limits the guarantees.
	disturbed      bool // a process was stopped, killed or frozen, or a machine was cloned
	usedAuto       bool
	lostRings      bool
	longestTimeout vote.Timeout
}

// newWorld returns a cluster whose nodes are added, but off.
func newWorld(t *testing.T, seed uint64) *world {
	w := &world{t: t, name: fmt.Sprint("seed ", seed), random: rand.New(rand.NewPCG(seed, 0)), linked: true}
	w.a, w.b = w.addMachine("a", 1), w.addMachine("b", 2)
	w.term, w.commitDelay, w.longestTimeout = 1, 5*ms, vote.DefaultTimeout
	w.addCluster()
	return w
}

// newWhole returns a cluster that is ready.
func newWhole(t *testing.T, handover cluster.Handover, seed uint64) *world {
	w := newWorld(t, seed)
	w.request(cluster.Set{Handover: &handover})
	w.a.boot()
	w.b.boot()
	w.await("readiness", 3*second, w.isReady)
	w.takeBackup()
	return w
}

// newSplit returns a cluster that is split, with the vote on a.
func newSplit(t *testing.T, handover cluster.Handover, seed uint64) *world {
	w := newWhole(t, handover, seed)
	w.split(0, 0)
	w.await("the vote on a", second, w.a.countsAlone)
	w.run(100 * ms)
	return w
}

func (w *world) after(d time.Duration, do func()) {
	at := w.now + d
	i := sort.Search(len(w.queue), func(i int) bool { return w.queue[i].at <= at })
	w.queue = slices.Insert(w.queue, i, event{at, do})
}

// runUntil executes events until the condition holds, and returns false if the time is up first.
func (w *world) runUntil(limit time.Duration, condition func() bool) bool {
	for end := w.now + limit; !condition(); {
		last := len(w.queue) - 1
		if last < 0 || w.queue[last].at > end {
			w.now = end
			return false
		}
		e := w.queue[last]
		w.queue, w.now = w.queue[:last], e.at
		e.do()
	}
	return true
}

func (w *world) run(d time.Duration) { w.runUntil(d, func() bool { return false }) }

func (w *world) await(what string, limit time.Duration, condition func() bool) {
	if !w.runUntil(limit, condition) {
		w.t.Helper()
		w.fail("waited %v in vain for %s", limit, what)
	}
}

func (w *world) drawDelay(limit time.Duration) time.Duration {
	return time.Duration(w.random.Int64N(int64(limit) + 1))
}

func (w *world) log(format string, args ...any) {
	w.trace = append(w.trace, traceLine{w.now, format, args})
}

// fail ends the test with everything that led to the failure.
func (w *world) fail(format string, args ...any) {
	w.t.Helper()
	var trace strings.Builder
	for _, line := range w.trace[max(0, len(w.trace)-300):] {
		fmt.Fprintf(&trace, "%8.3f  %s\n", line.at.Seconds(), fmt.Sprintf(line.format, line.args...))
	}
	w.t.Fatalf("%s, at %v: %s\n%srecord: %+v", w.name, w.now, fmt.Sprintf(format, args...), &trace, w.record)
}

// checkSafety checks the invariants when corosync on m begins to count the vote.
func (w *world) checkSafety(m *machine) {
	if m.isExcused() {
		return
	}
	for _, other := range w.machines {
		switch {
		case other == m || !other.counts || other.isExcused():
		case !m.joined && !other.joined:
			w.fail("%s and %s both count the vote alone", m, other)
		case m.ring != other.ring && !w.disturbed:
			w.fail("%s and %s count the vote in different rings", m, other)
		}
	}
	if !m.joined {
		if m.away && w.record.Handover == manual {
			w.fail("%s got the vote unforced, though its partner had run without it", m)
		}
		m.partner().away = true
	}
}

// isExcused is the one exception: a thawed client casts its last ACK until it reads a NACK or misses an echo.
func (m *machine) isExcused() bool { return m.w.usedAuto && m.w.now < m.staleAckEnd }

// settleDelay is enough for every delayed message to arrive, and for every lease to expire after that.
func (w *world) settleDelay() time.Duration { return 2*longDelay + 8*time.Duration(w.longestTimeout) }

// checkQuiet fails if a settled cluster still causes commands or nudges.
func (w *world) checkQuiet() {
	before := w.actions
	if w.run(2 * second); w.actions != before {
		w.fail("%d commands and nudges in a settled cluster", w.actions-before)
	}
}

// checkLiveness ends all faults, the split last. One node must get the vote, unless that takes an operator; then both.
func (w *world) checkLiveness() {
	w.log("all faults but the split end")
	w.repairWitness()
	for _, clone := range w.machines[2:] {
		clone.crash()
	}
	w.a.repair()
	w.b.repair()
	limit := w.settleDelay()
	if !w.linked && !w.lostRings && (w.record.Verified || w.record.Handover == auto) {
		w.await("the vote on one node", limit, func() bool {
			return w.a.countsAlone() || w.b.countsAlone() || !w.record.Verified && w.record.Handover == manual
		})
	}
	w.rejoin()
	w.await("readiness", limit, w.isReady)
}

func (w *world) isReady() bool {
	return w.a.counts && w.b.counts && w.a.joined && w.leader != nil &&
		w.status().Ready == (w.a.timeout == w.b.timeout)
}

// process runs the events of a program that can be frozen or killed.
type process struct {
	m            *machine
	dead, frozen bool
	backlog      []func()
}

// after runs a function in the process when its machine's clock has advanced by d.
func (p *process) after(d time.Duration, do func()) {
	p.m.w.after(time.Duration(float64(d)/p.m.clockRate)+time.Microsecond, func() {
		switch {
		case p.dead:
		case p.frozen:
			p.backlog = append(p.backlog, do)
		default:
			do()
		}
	})
}

func (p *process) freeze() { p.frozen, p.m.w.disturbed = true, true }

func (p *process) thaw() {
	if !p.frozen || p.dead {
		return
	}
	backlog := p.backlog
	p.frozen, p.backlog = false, nil
	for _, do := range backlog {
		do()
	}
}
