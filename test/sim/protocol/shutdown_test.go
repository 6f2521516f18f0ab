package protocol

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// shutDown models an orderly shutdown: the host powers off when its agent finishes or times out, and then off is
// called. If the agent dies meanwhile, the shutdown ends too.
func (a *agent) shutDown(off func()) {
	start, began := a.start, a.e.now
	a.e.logf("host %s shuts down", a.name)
	for _, h := range a.parts {
		h.step(lease.ShutDown{})
	}
	var check func()
	check = func() {
		pending := func(h *host) bool { return h.managed && !h.state.ShutdownDone(a.now()) }
		switch {
		case a.start != start:
		case a.e.now-began < lease.ShutdownTimeout && (a.frozen || slices.ContainsFunc(a.parts, pending)):
			a.e.after(10*time.Millisecond, check)
		default:
			for _, h := range a.parts {
				h.killedByShutdown = h.db.running
			}
			a.powerOff()
			off()
		}
	}
	check()
}

// releaseTimeout stands in for campaign.CommitReleaseTimeout. No schedule lasts an hour, so drains are backdated.
const releaseTimeout = 40 * time.Second

// mirrorDrained is the leader's part of a drain.
func (e *env) mirrorDrained(r *pair.Record) bool {
	if e.fleet == nil {
		return false
	}
	return campaign.Drained(e.fleet.all)[r.Mirror].ReleasesCommits(e.now.Milliseconds())
}

// shutDown shuts hosts down at the same moment. Each must be off within the limit, with its databases stopped.
func (w *world) shutDown(t *testing.T, limit time.Duration, names ...string) {
	t.Helper()
	off := 0
	for _, name := range names {
		w.hosts[name].shutDown(func() { off++ })
	}
	if !w.runUntil(limit, func() bool { return off == len(names) }) {
		t.Fatalf("the shutdown is held up for more than %v", limit)
	}
	for _, name := range names {
		for _, h := range w.hosts[name].parts {
			if h.killedByShutdown {
				t.Errorf("the database of %s on %s was still running", h.w.record.Name, h.name)
			}
		}
	}
}

func (w *world) wantGap(t *testing.T, from, limit time.Duration) {
	t.Helper()
	if gap := w.longestGap(from); gap > limit {
		t.Errorf("%s: no writes for %v, limit %v", w.record.Name, gap, limit)
	}
}

// wantMove checks that b is the primary, and how the change is recorded.
func (w *world) wantMove(t *testing.T, kind pair.ProcedureKind) {
	t.Helper()
	if last := w.record.Last; w.record.Primary != "b" || last == nil || !last.Done || last.Procedure.Kind != kind {
		t.Errorf("%s; last procedure %+v, want a %v to b", w.summary(), last, kind)
	}
	if a, b := w.hosts["a"].db, w.hosts["b"].db; !a.isPrefixOf(b) {
		t.Error("the former primary needs a rewind")
	}
}

// wantStay checks that nothing has moved, and that a serves again when it is back.
func (w *world) wantStay(t *testing.T) {
	t.Helper()
	w.run(10 * time.Second)
	w.hosts["a"].boot()
	from := w.now
	w.run(10 * time.Second)
	w.servedBy(t, "a", from, 5*time.Second)
	if w.record.Primary != "a" || w.record.Epoch != 1 {
		t.Errorf("%s, want epoch 1 of a", w.summary())
	}
}

// The promises of docs/guides/maintenance.md, and how long a shutdown may take if it needs no timeout, or one.
const (
	handOverGap = 500 * time.Millisecond
	releaseGap  = 50 * time.Millisecond
	promptly    = 2 * time.Second
	afterWait   = lease.ShutdownWaitTimeout + promptly
)

func TestShutdownOfPrimary(t *testing.T) {
	handsOver := func(prepare func(t *testing.T, w *world), kind pair.ProcedureKind) func(*testing.T, *world) {
		return func(t *testing.T, w *world) {
			prepare(t, w)
			from := w.now
			w.shutDown(t, afterWait, "a")
			w.run(5 * time.Second)
			w.wantGap(t, from, handOverGap)
			w.wantMove(t, kind)
			w.hosts["a"].boot()
			w.run(5 * time.Second)
			if w.fleet == nil {
				w.armedAgain(t)
			}
		}
	}
	runScenarios(t, []scenario{
		{"armed", handsOver(func(*testing.T, *world) {}, pair.KindSwitchover)},
		{"during an election", handsOver(func(_ *testing.T, w *world) { w.electLeader(election) }, pair.KindSwitchover)},
		{"exposed for a drained mirror", handsOver(func(t *testing.T, w *world) { w.drain(t, "b") }, pair.KindSwitchover)},
		{"mirror has a critical warning", handsOver(func(_ *testing.T, w *world) {
			w.hosts["b"].editReport = func(r *pair.Report) { r.Engine.Critical = "pg_hba.conf differs" }
			w.run(time.Second)
		}, pair.KindSwitchover)},
		{"witness of an earlier release", handsOver(func(_ *testing.T, w *world) {
			w.hosts["a"].editReport = func(r *pair.Report) { r.AskSwitchover = false }
		}, pair.KindFailover)},
		{"handover fails", func(t *testing.T, w *world) {
			w.hosts["a"].fail[lease.OpHandOver] = 1
			w.shutDown(t, promptly, "a")
			if w.record.Primary != "b" {
				t.Error(w.summary())
			}
		}},
		{"handover hangs", func(t *testing.T, w *world) {
			w.hosts["a"].hang[lease.OpHandOver] = true
			w.shutDown(t, lease.ShutdownHandOverTimeout+afterWait, "a")
			w.hosts["a"].boot()
			w.armedAgain(t)
		}},
	})
}

func TestShutdownWithoutSwitchover(t *testing.T) {
	runScenarios(t, []scenario{
		{"paused", func(t *testing.T, w *world) {
			w.mustSubmit(t, pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}})
			w.run(time.Second)
			w.shutDown(t, promptly, "a")
			w.wantStay(t)
		}},
		{"mirror is lost", func(t *testing.T, w *world) {
			w.loseMirror(t)
			w.shutDown(t, promptly, "a")
			w.wantStay(t)
		}},
		{"exposed, and the mirror has a critical warning", func(t *testing.T, w *world) {
			w.drain(t, "b")
			w.hosts["b"].editReport = func(r *pair.Report) { r.Engine.Critical = "pg_hba.conf differs" }
			w.run(time.Second)
			w.shutDown(t, afterWait, "a")
			w.wantStay(t)
		}},
		{"witness is lost: serves again on the mirror's lease", func(t *testing.T, w *world) {
			w.loseWitness()
			w.shutDown(t, afterWait, "a")
			if a, b := w.hosts["a"].db, w.hosts["b"].db; len(a.log) != len(b.log) {
				t.Errorf("a has %d writes, b %d", len(a.log), len(b.log))
			}
			w.wantStay(t)
		}},
		{"both hosts at once: either can serve afterwards", func(t *testing.T, w *world) {
			w.shutDown(t, promptly, "a", "b")
			if !w.record.Armed() {
				t.Errorf("%s, want it armed", w.summary())
			}
			w.run(10 * time.Second)
			w.hosts["b"].boot()
			from := w.now
			w.run(10 * time.Second)
			w.servedBy(t, "b", from, 5*time.Second)
		}},
		{"a slow stop is not taken for a hang", func(t *testing.T, w *world) {
			w.loseWitness()
			a := w.hosts["a"]
			a.hang[lease.OpHandOver] = true
			a.shutDown(func() {})
			w.runUntil(afterWait, func() bool { return a.op.Op == lease.OpHandOver })
			a.db.hung = true
			if w.run(20 * time.Second); !a.db.running {
				t.Error("the database was killed")
			}
		}},
	})
}

// TestShutdownOfBothHosts has the second host follow the first at every stage of its shutdown.
func TestShutdownOfBothHosts(t *testing.T) {
	need.Time(t)
	for _, order := range [][2]string{{"a", "b"}, {"b", "a"}} {
		for delay := time.Millisecond; delay < time.Second; delay += min(2*delay, 30*time.Millisecond) {
			t.Run(fmt.Sprint(order, delay), func(t *testing.T) {
				w := armedWorld(t)
				w.hosts[order[0]].shutDown(func() {})
				w.run(delay)
				w.shutDown(t, 2*afterWait, order[1])
				first := w.hosts[order[0]]
				if !w.runUntil(afterWait, func() bool { return !first.alive }) || first.killedByShutdown {
					t.Fatalf("%s has not stopped its database", first.name)
				}
				if w.hosts["a"].db.stoppedWaiting || w.hosts["b"].db.stoppedWaiting {
					t.Error("a primary was stopped while commits waited; MariaDB must then be killed")
				}
				w.hosts["a"].boot()
				w.hosts["b"].boot()
				w.run(10 * time.Second) // until a host serves again, the record may still be armed
				w.armedAgain(t)
			})
		}
	}
}

func TestShutdownOfMirror(t *testing.T) {
	releases := func(t *testing.T, w *world) {
		t.Helper()
		from := w.now
		w.shutDown(t, promptly, "b")
		w.run(10 * time.Second)
		w.hosts["b"].boot()
		w.run(10 * time.Second)
		w.wantGap(t, from, releaseGap)
	}
	runScenarios(t, []scenario{
		{"armed", func(t *testing.T, w *world) { releases(t, w); w.armedAgain(t) }},
		{"paused", func(t *testing.T, w *world) {
			w.mustSubmit(t, pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}})
			w.run(time.Second)
			releases(t, w)
		}},
		{"back with the agents' link cut: arms again", func(t *testing.T, w *world) {
			w.shutDown(t, promptly, "b")
			w.hosts["b"].boot()
			w.drop = func(from, to string) bool { return from != "w" && to != "w" }
			w.run(time.Second)
			w.armedAgain(t)
		}},
		{"witness is lost: commits are not released", func(t *testing.T, w *world) {
			w.loseWitness()
			w.shutDown(t, afterWait, "b")
			from := w.now
			if w.run(10 * time.Second); w.firstAck("a", from) >= 0 {
				t.Error("a acknowledges commits alone although the record is leased")
			}
		}},
	})
}

// TestShutdownOfManyPairs shuts down a host that has primaries and mirrors.
func TestShutdownOfManyPairs(t *testing.T) {
	e := newEnv()
	for range 10 {
		newPair(e, "a", "b", pair.DefaultPolicy())
		newPair(e, "c", "a", pair.DefaultPolicy())
	}
	e.startAll()
	e.run(10 * time.Second)
	from := e.now
	e.pairs[0].shutDown(t, promptly, "a")
	e.run(5 * time.Second)
	for n, w := range e.pairs {
		if n%2 == 1 {
			w.wantGap(t, from, releaseGap)
			continue
		}
		w.wantGap(t, from, handOverGap)
		w.wantMove(t, pair.KindSwitchover)
	}
}

// runCampaign runs a campaign to its end, and reports whether it is done.
func (w *world) runCampaign(t *testing.T, kind campaign.Kind, host string) bool {
	t.Helper()
	if w.fleet == nil {
		w.fleet = &fleet{s: &schedule{env: w.env}}
	}
	ended, done := w.fleet.ended, w.fleet.done
	w.fleet.startCampaign(campaign.Order{Kind: kind, Hosts: []pair.HostID{pair.HostID(host)}, AtOnce: 1})
	if !w.runUntil(2*time.Minute, func() bool { return w.fleet.ended > ended }) {
		t.Fatalf("the %v of %s does not end", kind, host)
	}
	return w.fleet.done > done
}

func (w *world) drain(t *testing.T, host string) {
	t.Helper()
	if !w.runCampaign(t, campaign.Drain, host) {
		t.Fatalf("the drain of %s has failed: %+v", host, w.fleet.all)
	}
}

func TestDrainReleasesCommits(t *testing.T) {
	switchedOff := func(host string) func(*testing.T, *world) {
		return func(t *testing.T, w *world) {
			w.drain(t, host)
			from := w.now
			w.hosts[host].powerOff()
			w.run(10 * time.Second)
			w.hosts[host].boot()
			if w.runUntil(20*time.Second, func() bool { return w.record.Armed() }) {
				t.Error("armed while drained")
			}
			w.wantGap(t, from, releaseGap)
			w.runCampaign(t, campaign.Undrain, host)
			w.armedAgain(t)
		}
	}
	runScenarios(t, []scenario{
		{"mirror's host is switched off at once", switchedOff("b")},
		{"primary's host is switched off at once", switchedOff("a")},
		{"a second drain does not trust the last report of a primary that has just died", func(t *testing.T, w *world) {
			w.drain(t, "b")
			w.hosts["a"].powerOff()
			if w.runCampaign(t, campaign.Drain, "b") {
				t.Error("the only living copy was safe to lose")
			}
		}},
		{"arms again after the timeout", func(t *testing.T, w *world) {
			w.drain(t, "b")
			if w.runUntil(releaseTimeout-time.Second, func() bool { return w.record.Armed() }) {
				t.Error("armed too early")
			}
			w.armedAgain(t)
		}},
		{"commits cannot be released: not safe, and armed again", func(t *testing.T, w *world) {
			w.hosts["a"].fail[lease.OpReleaseCommits] = 1 << 30
			if w.runCampaign(t, campaign.Drain, "b") {
				t.Error("the drain is done although commits wait")
			}
			w.armedAgain(t)
		}},
	})
}
