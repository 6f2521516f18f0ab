package protocol

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestRestoredBeforeReplacementAndBreakGlass restores a backup of a and b after c has replaced b, and a has broken
// glass (rules R18 and R25).
func TestRestoredBeforeReplacementAndBreakGlass(t *testing.T) {
	prepare := func(t *testing.T, w *world) pair.Record {
		t.Helper()
		backup := w.record
		w.loseMirror(t)
		newHost(w, "c").boot()
		w.mustSubmit(t, pair.CommandRequest{Body: pair.ReplaceMirror{Member: pair.Member{Host: "c", Instance: "db"}}})
		w.armedAgain(t)
		w.loseWitness()
		w.powerOffHosts("c")
		w.run(10 * time.Second)
		w.hosts["a"].step(lease.Override{})
		w.run(5 * time.Second)
		return backup
	}
	takeOver := func(t *testing.T, w *world) pair.Record {
		t.Helper()
		backup, a := prepare(t, w), w.hosts["a"]
		w.electLeader(0)
		file := a.file
		w.run(5 * time.Second)
		a.powerOff()
		a.file = file // as if the answer had not arrived
		w.bootHosts("c")
		w.run(10 * time.Second)
		w.acceptLoss(w.missingWrites(w.hosts["c"].db))
		w.mustSubmit(t, pair.ForcedFailoverRequest{AcceptLoss: true, HostOff: "a", Target: "c"})
		w.run(15 * time.Second)
		w.wantRoles(t, "c", "a")
		return backup
	}
	restore := func(w *world, backup pair.Record) {
		a := w.hosts["a"]
		w.cut("a", "c")
		w.restore(backup, 0)
		// No witness can keep a from resuming its break glass, so only its reports show that here.
		a.hang[lease.OpPromote] = true
		a.editReport = func(r *pair.Report) { r.Serving = r.Override }
		w.bootHosts("a", "b")
	}
	runScenarios(t, []scenario{
		{"c is off: recorded without a waiver", func(t *testing.T, w *world) {
			w.restore(prepare(t, w), 0)
			w.waitFor(t, 10*time.Second, "it is recorded", func() bool { return w.record.Stage == pair.StageReady })
			w.wantRoles(t, "a", "b")
		}},
		{"c has taken over since, and stays the primary", func(t *testing.T, w *world) {
			restore(w, takeOver(t, w))
			if w.run(30 * time.Second); w.record.Stage != pair.StageRestored {
				t.Fatalf("adopted without c: %s", w.summary())
			}
			w.mustSubmit(t, w.replicaRequest("c", false, 0))
			w.run(10 * time.Second)
			w.wantRoles(t, "c", "a")
		}},
		{"c is unreachable, and giving up its new mirror does not give up c", func(t *testing.T, w *world) {
			backup := takeOver(t, w)
			newHost(w, "d").boot()
			w.mustSubmit(t, pair.CommandRequest{Body: pair.ReplaceMirror{Member: pair.Member{Host: "d", Instance: "db"}}})
			w.armedAgain(t)
			w.cut("c", "w")
			restore(w, backup)
			w.run(10 * time.Second)
			w.powerOffHosts("d")
			w.mustSubmit(t, pair.WaiveEpochFileRequest{Host: "d"})
			if w.run(30 * time.Second); w.record.Stage != pair.StageRestored {
				t.Fatalf("adopted without c: %s", w.summary())
			}
		}},
	})
}

// TestWaivedHostArrivesLate starts the last primary, which has lost its epoch file, long after the restore. Its data
// must be compared before the other host opens (rule R27).
func TestWaivedHostArrivesLate(t *testing.T) {
	need.Time(t)
	restore := func(w *world) {
		backup := w.record
		w.powerOffHosts("a")
		w.run(10 * time.Second)
		w.powerOffHosts("b")
		w.hosts["b"].loseFile()
		w.reverted = true
		w.restore(backup, 0)
		w.run(10 * time.Minute)
		w.bootHosts("a")
	}
	waiveBeforeCheck := func(t *testing.T, w *world) {
		t.Helper()
		b := w.hosts["b"]
		b.editReport = func(r *pair.Report) { r.Engine = pair.Engine{} }
		b.boot()
		w.run(time.Second)
		w.mustSubmit(t, pair.WaiveEpochFileRequest{Host: "b"})
		w.run(3 * time.Second)
		b.editReport = nil
		w.wantClosed(t, "a")
	}
	runScenarios(t, []scenario{
		{"before it is admitted", func(t *testing.T, w *world) {
			restore(w)
			w.run(500 * time.Millisecond)
			w.bootHosts("b")
			w.run(time.Second)
			w.mustSubmit(t, pair.WaiveEpochFileRequest{Host: "b"})
			w.isolateHosts("b")
			w.run(3 * time.Second)
			clear(w.cuts)
			w.wantClosed(t, "a")
		}},
		{"before its first health check", func(t *testing.T, w *world) {
			restore(w)
			w.run(time.Minute)
			waiveBeforeCheck(t, w)
		}},
		{"likewise after a restart of its agent", func(t *testing.T, w *world) {
			restore(w)
			w.bootHosts("b")
			w.run(time.Minute)
			w.hosts["b"].killAgent()
			waiveBeforeCheck(t, w)
		}},
	})
}
