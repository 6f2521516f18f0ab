package lease_test

import (
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
)

const (
	ms        = time.Millisecond
	testLease = 3 * time.Second
	guard     = 300 * ms
)

func defaultTiming() lease.Timing {
	return lease.Timing{Heartbeat: 500 * ms, Lease: testLease, Guard: guard, MirrorTimeout: 2 * time.Second}
}

// fileOf returns the epoch file of host a or b for the given epoch and primary.
func fileOf(self string, epoch protocol.Epoch, primary string) lease.File {
	f := lease.File{Pair: "p1", Name: "sales", Epoch: epoch, Primary: primary, Mirror: partnerOf(primary), Revision: 10,
		Longest: testLease, Timing: defaultTiming(), Peer: lease.Peer{Host: partnerOf(self), ServiceAddress: "db", LinkAddress: "link"}}
	if epoch == 0 {
		f.Revision = 1
	}
	return f
}

func partnerOf(host string) string {
	if host == "a" {
		return "b"
	}
	return "a"
}

// agent steps one host's state in virtual time and tracks its disk, its fence and its last engine operation.
type agent struct {
	t    *testing.T
	s    lease.State
	base lease.Instant
	now  lease.Instant

	acts   []lease.Action // of the last step
	disk   lease.File
	saved  bool
	fence  lease.Renew // as last set; zero: closed
	fences int
	do     lease.Do
	dos    []lease.Op
	notes  []string
	engine lease.Observation // as the next observation will show it
}

// startAgent starts the agent with this file; its clock has run for an hour.
func startAgent(t *testing.T, self string, file lease.File, mark lease.Mark) *agent {
	t.Helper()
	now := lease.Instant(time.Hour)
	a := &agent{t: t, base: now, now: now, disk: file, saved: true}
	a.s = lease.New(self, file, true, mark, now)
	a.engine = lease.Observation{Running: true, Run: "1", Role: lease.RoleMirror, SystemID: "7", Promotable: true,
		Following: true, Position: 100}
	return a
}

// startWithoutFile starts the agent for the first time, without an epoch file.
func startWithoutFile(t *testing.T, self string) *agent {
	t.Helper()
	a := startAgent(t, self, lease.File{}, lease.Mark{})
	a.s = lease.New(self, lease.File{Pair: "p1"}, false, lease.Mark{}, a.now)
	a.saved = false
	return a
}

func (a *agent) at(d time.Duration) { a.now = a.base.Add(d) }
func (a *agent) resetBase() *agent  { a.base = a.now; return a }

func (a *agent) step(ev lease.Event) []lease.Action {
	a.t.Helper()
	a.s, a.acts = lease.Step(a.s, ev, a.now)
	for _, act := range a.acts {
		switch act := act.(type) {
		case lease.Save:
			a.disk, a.saved = act.File, true
		case lease.Renew:
			a.fence = act
		case lease.Fence:
			a.fence = lease.Renew{}
			a.fences++
			a.engine.Running, a.engine.Role, a.engine.MirrorAttached = false, lease.RoleNone, false
		case lease.Do:
			a.do = act
			a.dos = append(a.dos, act.Op)
		case lease.Note:
			a.notes = append(a.notes, act.Text)
		}
	}
	if a.s.Known && a.disk != a.s.File {
		a.t.Fatalf("%T: the file is not on disk: %+v, on disk %+v", ev, a.s.File, a.disk)
	}
	tickUntilIdle(a.t, a.s, a.now)
	return a.acts
}

// witnessResponds delivers an immediate response from the witness, with the given changes.
func (a *agent) witnessResponds(changes ...func(*lease.WitnessResponse)) []lease.Action {
	a.t.Helper()
	msg := lease.WitnessResponse{
		Sent: a.now, Term: 1, Revision: max(a.disk.Revision, 2), Epoch: max(a.disk.Epoch, 1), Primary: "a", Mirror: "b",
		Right: lease.RightLeased, Automatic: true, Timing: defaultTiming(), Longest: testLease, Name: "sales",
		Peer: lease.Peer{Host: partnerOf(a.s.Self), ServiceAddress: "db", LinkAddress: "link"},
	}
	if a.disk.Epoch > 0 {
		msg.Primary, msg.Mirror = a.disk.Primary, a.disk.Mirror
	}
	if msg.Primary == a.s.Self {
		msg.Lease = testLease
	}
	for _, change := range changes {
		change(&msg)
	}
	return a.step(msg)
}

func withSoleRight(s *lease.WitnessResponse) { s.Right = lease.RightSole }
func nextRevision(s *lease.WitnessResponse)  { s.Revision++ }
func noLease(s *lease.WitnessResponse)       { s.Lease = 0 }
func withPause(s *lease.WitnessResponse)     { s.Right, s.Automatic = lease.RightSole, false }
func newEpoch(p string) func(*lease.WitnessResponse) {
	return func(s *lease.WitnessResponse) {
		s.Epoch, s.Primary, s.Mirror, s.Lease = s.Epoch+1, p, partnerOf(p), 0
		s.Revision++
	}
}

func withOrder(what lease.Order) func(*lease.WitnessResponse) {
	return func(s *lease.WitnessResponse) { s.Ask, s.AskEpoch = what, s.Epoch; s.Revision++ }
}

// observeEngine delivers a health check that begins now.
func (a *agent) observeEngine(changes ...func(*lease.Observation)) []lease.Action {
	a.t.Helper()
	for _, change := range changes {
		change(&a.engine)
	}
	a.engine.Began = a.now
	return a.step(lease.EngineObserved{Engine: a.engine})
}

// finishOp completes the running operation and applies its effect.
func (a *agent) finishOp(changes ...func(*lease.EngineDone)) []lease.Action {
	a.t.Helper()
	if a.do.Op == lease.OpNone {
		a.t.Fatal("no operation runs")
	}
	done := lease.EngineDone{Op: a.do.Op, ID: a.do.ID}
	for _, change := range changes {
		change(&done)
	}
	e := &a.engine
	if done.Err == "" {
		switch a.do.Op {
		case lease.OpFollow:
			e.Running, e.Role, e.Following, e.Commits = true, lease.RoleMirror, true, lease.CommitsUnknown
		case lease.OpPromote:
			e.Running, e.Role, e.Following, e.Commits = true, lease.RolePrimary, false, lease.CommitsHeld
		case lease.OpHold:
			e.Commits = lease.CommitsHeld
		case lease.OpReleaseCommits:
			e.Commits = lease.CommitsAlone
		case lease.OpHandOver, lease.OpStop:
			e.Running, e.Role, e.MirrorAttached, e.Commits = false, lease.RoleNone, false, lease.CommitsUnknown
		case lease.OpLetGo, lease.OpTask, lease.OpNone:
		}
	}
	a.do = lease.Do{}
	e.Began = a.now
	done.Engine = *e
	return a.step(done)
}

func withFailure(d *lease.EngineDone)    { d.Err = "it failed" }
func withAllCommits(d *lease.EngineDone) { d.Everything = true }

// mirrorAttached marks the mirror as connected and caught up.
func mirrorAttached(e *lease.Observation) { e.MirrorAttached, e.MirrorFlushed = true, e.Position }
func mirrorDetached(e *lease.Observation) { e.MirrorAttached, e.MirrorFlushed = false, 0 }

// primaryOf returns a host that serves epoch 1 as leased primary, with its mirror attached.
func leasedPrimary(t *testing.T) *agent {
	t.Helper()
	a := startAgent(t, "a", fileOf("a", 1, "a"), lease.Mark{})
	a.at(testLease) // the promise assumed at startup has expired
	a.observeEngine()
	a.witnessResponds()
	a.finishOp() // promote
	a.observeEngine(mirrorAttached)
	a.finishOp() // hold
	a.at(testLease + 100*ms)
	a.observeEngine()
	a.witnessResponds()
	a.resetBase()
	a.wantServing(true)
	return a
}

// solePrimary returns a host that serves epoch 1 alone.
func solePrimary(t *testing.T) *agent {
	t.Helper()
	a := startAgent(t, "a", fileOf("a", 1, "a"), lease.Mark{})
	a.at(testLease)
	a.observeEngine()
	a.witnessResponds(withSoleRight)               // asks to expose
	a.witnessResponds(withSoleRight, nextRevision) // exposed
	a.finishOp()                                   // promote
	a.finishOp()                                   // release commits
	a.resetBase()
	a.wantServing(true)
	return a
}

// armablePrimary returns a sole primary that asks to arm because its mirror has caught up.
func armablePrimary(t *testing.T) *agent {
	t.Helper()
	a := solePrimary(t)
	for range 40 {
		a.now = a.now.Add(100 * ms)
		a.witnessResponds(withSoleRight)
		if a.observeEngine(mirrorAttached); a.do.Op == lease.OpHold {
			a.finishOp()
		}
		if a.report().Request == protocol.RequestArm {
			return a.resetBase()
		}
	}
	t.Fatal("it does not ask to arm")
	return nil
}

func (a *agent) report() lease.Report { return a.s.Report(a.now) }

func (a *agent) wantServing(want bool) {
	a.t.Helper()
	if got := a.report().Serving; got != want {
		a.t.Fatalf("serving: %t, want %t", got, want)
	}
}

// hasAction finds an action of a type in the last step.
func hasAction[T lease.Action](a *agent) bool {
	return slices.ContainsFunc(a.acts, func(act lease.Action) bool { _, ok := act.(T); return ok })
}

// firstAction returns the first action of a type in the last step.
func firstAction[T lease.Action](a *agent) (found T) {
	for _, act := range a.acts {
		if act, ok := act.(T); ok {
			return act
		}
	}
	return found
}

// partnerRequests delivers a request from the partner and returns the reply.
func (a *agent) partnerRequests(changes ...func(*lease.PartnerMessage)) lease.PartnerMessage {
	a.t.Helper()
	msg := lease.PartnerMessage{Pair: "p1", Epoch: a.disk.Epoch, Primary: a.disk.Primary, Revision: a.disk.Revision, Longest: testLease,
		AskLease: true}
	for _, change := range changes {
		change(&msg)
	}
	a.step(lease.PartnerRequest{Host: partnerOf(a.s.Self), Message: msg})
	reply := firstAction[lease.ReplyPartner](a)
	if reply.Message.Pair == "" {
		a.t.Fatalf("no reply: %v", a.acts)
	}
	return reply.Message
}

// partnerGrants delivers the partner's lease for a request that was sent at the given instant.
func (a *agent) partnerGrants(sent lease.Instant, changes ...func(*lease.PartnerResponse)) {
	a.t.Helper()
	e := lease.PartnerResponse{Sent: sent, Host: partnerOf(a.s.Self), Message: lease.PartnerMessage{
		Pair: "p1", Epoch: a.disk.Epoch, Primary: a.disk.Primary, Revision: a.disk.Revision, Longest: testLease, Lease: testLease,
	}}
	for _, change := range changes {
		change(&e)
	}
	a.step(e)
}
