package protocol

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestAlive covers databases that appear dead but are running or were stopped on purpose.
func TestAlive(t *testing.T) {
	runScenarios(t, []scenario{
		{"a primary that refuses its agent's login keeps its right, also over a restart of the agent",
			func(t *testing.T, w *world) {
				a, from := w.hosts["a"], w.now
				a.db.refuses = true
				w.run(20 * time.Second)
				a.killAgent()
				a.boot()
				w.run(20 * time.Second)
				w.wantSteady(t, from, 1)
				a.db.refuses = false
				w.armedAgain(t)
			}},
		{"a primary that refuses its agent's login loses its mirror", func(t *testing.T, w *world) {
			w.hosts["a"].db.refuses = true
			w.run(5 * time.Second)
			w.hosts["b"].killAgent()
			w.hosts["b"].db.kill()
			from := w.now
			w.run(10 * time.Second)
			w.servedBy(t, "a", from+time.Second, 4*time.Second)
			if w.record.Right != pair.RightSole || w.record.Epoch != 1 {
				t.Errorf("right %v, epoch %d; want it exposed", w.record.Right, w.record.Epoch)
			}
			w.hosts["b"].boot()
			w.hosts["a"].db.refuses = false
			w.armedAgain(t)
		}},
		{"a primary that refuses its agent's login is killed", func(t *testing.T, w *world) {
			w.hosts["a"].db.refuses = true
			w.run(5 * time.Second)
			from := w.now
			w.hosts["a"].crash()
			w.hosts["a"].db.refuses = false // the mirror's rules are its own
			w.run(5 * time.Second)
			w.servedBy(t, "b", from, time.Second)
			w.armedAgain(t)
		}},
		{"both agents are refused, the primary is killed, and its rules are fixed", func(t *testing.T, w *world) {
			w.hosts["a"].db.refuses, w.hosts["b"].db.refuses = true, true
			w.run(5 * time.Second)
			w.hosts["a"].crash()
			w.run(time.Minute)
			w.hosts["a"].db.refuses = false
			from := w.now
			w.run(10 * time.Second)
			w.servedBy(t, "a", from, 5*time.Second)
			w.hosts["b"].db.refuses = false
			w.armedAgain(t)
		}},
		{"a paused pair leaves a manually stopped primary alone", func(t *testing.T, w *world) {
			w.mustSubmit(t, pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}})
			w.run(2 * time.Second)
			w.hosts["a"].stopByHand()
			from := w.now
			w.run(time.Minute)
			if w.hosts["a"].db.running || w.firstAck("b", from) >= 0 {
				t.Error("a manually stopped database was started, or b has taken over")
			}
			w.mustSubmit(t, pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeAutomatic}})
			from = w.now
			w.run(5 * time.Second)
			w.servedBy(t, "a", from, 3*time.Second)
			w.armedAgain(t)
		}},
		{"a paused pair is removed while its primary is stopped for maintenance", func(t *testing.T, w *world) {
			w.mustSubmit(t, pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}})
			w.run(2 * time.Second)
			w.hosts["a"].stopByHand()
			w.run(2 * time.Second)
			w.mustSubmit(t, pair.RemoveRequest{By: "ann"})
			w.run(5 * time.Second)
			if w.record.Stage != pair.StageRemoved || w.hosts["a"].db.running {
				t.Errorf("the pair is %v; its primary runs: %t", w.record.Stage, w.hosts["a"].db.running)
			}
		}},
		{"a paused pair brings up a primary that has crashed", func(t *testing.T, w *world) {
			w.mustSubmit(t, pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}})
			w.run(2 * time.Second)
			from := w.now
			w.hosts["a"].crash()
			w.run(5 * time.Second)
			w.servedBy(t, "a", from, 3*time.Second)
		}},
	})
}
