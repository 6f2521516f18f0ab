package lease_test

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
)

func withMirrorDisk(disk hosthealth.Disk) func(*lease.PartnerMessage) {
	return func(m *lease.PartnerMessage) { m.AskLease, m.Health.Disk = false, disk }
}

func soleAndLeavesSick(r *lease.WitnessResponse) { r.Right, r.LeaveSick = lease.RightSole, true }

// exposedFor lets the mirror keep up, and reports whether commits stay released for that long. Without says, the
// mirror's agent is silent.
func (a *agent) exposedFor(d time.Duration, policy func(*lease.WitnessResponse), says func(*lease.PartnerMessage)) bool {
	for end := a.now.Add(d); a.now < end; a.now = a.now.Add(200 * ms) {
		if a.witnessResponds(policy); says != nil {
			a.partnerRequests(says)
		}
		if a.observeEngine(mirrorAttached); a.do.Op == lease.OpHold {
			return false
		}
	}
	return true
}

func TestSickMirrorIsNotMadeSynchronous(t *testing.T) {
	for _, tt := range []struct {
		name    string
		policy  func(*lease.WitnessResponse)
		disk    hosthealth.Disk
		avoided hosthealth.Disk
	}{
		{"slow, by policy", soleAndLeavesSick, hosthealth.DiskSlow, hosthealth.DiskSlow},
		{"slow, without the policy", withSoleRight, hosthealth.DiskSlow, hosthealth.DiskUnknown},
		{"hung", withSoleRight, hosthealth.DiskHung, hosthealth.DiskHung},
		{"of an earlier release", soleAndLeavesSick, hosthealth.DiskUnknown, hosthealth.DiskUnknown},
	} {
		t.Run(tt.name, func(t *testing.T) {
			a := solePrimary(t)
			exposed := a.exposedFor(3*time.Minute, tt.policy, withMirrorDisk(tt.disk))
			if got := a.s.AvoidedMirrorDisk(a.now); got != tt.avoided || exposed != got.IsSick() {
				t.Fatalf("exposed: %t because of %v, want %v", exposed, got, tt.avoided)
			}
			if exposed && a.exposedFor(time.Second, tt.policy, withMirrorDisk(hosthealth.DiskWell)) {
				t.Error("commits stay released although the disk has recovered")
			}
		})
	}
}

func TestSickVerdictOutlastsItsAgent(t *testing.T) {
	for name, says := range map[string]func(*lease.PartnerMessage){"silent": nil, "restarted": withMirrorDisk(hosthealth.DiskUnknown)} {
		a := solePrimary(t)
		a.exposedFor(time.Second, soleAndLeavesSick, withMirrorDisk(hosthealth.DiskSlow))
		if !a.exposedFor(50*time.Second, soleAndLeavesSick, says) || a.exposedFor(20*time.Second, soleAndLeavesSick, says) {
			t.Errorf("%s: at %v the operation is %v; want commits held after a minute", name, a.now.Sub(a.base), a.do.Op)
		}
	}
}

func TestSickMirrorStaysSynchronous(t *testing.T) {
	a := armablePrimary(t)
	a.exposedFor(time.Minute, soleAndLeavesSick, withMirrorDisk(hosthealth.DiskSlow))
	if r := a.report(); r.Request != protocol.RequestArm || a.do.Op != lease.OpNone || a.s.AvoidedMirrorDisk(a.now).IsSick() {
		t.Errorf("request %v, operation %v; want commits to keep waiting", r.Request, a.do.Op)
	}
}

func TestStrictPairWaitsForSickMirror(t *testing.T) {
	a := solePrimary(t)
	strict := func(r *lease.WitnessResponse) { soleAndLeavesSick(r); r.Strict = true }
	a.partnerRequests(withMirrorDisk(hosthealth.DiskHung))
	a.witnessResponds(strict)
	a.finishOp() // promote
	if a.exposedFor(time.Second, strict, withMirrorDisk(hosthealth.DiskHung)) {
		t.Errorf("the operations are %v; want commits held", a.dos)
	}
}

func TestSickMirrorDoesNotFlap(t *testing.T) {
	a, slow, stalls := solePrimary(t), withMirrorDisk(hosthealth.DiskSlow), 0
	for ; stalls < 5 && !a.exposedFor(2*time.Minute, withSoleRight, slow); stalls++ {
		a.engine.Position++ // the mirror stalls as soon as commits wait for it
		for a.finishOp(); a.do.Op != lease.OpReleaseCommits; a.observeEngine() {
			a.now = a.now.Add(200 * ms)
		}
		a.finishOp()
	}
	if got := a.s.AvoidedMirrorDisk(a.now); stalls != 2 || got != hosthealth.DiskSlow {
		t.Errorf("commits stalled %d times, and the disk is avoided as %v; want twice, and slow", stalls, got)
	}
}
