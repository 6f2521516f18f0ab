package lease_test

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
)

func (a *agent) judge(state hosthealth.State, disk hosthealth.Disk) {
	a.step(lease.HealthJudged{Verdict: hosthealth.Verdict{State: state, Disk: disk}})
}

func TestSickDiskSkipsHandOverOnlyIfNothingIsLost(t *testing.T) {
	for name, c := range map[string]struct {
		record  func(*lease.WitnessResponse)
		engine  func(*lease.Observation)
		partner func(*lease.PartnerResponse)
	}{
		"armed":          {},
		"armed, stalled": {engine: failsCheck("commit_stalled")},
		"failed check":   {engine: failsCheck("of_any_other_kind")},
		"a role's commits do not wait": {
			engine: func(e *lease.Observation) { e.Warnings = []lease.Warning{{Code: "commits_not_synchronous"}} },
		},
		"exposed":         {record: withSoleRight},
		"strict":          {record: func(r *lease.WitnessResponse) { r.Strict = true }},
		"loss bound":      {engine: func(e *lease.Observation) { e.LossBound = time.Second }},
		"needs a release": {engine: func(e *lease.Observation) { e.NeedsRelease = true }},
		"not promotable":  {partner: func(e *lease.PartnerResponse) { e.Message.Engine.Promotable = false }},
	} {
		t.Run(name, func(t *testing.T) {
			a := leasedPrimary(t)
			a.partnerGrants(a.now, promotable, orUnchanged(c.partner))
			a.observeEngine(orUnchanged(c.engine))
			a.judge(hosthealth.Sick, hosthealth.DiskSlow)
			fences := a.fences
			a.witnessResponds(nextRevision, withOrder(lease.OrderHandOver), orUnchanged(c.record))
			want, skips := lease.OpHandOver, strings.HasPrefix(name, "armed")
			if skips {
				want = lease.OpStop
			}
			if fenced := a.fences > fences; fenced != skips || a.do.Op != want || a.report().AskLease == skips {
				t.Errorf("fenced: %v, operation %v, asks for a lease: %v", fenced, a.do.Op, a.report().AskLease)
			}
		})
	}
}

// TestUnobservedPrimaryIsNotKilledForASlowDisk: a restarted agent knows nothing of how its server commits.
func TestUnobservedPrimaryIsNotKilledForASlowDisk(t *testing.T) {
	a := startAgent(t, "a", fileOf("a", 1, "a"), lease.Mark{})
	a.at(testLease)
	a.witnessResponds()
	a.partnerGrants(a.now, promotable)
	a.judge(hosthealth.Sick, hosthealth.DiskSlow)
	a.witnessResponds(nextRevision, withOrder(lease.OrderHandOver))
	if a.do.Op == lease.OpStop || a.s.Status(a.now).HandingOver {
		t.Errorf("operation %v; log: %q", a.do.Op, a.notes)
	}
}

func TestStoppedPrimaryIsNotStartedForAHandOver(t *testing.T) {
	a := leasedPrimary(t)
	a.partnerGrants(a.now, promotable)
	a.observeEngine(func(e *lease.Observation) { *e = lease.Observation{Began: e.Began} })
	a.witnessResponds(nextRevision, withOrder(lease.OrderHandOver))
	if a.do.Op != lease.OpStop || a.report().AskLease {
		t.Errorf("operation %v, asks for a lease: %v", a.do.Op, a.report().AskLease)
	}
}

func failsCheck(code string) func(*lease.Observation) {
	return func(e *lease.Observation) { e.Warnings = []lease.Warning{{Code: code, NotReady: true}} }
}

func orUnchanged[T any](change func(*T)) func(*T) {
	if change == nil {
		return func(*T) {}
	}
	return change
}

// TestUnsavedOrderStopsOnlyASickPrimary: the state directory is on the same disk, so the order is never saved.
func TestUnsavedOrderStopsOnlyASickPrimary(t *testing.T) {
	for _, c := range []struct {
		disk  hosthealth.Disk
		right lease.Right
		stops bool
	}{
		{hosthealth.DiskHung, lease.RightLeased, true},
		{hosthealth.DiskHung, lease.RightSole, false},
		{hosthealth.DiskWell, lease.RightLeased, false},
	} {
		a := leasedPrimary(t)
		a.partnerGrants(a.now, promotable)
		a.judge(hosthealth.Sick, c.disk)
		fences := a.fences
		a.step(lease.WitnessLease{Sent: a.now, Epoch: 1, Lease: testLease, Right: c.right, Ask: lease.OrderHandOver, AskEpoch: 1})
		if fenced := a.fences > fences; fenced != c.stops || a.s.Status(a.now).HandingOver != c.stops {
			t.Errorf("%+v: fenced: %v, operation %v", c, fenced, a.do.Op)
		}
	}
}

func TestUnresponsiveServerOnHungDiskIsStoppedOnlyForAFailover(t *testing.T) {
	hung := func(e *lease.PartnerResponse) { e.Message.Health.Disk = hosthealth.DiskSuspect }
	for name, respond := range map[string]func(*agent){
		"ready":          func(a *agent) { a.witnessResponds(); a.partnerGrants(a.now, promotable) },
		"exposed":        func(a *agent) { a.witnessResponds(withSoleRight, nextRevision) },
		"no witness":     func(a *agent) { a.partnerGrants(a.now, promotable) },
		"shared storage": func(a *agent) { a.witnessResponds(); a.partnerGrants(a.now, promotable, hung) },
	} {
		a := leasedPrimary(t)
		a.judge(hosthealth.Working, hosthealth.DiskSuspect)
		stopped := a.everySecond(time.Minute, func(d time.Duration) {
			if respond(a); d == 15*time.Second {
				a.judge(hosthealth.Hung, hosthealth.DiskHung)
			}
			a.step(lease.ObservationFailed{})
		})
		if stopped != (name == "ready") {
			t.Errorf("%s: stopped: %v; log: %q", name, stopped, a.notes)
		}
	}
}

// TestSuspectDiskExcusesNoHangForever: the verdict on an idle disk that cannot be probed never changes.
func TestSuspectDiskExcusesNoHangForever(t *testing.T) {
	suspect := func(e *lease.PartnerResponse) { e.Message.Health.Disk = hosthealth.DiskSuspect }
	for name, respond := range map[string]func(*agent){
		"exposed":      func(a *agent) { a.witnessResponds(withSoleRight, nextRevision) },
		"no witness":   func(a *agent) { a.partnerGrants(a.now, promotable) },
		"both suspect": func(a *agent) { a.witnessResponds(); a.partnerGrants(a.now, promotable, suspect) },
	} {
		for disk, want := range map[hosthealth.Disk]bool{
			hosthealth.DiskSuspect: true,
			hosthealth.DiskHung:    name == "both suspect", // the mirror's disk evidently does not hang
		} {
			a := leasedPrimary(t)
			a.judge(hosthealth.Unknown, disk)
			hang := func(time.Duration) { respond(a); a.step(lease.ObservationFailed{}) }
			if a.everySecond(time.Minute, hang) {
				t.Errorf("%s, disk %v: stopped within a minute", name, disk)
			}
			if stopped := a.everySecond(5*time.Second, hang); stopped != want {
				t.Errorf("%s, disk %v: stopped after a minute: %v", name, disk, stopped)
			}
		}
	}
}
