package protocol

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestStrict checks rule R26. checkAck checks every write in addition.
func TestStrict(t *testing.T) {
	strict := pair.Protection{Strict: true, SpareAfter: spareAfter}
	runSiteScenarios(t, strict, []scenario{
		{"mirror lost: commits wait for the spare", func(t *testing.T, w *world) {
			from := w.now + writing
			w.powerOffHosts("b")
			if w.wantNoWrites(t, spareAfter-time.Second); !w.hosts["a"].report().CommitsWait {
				t.Error("a does not report that commits wait")
			}
			w.armedAgain(t)
			w.servedBy(t, "a", from, spareAfter+2*time.Second)
			if c, gap := w.record.Cost, w.longestGap(from); c == nil || (c.Outage-gap).Abs() > 500*time.Millisecond {
				t.Errorf("recorded %+v after %v without writes", c, gap)
			}
		}},
		{"ready until commits wait", func(t *testing.T, w *world) {
			for _, want := range []pair.Fate{pair.FateMoves, pair.FateDown} {
				if got := pair.PredictNextFault(w.record, w.leader.watch, w.witnessNow()); got.Fate != want {
					t.Errorf("predicted %+v, want fate %d", got, want)
				}
				w.powerOffHosts("b")
				w.run(4 * time.Second)
			}
		}},
		{"primary lost: the new one waits for the spare", func(t *testing.T, w *world) {
			w.powerOffHosts("a")
			w.wantNoWrites(t, spareAfter)
			w.armedAgain(t)
			w.wantRoles(t, "b", "c")
		}},
		{"restarts and a pause release nothing", func(t *testing.T, w *world) {
			a := w.hosts["a"]
			w.powerOffHosts("b")
			w.mustSubmit(t, pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}})
			for _, fault := range []func(){a.restart, a.crash, a.loseFile, a.restart} {
				fault()
				w.wantNoWrites(t, 6*time.Second)
			}
		}},
		{"switched off and on without a mirror", func(t *testing.T, w *world) {
			w.powerOffHosts("b", "c")
			w.run(5 * time.Second)
			w.mustSubmit(t, w.protectionRequest(pair.Protection{}))
			w.run(time.Second)
			w.servedBy(t, "a", w.now-time.Second, 200*time.Millisecond)
			w.mustSubmit(t, w.protectionRequest(strict))
			w.run(500 * time.Millisecond)
			w.wantNoWrites(t, 5*time.Second)
			w.wantRecovery(t)
		}},
		{"removal fails after commits were released: they wait again", func(t *testing.T, w *world) {
			w.powerOffHosts("b", "c")
			w.hosts["a"].fail[lease.OpLetGo] = 1 << 30
			w.mustSubmit(t, pair.RemoveRequest{})
			w.run(w.record.Policy.ReleaseTimeout + time.Second)
			w.servedBy(t, "a", w.now-10*time.Second, stall)
			w.wantNoWrites(t, 5*time.Second)
		}},
		{"mirror shuts down: it does not wait for a release that never comes", func(t *testing.T, w *world) {
			if pair.AwaitsCommitRelease(w.record, w.leader.watch, w.witnessNow()) {
				t.Error("a drain would wait for the release")
			}
			w.shutDown(t, time.Second, "b")
			w.wantNoWrites(t, 5*time.Second)
		}},
		{"break glass commits alone until the witness is back", func(t *testing.T, w *world) {
			w.loseWitness()
			w.powerOffHosts("b", "c", "s", "t")
			w.run(5 * time.Second)
			w.hosts["a"].step(lease.Override{})
			w.run(6 * time.Second)
			w.servedBy(t, "a", w.now-time.Second, stall)
			w.electLeader(0)
			w.run(3 * time.Second)
			w.wantNoWrites(t, 5*time.Second)
			w.wantRecovery(t)
		}},
	})
}
