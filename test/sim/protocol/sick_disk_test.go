package protocol

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
	"github.com/witnessd/witnessd/witnessd/pair"
)

const (
	// detectionDelay is how long a disk is sick before its agent finds that.
	detectionDelay = 15 * time.Second
	// slowCheckpoint is how long a handover takes on a slow disk.
	slowCheckpoint = 25 * time.Second
)

// disk is a database's data disk. The WAL and the state directory are on another, which works.
type disk struct {
	condition          hosthealth.Disk // DiskSlow or DiskHung; otherwise it is well
	suspectAt, foundAt time.Duration
}

func (d disk) hangs() bool { return d.condition == hosthealth.DiskHung }

// blocks reports whether an operation waits for the disk. Even a stop does, because the processes cannot exit.
func (d disk) blocks(op lease.Op) bool {
	return d.hangs() && op != lease.OpHold && op != lease.OpReleaseCommits
}

func (d disk) delay(op lease.Op) time.Duration {
	if d.condition == hosthealth.DiskSlow && op == lease.OpHandOver {
		return slowCheckpoint
	}
	return 0
}

// evidence returns what the disk's counters show.
func (d disk) evidence(now time.Duration) hosthealth.Disk {
	switch {
	case !d.condition.IsSick() || now < d.suspectAt:
		return hosthealth.DiskWell
	case now < d.foundAt:
		return hosthealth.DiskSuspect
	}
	return d.condition
}

// sicken makes the data disk slow or hung, which the agent finds after the delay.
func (h *host) sicken(condition hosthealth.Disk, delay time.Duration) {
	h.db.disk = disk{condition: condition, suspectAt: h.w.now + delay/3, foundAt: h.w.now + delay}
	h.w.counts["sick disk"]++
}

// sickenDisk returns a fault of one host's disk, or of storage that both members share. It is found sooner than in
// reality, so that it overlaps with other actions.
func sickenDisk(condition hosthealth.Disk) func(*schedule, *rand.Rand) {
	return func(s *schedule, r *rand.Rand) {
		h := s.anyPart(r)
		for _, p := range pick(r, []*host{h}, []*host{h}, []*host{h.w.primary()}, h.w.parts) {
			s.logf("disk of %s is sick, and hangs: %v", p.name, condition == hosthealth.DiskHung)
			p.sicken(condition, randomMillis(r, 0, 4000))
		}
	}
}

// judgeHealth gives the agent a verdict that has changed.
func (h *host) judgeHealth() {
	d := h.db
	e := hosthealth.Evidence{Running: d.running, Answers: !d.hung, Disk: d.disk.evidence(h.w.now)}
	if e.DataHung = e.Disk == hosthealth.DiskHung; d.isOpen() && !d.hung && !d.disk.hangs() {
		e.Progress = hosthealth.Committing
	}
	if v := hosthealth.Judge(e); v != h.verdict && h.managed {
		h.verdict = v
		h.step(lease.HealthJudged{Verdict: v})
	}
}

// wantSwitchedOver checks that the last procedure has made b the primary, and that a rejoins once its disk is well.
func (w *world) wantSwitchedOver(t *testing.T) {
	t.Helper()
	if l := w.record.Last; l == nil || !l.Done || w.record.Primary != "b" {
		t.Errorf("%s is the primary after %+v", w.record.Primary, l)
	}
	w.hosts["a"].db.disk = disk{}
	w.armedAgain(t)
}

// TestSickDisk checks how a primary steps down from a slow disk (rule R33).
func TestSickDisk(t *testing.T) {
	switchover := pair.SwitchoverRequest{By: "op", AcceptWarnings: true}
	runScenarios(t, []scenario{
		{"switchover: no checkpoint", func(t *testing.T, w *world) {
			w.hosts["a"].sicken(hosthealth.DiskSlow, 0)
			w.run(time.Second)
			from := w.now
			w.mustSubmit(t, switchover)
			w.run(5 * time.Second)
			w.servedBy(t, "b", from, 500*time.Millisecond)
			w.wantSwitchedOver(t)
		}},
		{"found during the checkpoint: the handover is abandoned", func(t *testing.T, w *world) {
			from := w.now
			w.hosts["a"].sicken(hosthealth.DiskSlow, detectionDelay)
			w.mustSubmit(t, switchover)
			w.run(20 * time.Second)
			w.servedBy(t, "b", from, detectionDelay+time.Second)
			w.wantSwitchedOver(t)
		}},
		{"shutdown: no checkpoint", func(t *testing.T, w *world) {
			a := w.hosts["a"]
			a.sicken(hosthealth.DiskSlow, 0)
			w.run(time.Second)
			from := w.now
			a.shutDown(a.boot)
			w.run(10 * time.Second)
			w.servedBy(t, "b", from, time.Second)
			w.wantSwitchedOver(t)
		}},
		{"paused: only a handover proves that the mirror has everything", func(t *testing.T, w *world) {
			w.mustSubmit(t, pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}})
			w.hosts["a"].sicken(hosthealth.DiskSlow, 0)
			w.run(5 * time.Second)
			w.mustSubmit(t, switchover)
			w.run(slowCheckpoint + 3*time.Second)
			if w.record.Primary != "b" || !w.released[1] {
				t.Errorf("%s is the primary; handed over: %v", w.record.Primary, w.released[1])
			}
		}},
		{"nobody asks: the primary stays", func(t *testing.T, w *world) {
			from := w.now
			w.hosts["a"].sicken(hosthealth.DiskSlow, 0)
			w.run(time.Minute)
			w.wantSteady(t, from, 1)
		}},
	})
	t.Run("hung", func(t *testing.T) { runScenarios(t, hungDiskScenarios()) })
}

func hungDiskScenarios() []scenario {
	keepsRunning := func(fault func(*testing.T, *world)) func(*testing.T, *world) {
		return func(t *testing.T, w *world) {
			a := w.hosts["a"]
			run := a.db.run
			fault(t, w)
			a.sicken(hosthealth.DiskHung, detectionDelay)
			w.run(time.Minute)
			from := w.now
			a.db.disk, w.hosts["b"].db.disk = disk{}, disk{}
			w.run(5 * time.Second)
			if w.servedBy(t, "a", from, 100*time.Millisecond); a.db.run != run || w.record.Epoch != 1 {
				t.Errorf("the database was stopped; epoch %d", w.record.Epoch)
			}
		}
	}
	return []scenario{
		{"failed over when the leases expire", func(t *testing.T, w *world) {
			from := w.now
			w.hosts["a"].sicken(hosthealth.DiskHung, detectionDelay)
			w.run(time.Minute)
			w.servedBy(t, "b", from, detectionDelay+3600*time.Millisecond)
			w.wantSwitchedOver(t)
		}},
		{"during a switchover", func(t *testing.T, w *world) {
			from := w.now
			w.hosts["a"].sicken(hosthealth.DiskHung, detectionDelay)
			w.mustSubmit(t, pair.SwitchoverRequest{By: "op"})
			w.run(time.Minute)
			w.servedBy(t, "b", from, detectionDelay+3600*time.Millisecond)
			w.wantSwitchedOver(t)
		}},
		{"no mirror", keepsRunning(func(t *testing.T, w *world) { w.loseMirror(t) })},
		{"no witness", keepsRunning(func(_ *testing.T, w *world) { w.loseWitness() })},
		{"paused", keepsRunning(func(t *testing.T, w *world) {
			w.mustSubmit(t, pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}})
		})},
		{"shared storage, found later on the mirror", keepsRunning(func(_ *testing.T, w *world) {
			w.hosts["b"].sicken(hosthealth.DiskHung, detectionDelay+5*time.Second)
		})},
	}
}
