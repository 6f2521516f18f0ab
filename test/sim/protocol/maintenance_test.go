package protocol

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// upgradedSystem is the system identifier of a database with the new version.
const upgradedSystem = "upgraded"

// maintenance is the part of a database that reclones and upgrades use.
type maintenance struct {
	pending      bool          // see engine.Upgrader
	reclones     int           // started
	cloneTime    time.Duration // what a reclone takes beyond other tasks
	checkHangs   bool
	taskFailures map[protocol.TaskKind]string
}

func (d *database) beginTask(o protocol.TaskOrder) {
	if o.Kind != protocol.TaskConvert && o.Kind != protocol.TaskReclone {
		return
	}
	if r := &d.h.w.record; r.Stage == pair.StageReady && r.Right == pair.RightLeased && !r.IsReplica(d.h.id()) {
		d.h.w.violate("the data of %s is touched while the pair is armed", d.h.name)
	}
	d.flush()
	d.kill()
	if d.pending = o.Kind == protocol.TaskConvert; !d.pending {
		d.reclones++
	}
}

func (d *database) finishTask(do lease.Do) (failure string) {
	if failure := d.taskFailures[do.Task.Kind]; failure != "" {
		return failure
	}
	switch do.Task.Kind {
	case protocol.TaskCommit:
		if !d.pending && d.system != upgradedSystem {
			return "not converted"
		}
		d.pending, d.system = false, upgradedSystem
	case protocol.TaskRevert:
		d.pending = false
	case protocol.TaskReclone, protocol.TaskFollow:
		if !d.canReach(d.h.w.hosts[do.Peer.Host]) {
			return "the primary cannot be reached"
		}
		d.data, do.Op = false, lease.OpFollow
		failure, _, _ = d.executeOp(do)
	default:
	}
	return failure
}

func upgradeRequest(onHold bool) pair.UpgradeRequest {
	return pair.UpgradeRequest{UpgradeOptions: pair.UpgradeOptions{Version: 17, Hold: onHold}}
}

func (w *world) decision(rollback bool) pair.DecideUpgradeRequest {
	return pair.DecideUpgradeRequest{Procedure: w.record.Procedure.ID, Rollback: rollback}
}

func (w *world) waitForStep(t *testing.T, step pair.ProcedureStep) {
	t.Helper()
	w.waitFor(t, 10*time.Second, step.String(), func() bool {
		return w.record.Procedure != nil && w.record.Procedure.Step == step
	})
}

// wantOutcome waits for the end of the procedure.
func (w *world) wantOutcome(t *testing.T, reason pair.Reason, detail string) {
	t.Helper()
	w.run(10 * time.Millisecond)
	w.waitFor(t, 3*time.Minute, "the outcome", func() bool { return w.record.Procedure == nil })
	if o := w.record.Last; o.Done != (reason == "") || o.Reason != reason || !strings.Contains(o.Detail, detail) {
		t.Errorf("outcome %+v, want reason %q and %q", o, reason, detail)
	}
}

// wantUpgraded waits until the pair is armed with every acknowledged write, and checks all hosts' versions.
func (w *world) wantUpgraded(t *testing.T, want bool) {
	t.Helper()
	w.armedAgain(t)
	for _, m := range w.record.Hosts() {
		if d := w.hosts[string(m.Host)].db; d.pending || (d.system == upgradedSystem) != want {
			t.Errorf("%s has system %q, pending: %t; want upgraded: %t", m.Host, d.system, d.pending, want)
		}
	}
}

func TestMajorUpgrade(t *testing.T) {
	force := pair.ForcedFailoverRequest{AcceptLoss: true, HostOff: "a"}
	runScenarios(t, []scenario{
		{"no step waits for a timer", func(t *testing.T, w *world) {
			from := w.now
			w.mustSubmit(t, upgradeRequest(false))
			w.wantOutcome(t, "", "armed")
			w.wantUpgraded(t, true)
			w.wantGap(t, from, opDuration(lease.OpTask)*3/2+opDuration(lease.OpPromote)+100*time.Millisecond)
		}},
		{"checks cost no write, and the mirror's failure stops the upgrade", func(t *testing.T, w *world) {
			from := w.now
			w.mustSubmit(t, pair.UpgradeRequest{UpgradeOptions: pair.UpgradeOptions{Version: 17, CheckOnly: true}})
			w.wantOutcome(t, "", "passed")
			w.hosts["b"].db.taskFailures = map[protocol.TaskKind]string{protocol.TaskCheck: "not installed"}
			w.mustSubmit(t, upgradeRequest(false))
			w.wantOutcome(t, pair.ReasonCheckFailed, "b: not installed")
			w.wantUpgraded(t, false)
			w.wantSteady(t, from, 1)
		}},
		{"slow checks delay no failover", func(t *testing.T, w *world) {
			w.hosts["b"].db.checkHangs = true
			w.mustSubmit(t, upgradeRequest(false))
			w.run(time.Second)
			w.powerOffHosts("a")
			w.run(10 * time.Second)
			w.servedBy(t, "b", w.now-10*time.Second, w.record.Policy.Lease+time.Second)
		}},
		{"failed steps are rolled back", func(t *testing.T, w *world) {
			for _, kind := range []protocol.TaskKind{protocol.TaskConvert, protocol.TaskCommit} {
				w.hosts["a"].db.taskFailures = map[protocol.TaskKind]string{kind: "disk full"}
				w.mustSubmit(t, upgradeRequest(false))
				w.wantOutcome(t, pair.ReasonAborted, "old version: a: disk full")
				w.wantUpgraded(t, false)
			}
			w.mustSubmit(t, pair.SwitchoverRequest{})
			w.wantOutcome(t, "", "b serves")
		}},
		{"on hold, even across a reboot, until the operator decides", func(t *testing.T, w *world) {
			for _, rollback := range []bool{true, false} {
				w.mustSubmit(t, upgradeRequest(true))
				w.waitForStep(t, pair.StepConfirm)
				w.hosts["a"].restart()
				w.wantNoWrites(t, 2*w.record.Policy.PromoteTimeout)
				w.mustRefuse(t, w.protectionRequest(pair.Protection{Strict: true}), pair.ReasonProcedureUnderWay)
				w.mustSubmit(t, w.decision(rollback))
				w.wantUpgraded(t, !rollback)
			}
		}},
		{"mirror lost on hold: it continues only when the mirror is back", func(t *testing.T, w *world) {
			w.mustSubmit(t, upgradeRequest(true))
			w.waitForStep(t, pair.StepConfirm)
			w.powerOffHosts("b")
			w.run(10 * time.Second)
			w.mustRefuse(t, w.decision(false), pair.ReasonMirrorSilent)
			w.bootHosts("b")
			w.run(5 * time.Second)
			w.mustSubmit(t, w.decision(false))
			w.wantUpgraded(t, true)
		}},
		{"mirror lost during the conversion: rolled back", func(t *testing.T, w *world) {
			w.mustSubmit(t, upgradeRequest(false))
			a := w.hosts["a"]
			a.slow = 100
			w.waitFor(t, time.Minute, "the conversion", func() bool { return a.db.pending })
			a.slow = 1
			w.powerOffHosts("b")
			w.wantOutcome(t, pair.ReasonAborted, "old version: b has not reported")
			w.bootHosts("b")
			w.wantUpgraded(t, false)
		}},
		{"primary lost before it opens: the mirror can be forced, and the old primary rejoins", func(t *testing.T, w *world) {
			w.mustSubmit(t, upgradeRequest(true))
			w.waitForStep(t, pair.StepConfirm)
			w.powerOffHosts("a")
			w.wantOutcome(t, pair.ReasonPrimarySilent, "")
			w.mustSubmit(t, force)
			w.wantOutcome(t, "", "b serves")
			w.bootHosts("a")
			w.wantUpgraded(t, false)
		}},
		{"primary lost after it opened: no way to the old version", func(t *testing.T, w *world) {
			w.mustSubmit(t, upgradeRequest(false))
			w.waitForStep(t, pair.StepClone)
			w.run(50 * time.Millisecond)
			w.mustRefuse(t, w.decision(true), pair.ReasonProcedureUnderWay)
			w.powerOffHosts("a")
			w.run(2 * time.Minute)
			w.mustRefuse(t, force, pair.ReasonNotPromotable)
			w.bootHosts("a")
			w.run(time.Minute)
			w.wantUpgraded(t, true)
		}},
		{"refused for an older agent and an unarmed pair", func(t *testing.T, w *world) {
			w.hosts["b"].editReport = func(r *pair.Report) { r.CanUpgrade = false }
			w.run(time.Second)
			w.mustRefuse(t, upgradeRequest(false), pair.ReasonBadSpec)
			w.hosts["b"].editReport = nil
			w.mustSubmit(t, pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}})
			w.run(time.Second)
			w.mustRefuse(t, upgradeRequest(false), pair.ReasonExposed)
		}},
	})
}

func TestReclone(t *testing.T) {
	runScenarios(t, []scenario{
		{"once for each request, without a stall", func(t *testing.T, w *world) {
			from := w.now
			w.mustRefuse(t, pair.RecloneRequest{Host: "a"}, pair.ReasonBadSpec)
			for range 2 {
				w.mustSubmit(t, pair.RecloneRequest{Host: "b"})
				w.wantOutcome(t, "", "armed")
			}
			if w.wantSteady(t, from, 1); w.hosts["b"].db.reclones != 2 {
				t.Errorf("%d clones, want 2", w.hosts["b"].db.reclones)
			}
		}},
		{"a failure is reported, and the mirror resumes", func(t *testing.T, w *world) {
			w.hosts["b"].db.taskFailures = map[protocol.TaskKind]string{protocol.TaskReclone: "disk full"}
			w.mustSubmit(t, pair.RecloneRequest{Host: "b"})
			w.wantOutcome(t, pair.ReasonAborted, "b: disk full")
			w.armedAgain(t)
		}},
		{"not armed while the mirror may act on a withdrawn order", func(t *testing.T, w *world) {
			b := w.hosts["b"]
			b.slow = 500 // it keeps streaming for 75 s
			w.mustSubmit(t, pair.RecloneRequest{Host: "b"})
			w.waitFor(t, time.Second, "the clone", func() bool { return b.op.Op == lease.OpTask })
			b.slow, w.cuts["b>w"] = 1, true
			w.wantOutcome(t, pair.ReasonAborted, "has not reported")
			w.run(30 * time.Second)
			clear(w.cuts)
			w.armedAgain(t)
		}},
	})
}

func TestMaintenanceWithReplicas(t *testing.T) {
	runSiteScenarios(t, pair.Protection{SpareAfter: spareAfter}, []scenario{
		{"a replica that missed the upgrade is never promoted, and follows later", func(t *testing.T, w *world) {
			w.mustSubmit(t, upgradeRequest(false))
			w.waitForStep(t, pair.StepConvert)
			w.powerOffHosts("s")
			w.wantOutcome(t, "", "still being cloned: s")
			w.powerOffHosts("a", "b")
			w.bootHosts("s")
			w.run(10 * time.Second)
			w.mustRefuse(t, pair.PromoteReplicaRequest{Target: "s", AcceptLoss: true, HostsOff: []pair.HostID{"a", "b"}},
				pair.ReasonNotPromotable)
			w.wantRecovery(t)
			w.wantUpgraded(t, true)
		}},
		{"a replica's reclone keeps the pair armed", func(t *testing.T, w *world) {
			w.mustSubmit(t, pair.RecloneRequest{Host: "s"})
			w.wantOutcome(t, "", "replica s was cloned")
			w.wantRebuilt(t, "s", true)
			w.hosts["s"].slow = 100
			w.mustSubmit(t, pair.RecloneRequest{Host: "s"})
			w.run(time.Second)
			w.powerOffHosts("a")
			w.run(10 * time.Second)
			w.servedBy(t, "b", w.now-10*time.Second, w.record.Policy.Lease+time.Second)
			w.wantRecovery(t)
		}},
	})
}

// TestMaintenanceSurvivesFaults injects each fault at each moment. The pair must end up armed, with one version on
// both hosts and every acknowledged write.
func TestMaintenanceSurvivesFaults(t *testing.T) {
	need.Time(t)
	away := func(host string, d time.Duration) func(*world) {
		return func(w *world) {
			w.powerOffHosts(host)
			w.run(d)
			w.bootHosts(host)
		}
	}
	restart := func(host string) func(*world) {
		return func(w *world) {
			w.hosts[host].killAgent()
			w.hosts[host].boot()
		}
	}
	faults := map[string]func(*world){
		"new leader":      func(w *world) { w.electLeader(election) },
		"primary's agent": restart("a"), "mirror's agent": restart("b"),
		"primary reboots": away("a", 5*time.Second), "mirror reboots": away("b", 5*time.Second),
		"primary is away": away("a", 10*time.Second), "mirror is away": away("b", 10*time.Second),
		"primary is cut off": func(w *world) {
			w.cuts["a>w"] = true
			w.run(10 * time.Second)
			clear(w.cuts)
		},
	}
	harmless := []string{"new leader", "primary's agent", "mirror's agent"}
	for name, fault := range faults {
		for _, req := range []pair.AdminRequest{upgradeRequest(false), pair.RecloneRequest{Host: "b"}} {
			for _, ms := range []int{10, 25, 40, 100, 250, 370, 500, 700, 850, 1000, 1300} {
				t.Run(fmt.Sprintf("%s/%T/%d", name, req, ms), func(t *testing.T) {
					w := armedWorld(t)
					policy := w.record.Policy
					policy.PromoteTimeout = 8 * time.Second
					w.mustSubmit(t, pair.CommandRequest{Body: pair.SetPolicy{Policy: policy}})
					w.run(100 * time.Millisecond)
					w.mustSubmit(t, req)
					w.run(time.Duration(ms) * time.Millisecond)
					fault(w)
					w.waitFor(t, 2*time.Minute, "recovery", w.isSettled)
					_, upgrade := req.(pair.UpgradeRequest)
					w.wantUpgraded(t, w.primary().db.system == upgradedSystem || upgrade && slices.Contains(harmless, name))
					if n := w.hosts["b"].db.reclones; n > 1 {
						t.Errorf("%d clones for one request", n)
					}
				})
			}
		}
	}
}

// TestRevertedAfterUpgrade: the only upgraded copy goes back to a snapshot, so the mirror's old data is the best left.
func TestRevertedAfterUpgrade(t *testing.T) {
	w := armedWorld(t)
	revert := w.hosts["a"].snapshotDisks()
	w.run(10 * time.Second)
	w.hosts["b"].hang[lease.OpTask] = true
	w.mustSubmit(t, upgradeRequest(false))
	w.run(10 * time.Second)
	revert()
	w.run(10 * time.Second)
	w.mustRefuse(t, pair.ForcedFailoverRequest{AcceptLoss: true, HostOff: "a"}, pair.ReasonNotPromotable)
	clear(w.hosts["b"].hang)
	w.bootHosts("a")
	w.run(10 * time.Second)
	w.mustSubmit(t, pair.ForcedFailoverRequest{AcceptLoss: true, Target: "b"})
	w.armedAgain(t)
	w.wantRoles(t, "b", "a")
}

// TestBreakGlassDuringUpgrade starts the old version on the mirror. The former primary has the only copy of the new
// version's commits, and must keep them until an operator moves them away.
func TestBreakGlassDuringUpgrade(t *testing.T) {
	w := armedWorld(t)
	a, b := w.hosts["a"], w.hosts["b"]
	w.mustSubmit(t, upgradeRequest(false))
	w.waitForStep(t, pair.StepOpen)
	w.cut("b", "w")
	w.run(2 * time.Second)
	a.powerOff()
	w.acceptLoss(w.missingWrites(b.db))
	w.run(10 * time.Second)
	b.step(lease.Override{})
	w.run(5 * time.Second)
	w.heal("b", "w")
	w.run(10 * time.Second)
	a.boot()
	w.run(30 * time.Second)
	if w.wantRoles(t, "b", "a"); a.db.system != upgradedSystem || !b.db.isOpen() {
		t.Errorf("a has system %q; %s", a.db.system, w.summary())
	}
	a.wipe()
	a.restart()
	w.wantUpgraded(t, false)
}
