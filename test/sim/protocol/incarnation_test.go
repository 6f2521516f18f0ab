package protocol

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestClone checks rule R17: the incumbent keeps a host's name, and a copy stays fenced.
func TestClone(t *testing.T) {
	paused := func(t *testing.T, w *world) {
		w.mustSubmit(t, pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}})
	}
	nothing := func(*testing.T, *world) {}
	beside := func(host string, before, meanwhile func(*testing.T, *world)) func(*testing.T, *world) {
		return func(t *testing.T, w *world) {
			before(t, w)
			w.run(5 * time.Second)
			from, epoch := w.now, w.record.Epoch
			c := w.hosts[host].bootClone()
			w.run(200 * time.Millisecond)
			meanwhile(t, w)
			w.run(15 * time.Second)
			w.wantSteady(t, from, epoch)
			if !c.parts[0].isFencedCopy() {
				t.Error("the copy has not detected that it is a copy")
			}
		}
	}
	elect := func(_ *testing.T, w *world) {
		// The copy is the first to reach the new leader.
		w.oneWay("a", "w")
		w.electLeader(0)
		w.run(time.Second)
		w.heal("a", "w")
	}
	runScenarios(t, []scenario{
		{"of the primary", beside("a", nothing, nothing)},
		{"of the mirror", beside("b", nothing, nothing)},
		{"of a paused primary", beside("a", paused, nothing)},
		{"of an exposed primary, with a new leader", beside("a", func(_ *testing.T, w *world) { w.hosts["b"].powerOff() }, elect)},
		{"without a witness", beside("a", func(_ *testing.T, w *world) { w.loseWitness() }, nothing)},
		{"of a primary that lives on its partner's lease", beside("a", func(_ *testing.T, w *world) { w.cut("a", "w") }, nothing)},
		{"that reaches only a mirror which the primary does not", func(t *testing.T, w *world) {
			w.cut("a", "b")
			w.cut("a'", "w")
			w.run(5 * time.Second)
			from := w.now
			w.hosts["a"].bootClone()
			w.run(15 * time.Second)
			w.wantSteady(t, from, 1)
		}},
		{"that reaches only a witness which the primary does not", func(t *testing.T, w *world) {
			w.cut("a", "w")
			w.cut("a'", "b")
			w.run(5 * time.Second)
			from := w.now
			w.hosts["a"].bootClone()
			w.run(15 * time.Second)
			w.wantSteady(t, from, 1)
		}},
		{"of the mirror does not replicate when isolated", func(t *testing.T, w *world) {
			w.cut("b'", "w")
			w.cut("b'", "a")
			c := w.hosts["b"].bootClone()
			w.run(10 * time.Second)
			if c.parts[0].db.running {
				t.Error("the copy follows the primary")
			}
		}},
		{"shuts down at once", func(t *testing.T, w *world) {
			beside("a", nothing, nothing)(t, w)
			c := w.copies[0]
			c.step(lease.ShutDown{})
			if !c.state.ShutdownDone(c.now()) {
				t.Error("the copy holds up its shutdown")
			}
		}},
		{"is named once in the history", func(t *testing.T, w *world) {
			beside("a", nothing, nothing)(t, w)
			if n := strings.Count(w.String(), "the one at a was first; the copy at a' is fenced"); n != 1 {
				t.Errorf("%d events name both addresses, want 1", n)
			}
		}},
		{"stays fenced when the original is lost", func(t *testing.T, w *world) {
			beside("a", paused, nothing)(t, w)
			c := w.copies[0]
			w.hosts["a"].powerOff()
			c.powerOff()
			c.boot()
			w.run(20 * time.Second)
			if !c.isFencedCopy() {
				t.Error("the copy has taken over with its old data")
			}
			from := w.now
			w.hosts["a"].boot()
			w.run(5 * time.Second)
			w.servedBy(t, "a", from, 3500*time.Millisecond)
		}},
		{"does not get in before a failover", func(t *testing.T, w *world) {
			c := w.hosts["a"].bootClone()
			w.run(time.Second)
			w.cut("b", "w")
			w.hosts["a"].powerOff()
			w.run(200 * time.Millisecond)
			w.heal("b", "w")
			from := w.now
			w.run(10 * time.Second)
			w.servedBy(t, "b", from, 4*time.Second)
			c.powerOff()
		}},
	})
}

// TestReboot: distinguishing incarnations does not slow a reboot down, because a host waits one lease after its
// start anyway.
func TestReboot(t *testing.T) {
	reboot := func(before func(*testing.T, *world)) func(*testing.T, *world) {
		return func(t *testing.T, w *world) {
			before(t, w)
			w.run(5 * time.Second)
			w.hosts["a"].powerOff()
			w.run(700 * time.Millisecond)
			from := w.now
			w.hosts["a"].boot()
			w.run(10 * time.Second)
			w.servedBy(t, "a", from, 3500*time.Millisecond)
		}
	}
	runScenarios(t, []scenario{
		{"of an exposed primary", reboot(func(_ *testing.T, w *world) { w.hosts["b"].powerOff() })},
		{"without a witness", reboot(func(_ *testing.T, w *world) { w.loseWitness() })},
		{"of a paused primary", reboot(func(t *testing.T, w *world) {
			w.mustSubmit(t, pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}})
		})},
	})
}

// TestBreakGlass checks rule R18.
func TestBreakGlass(t *testing.T) {
	survivor := func(name, lost string) func(*testing.T, *world) {
		return func(t *testing.T, w *world) {
			h := w.hosts[name]
			w.loseWitness()
			w.run(time.Second)
			w.hosts[lost].powerOff()
			w.run(5 * time.Second)
			from := w.now
			h.step(lease.Override{})
			w.run(5 * time.Second)
			w.servedBy(t, name, from, 4*time.Second)

			h.powerOff()
			from = w.now
			h.boot()
			w.run(5 * time.Second)
			w.servedBy(t, name, from, 4*time.Second)

			from = w.now
			w.electLeader(0)
			w.run(10 * time.Second)
			if gap := w.longestGap(from); gap > 300*time.Millisecond || w.record.Primary != h.id() || h.file.Override {
				t.Errorf("after the witness's return: %s, longest time without a write %v", w.summary(), gap)
			}
			w.hosts[lost].boot()
			w.armedAgain(t)
		}
	}
	refused := func(why string, fault func(*world)) func(*testing.T, *world) {
		return func(t *testing.T, w *world) {
			fault(w)
			w.run(5 * time.Second)
			h := w.hosts["b"]
			h.step(lease.Override{})
			w.run(5 * time.Second)
			if got := h.state.OverrideRefusal(h.now()); h.file.Override || !strings.Contains(got, why) {
				t.Errorf("override %t, refusal %q; want one with %q", h.file.Override, got, why)
			}
		}
	}
	runScenarios(t, []scenario{
		{"on the primary", survivor("a", "b")},
		{"on the mirror", survivor("b", "a")},
		{"on a primary that has not learned of a promotion", func(t *testing.T, w *world) {
			w.cut("a", "w")
			w.cut("a", "b")
			w.runUntil(10*time.Second, func() bool { return w.record.Primary == "b" && w.record.Right == pair.RightSole })
			w.hosts["b"].powerOff()
			w.acceptLoss(w.missingWrites(w.hosts["a"].db)) // what b acknowledged alone, as the command warns
			w.run(5 * time.Second)
			w.hosts["a"].step(lease.Override{})
			w.run(5 * time.Second)
			from := w.now
			w.heal("a", "w")
			w.heal("a", "b")
			w.run(5 * time.Second)
			if gap := w.longestGap(from); gap > 300*time.Millisecond {
				t.Errorf("longest time without a write %v", gap)
			}
			w.hosts["b"].boot()
			w.armedAgain(t)
		}},
		{"a host that returns from repair does not displace the serving partner", func(t *testing.T, w *world) {
			a, b := w.hosts["a"], w.hosts["b"]
			w.loseWitness()
			a.powerOff()
			w.run(5 * time.Second)
			b.step(lease.Override{})
			w.runUntil(5*time.Second, func() bool { return b.file.Override })
			b.powerOff()
			w.electLeader(0)
			a.boot()
			w.run(20 * time.Second)
			from := w.now
			b.boot()
			w.run(10 * time.Second)
			if gap := w.longestGap(from); w.record.Primary != "a" || gap > 300*time.Millisecond {
				t.Errorf("%s, longest time without a write %v", w.summary(), gap)
			}
			w.armedAgain(t)
		}},
		{"refused while the witness answers", refused("witness answers", func(w *world) { w.cut("a", "b") })},
		{"refused while the partner answers", refused("not off", func(w *world) { w.loseWitness() })},
		{"refused without data", refused("cannot be promoted", func(w *world) {
			w.loseWitness()
			w.hosts["a"].powerOff()
			w.hosts["b"].db.wipe()
		})},
		{"a partner that returns before the witness follows", func(t *testing.T, w *world) {
			w.loseWitness()
			w.hosts["a"].powerOff()
			w.run(5 * time.Second)
			w.hosts["b"].step(lease.Override{})
			w.run(5 * time.Second)
			w.hosts["a"].boot()
			w.run(5 * time.Second)
			if !w.hosts["a"].db.following {
				t.Error("the former primary does not follow")
			}
			from := w.now
			w.cut("b", "w") // it learns of this from the partner
			w.electLeader(0)
			w.run(8 * time.Second)
			if gap := w.longestGap(from); w.record.Primary != "b" || gap > 50*time.Millisecond {
				t.Errorf("after the witness's return: %s, longest time without a write %v", w.summary(), gap)
			}
			w.heal("b", "w")
			w.armedAgain(t)
		}},
	})
}

// TestOldBreakGlassAndStuckPrimary: a host that returns from repair does not displace an exposed primary that
// completes no commit at that moment.
func TestOldBreakGlassAndStuckPrimary(t *testing.T) {
	runScenarios(t, []scenario{{"exposed", func(t *testing.T, w *world) {
		a, b := w.hosts["a"], w.hosts["b"]
		w.loseWitness()
		a.powerOff()
		w.run(5 * time.Second)
		b.step(lease.Override{})
		w.runUntil(5*time.Second, func() bool { return b.file.Override })
		b.powerOff()
		w.electLeader(0)
		a.boot()
		w.run(20 * time.Second)
		a.editReport = func(r *pair.Report) { r.Serving = false }
		w.run(2 * time.Second)
		b.boot()
		w.run(10 * time.Second)
		if w.record.Primary != "a" {
			t.Errorf("the only copy of the latest commits was displaced: %s", w.summary())
		}
		a.editReport = nil
		w.armedAgain(t)
	}}})
}

// TestBreakGlassAndStartingPrimary: a server that has not opened does not displace the host that broke glass.
func TestBreakGlassAndStartingPrimary(t *testing.T) {
	runScenarios(t, []scenario{{"exposed", func(t *testing.T, w *world) {
		a, b := w.hosts["a"], w.hosts["b"]
		w.loseWitness()
		a.powerOff()
		w.run(5 * time.Second)
		b.step(lease.Override{})
		w.runUntil(5*time.Second, func() bool { return b.file.Override })
		w.isolateHosts("b")
		w.electLeader(0)
		a.editReport = func(r *pair.Report) { r.Sole, r.Engine.Stopped = true, false }
		a.db.data = false // it never opens
		a.boot()
		w.run(5 * time.Second)
		w.heal("b", "w")
		if w.run(5 * time.Second); w.record.Primary != "b" {
			t.Errorf("the serving host was displaced: %s", w.summary())
		}
	}}})
}

// TestBreakGlassAfterMissedPolicy lengthens the lease without the mirror's knowledge. The primary's last report then
// outlasts the mirror's wait, and must not pass for proof that the primary runs (rule R18).
func TestBreakGlassAfterMissedPolicy(t *testing.T) {
	w := armedWorld(t)
	w.isolateHosts("b")
	w.mustSubmit(t, pair.CommandRequest{Body: pair.SetPolicy{Policy: w.profile("patient")}})
	w.run(4 * time.Second)
	w.powerOffHosts("a")
	w.acceptLoss(w.missingWrites(w.hosts["b"].db))
	w.hosts["b"].step(lease.Override{})
	w.run(5 * time.Second)
	clear(w.cuts)
	from := w.now
	w.run(30 * time.Second)
	w.wantRoles(t, "b", "a")
	w.wantGap(t, from, 300*time.Millisecond)
}

// TestBreakGlassAfterMissedOne checks what break-glass.md says to expect if the second epoch is the lower one.
func TestBreakGlassAfterMissedOne(t *testing.T) {
	w := armedWorld(t)
	for _, hosts := range [][2]string{{"b", "a"}, {"a", "b"}} {
		survivor := w.hosts[hosts[0]]
		w.loseWitness()
		w.powerOffHosts(hosts[1])
		if !survivor.alive {
			survivor.boot()
		}
		w.run(10 * time.Second)
		w.acceptLoss(w.missingWrites(survivor.db))
		survivor.step(lease.Override{})
		w.waitFor(t, 10*time.Second, "it opens", func() bool { return survivor.file.Override && survivor.db.isOpen() })
		w.electLeader(0)
		w.run(10 * time.Second)
	}
	if w.wantRoles(t, "b", "a"); w.hosts["a"].db.isOpen() {
		t.Error("a still accepts writes")
	}
	w.acceptLoss(w.missingWrites(w.hosts["b"].db))
	w.bootHosts("b")
	w.armedAgain(t)
	w.wantRoles(t, "b", "a")
}

// TestBreakGlassAndFrozenLeader delivers the primary's last report long after its power-off, in the same term.
func TestBreakGlassAndFrozenLeader(t *testing.T) {
	w := armedWorld(t)
	w.setMode(t, pair.ModeManual) // or the mirror's queued reports would cause an ordinary failover
	w.run(time.Second)
	w.leadership.frozen = true
	w.run(time.Second)
	w.powerOffHosts("a")
	w.acceptLoss(w.missingWrites(w.hosts["b"].db))
	w.run(5 * time.Second)
	w.hosts["b"].step(lease.Override{})
	w.run(10 * time.Second)
	w.leadership.resume()
	w.run(15 * time.Second)
	w.wantRoles(t, "b", "a")
}

// TestRelayedBreakGlass has a replica report the mirror's break glass while the primary's last report is still fresh.
func TestRelayedBreakGlass(t *testing.T) {
	w := sitesWorld(t, "t")
	w.isolateHosts("b")
	w.mustSubmit(t, pair.CommandRequest{Body: pair.SetPolicy{Policy: w.profile("patient")}})
	w.run(4 * time.Second)
	w.cut("t", "w")
	w.run(20 * time.Second)
	w.powerOffHosts("a")
	w.acceptLoss(w.missingWrites(w.hosts["b"].db))
	w.hosts["b"].step(lease.Override{})
	w.run(4 * time.Second)
	w.heal("b", "t")
	w.waitFor(t, 3*time.Second, "t knows of it", func() bool { return w.hosts["t"].file.Override })
	w.heal("t", "w")
	w.run(30 * time.Second)
	w.wantRoles(t, "b", "a")
}

// TestBreakGlassAndNewLeader lets a new leader hear of a break glass before it knows whether the primary runs. Whichever
// host reports first, a running primary must keep its commits (rule R18).
func TestBreakGlassAndNewLeader(t *testing.T) {
	play := func(interval, delay time.Duration, off bool) func(*testing.T, *world) {
		return func(t *testing.T, w *world) {
			a, b := w.hosts["a"], w.hosts["b"]
			w.reportInterval = interval
			w.isolateHosts("b")
			w.run(time.Minute)
			b.hang[lease.OpPromote] = true // no rule could prevent a second writer
			b.step(lease.Override{})
			w.run(4 * time.Second)
			w.cut("a", "w")
			w.electLeader(0)
			w.heal("b", "w")
			w.run(delay)
			w.heal("a", "w")
			primary, mirror := a.id(), b.id()
			if off {
				a.sendHeartbeat()
				a.powerOff()
				primary, mirror = mirror, primary
			}
			w.waitFor(t, time.Minute, "it is recorded", func() bool { return w.record.Epoch > 1 })
			w.wantRoles(t, primary, mirror)
		}
	}
	runScenarios(t, []scenario{
		{"both report at once", play(0, 0, false)},
		{"the primary reports later", play(0, 4*time.Second, false)},
		{"in a large fleet", play(15*time.Second, 2*time.Second, false)},
		{"the primary's last report arrives after it is off", play(0, 2*time.Second, true)},
	})
}

// TestOldBreakGlassAndNewLeader brings back b, whose break glass the witness never learned of, during an election. The
// first report of the primary shows no service, but the pair is in use (rule R18).
func TestOldBreakGlassAndNewLeader(t *testing.T) {
	breakGlass := func(w *world) {
		b := w.hosts["b"]
		w.loseWitness()
		w.powerOffHosts("a")
		w.run(5 * time.Second)
		b.hang[lease.OpPromote] = true // no rule could prevent a second writer
		b.step(lease.Override{})
		w.run(5 * time.Second)
		w.isolateHosts("b")
		w.electLeader(0)
		w.bootHosts("a")
		w.run(20 * time.Second)
	}
	reportFirst := func(w *world) {
		w.cut("a", "w")
		w.electLeader(0)
		w.heal("b", "w")
		w.run(700 * time.Millisecond)
		w.heal("a", "w")
	}
	t.Run("the primary's agent restarts", func(t *testing.T) {
		w := armedWorld(t)
		breakGlass(w)
		reportFirst(w)
		a := w.hosts["a"]
		a.kernel = true
		a.editReport = func(r *pair.Report) { r.Engine = pair.Engine{} } // its first health check is slow
		a.restart()
		w.run(7 * time.Second)
		a.editReport = nil
		w.waitFor(t, 5*time.Second, "it is recorded", func() bool { return w.record.Epoch > 1 })
		w.wantRoles(t, "a", "b")
	})
	t.Run("the primary crashes, and its new mirror reports last", func(t *testing.T) {
		w := sitesWorld(t, "c")
		w.powerOffHosts("c", "s", "t")
		breakGlass(w)
		w.bootHosts("c")
		w.waitFor(t, 20*time.Minute, "c is the mirror", func() bool { return w.record.Mirror == "c" })
		w.armedAgain(t)
		w.cut("c", "w")
		reportFirst(w)
		w.hosts["a"].crash()
		w.run(3500 * time.Millisecond)
		w.heal("c", "w")
		if w.run(20 * time.Second); w.record.Primary == "b" || !w.primary().db.isOpen() {
			t.Errorf("want a or c to accept writes: %s", w.summary())
		}
	})
}
