package hold_test

import (
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/hold"
)

const (
	ms    = time.Millisecond
	lease = 3 * time.Second
	guard = 300 * ms
)

func defaultTiming() hold.Timing {
	return hold.Timing{Heartbeat: 500 * ms, Lease: lease, Guard: guard, MirrorTimeout: 2 * time.Second}
}

// fileOf returns the epoch file of host a or b for the given epoch and primary.
func fileOf(self string, epoch hold.Epoch, primary string) hold.File {
	f := hold.File{Pair: "p1", Name: "sales", Epoch: epoch, Primary: primary, Mirror: partnerOf(primary), Revision: 10,
		Longest: lease, Timing: defaultTiming(), Peer: hold.Peer{Host: partnerOf(self), ServiceAddress: "db", LinkAddress: "link"}}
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
	s    hold.State
	base hold.Instant
	now  hold.Instant

	acts   []hold.Action // of the last step
	disk   hold.File
	saved  bool
	fence  hold.Renew // as last set; zero: closed
	fences int
	do     hold.Do
	dos    []hold.Op
	notes  []string
	engine hold.Observation // as the next observation will show it
}

// startAgent starts the agent with this file; its clock has run for an hour.
func startAgent(t *testing.T, self string, file hold.File, mark hold.Mark) *agent {
	t.Helper()
	now := hold.Instant(time.Hour)
	a := &agent{t: t, base: now, now: now, disk: file, saved: true}
	a.s = hold.New(self, file, true, mark, now)
	a.engine = hold.Observation{Running: true, Run: "1", Role: hold.RoleMirror, SystemID: "7", Promotable: true,
		Following: true, Position: 100}
	return a
}

// startWithoutFile starts the agent for the first time, without an epoch file.
func startWithoutFile(t *testing.T, self string) *agent {
	t.Helper()
	a := startAgent(t, self, hold.File{}, hold.Mark{})
	a.s = hold.New(self, hold.File{Pair: "p1"}, false, hold.Mark{}, a.now)
	a.saved = false
	return a
}

func (a *agent) at(d time.Duration) { a.now = a.base.Add(d) }
func (a *agent) resetBase() *agent  { a.base = a.now; return a }

func (a *agent) step(ev hold.Event) []hold.Action {
	a.t.Helper()
	a.s, a.acts = hold.Step(a.s, ev, a.now)
	for _, act := range a.acts {
		switch act := act.(type) {
		case hold.Save:
			a.disk, a.saved = act.File, true
		case hold.Renew:
			a.fence = act
		case hold.Fence:
			a.fence = hold.Renew{}
			a.fences++
			a.engine.Running, a.engine.Role, a.engine.MirrorAttached = false, hold.RoleNone, false
		case hold.Do:
			a.do = act
			a.dos = append(a.dos, act.Op)
		case hold.Note:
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
func (a *agent) witnessResponds(changes ...func(*hold.WitnessResponse)) []hold.Action {
	a.t.Helper()
	msg := hold.WitnessResponse{
		Sent: a.now, Term: 1, Revision: max(a.disk.Revision, 2), Epoch: max(a.disk.Epoch, 1), Primary: "a", Mirror: "b",
		Right: hold.RightLeased, Automatic: true, Timing: defaultTiming(), Longest: lease, Name: "sales",
		Peer: hold.Peer{Host: partnerOf(a.s.Self), ServiceAddress: "db", LinkAddress: "link"},
	}
	if a.disk.Epoch > 0 {
		msg.Primary, msg.Mirror = a.disk.Primary, a.disk.Mirror
	}
	if msg.Primary == a.s.Self {
		msg.Lease = lease
	}
	for _, change := range changes {
		change(&msg)
	}
	return a.step(msg)
}

func withSoleRight(s *hold.WitnessResponse) { s.Right = hold.RightSole }
func nextRevision(s *hold.WitnessResponse)  { s.Revision++ }
func noLease(s *hold.WitnessResponse)       { s.Lease = 0 }
func withPause(s *hold.WitnessResponse)     { s.Right, s.Automatic = hold.RightSole, false }
func newEpoch(p string) func(*hold.WitnessResponse) {
	return func(s *hold.WitnessResponse) {
		s.Epoch, s.Primary, s.Mirror, s.Lease = s.Epoch+1, p, partnerOf(p), 0
		s.Revision++
	}
}

func withOrder(what hold.Order) func(*hold.WitnessResponse) {
	return func(s *hold.WitnessResponse) { s.Ask, s.AskEpoch = what, s.Epoch; s.Revision++ }
}

// observeEngine delivers a health check that begins now.
func (a *agent) observeEngine(changes ...func(*hold.Observation)) []hold.Action {
	a.t.Helper()
	for _, change := range changes {
		change(&a.engine)
	}
	a.engine.Began = a.now
	return a.step(hold.EngineObserved{Engine: a.engine})
}

// finishOp completes the running operation and applies its effect.
func (a *agent) finishOp(changes ...func(*hold.EngineDone)) []hold.Action {
	a.t.Helper()
	if a.do.Op == hold.OpNone {
		a.t.Fatal("no operation runs")
	}
	done := hold.EngineDone{Op: a.do.Op, ID: a.do.ID}
	for _, change := range changes {
		change(&done)
	}
	e := &a.engine
	if done.Err == "" {
		switch a.do.Op {
		case hold.OpFollow:
			e.Running, e.Role, e.Following, e.Commits = true, hold.RoleMirror, true, hold.CommitsUnknown
		case hold.OpPromote:
			e.Running, e.Role, e.Following, e.Commits = true, hold.RolePrimary, false, hold.CommitsHeld
		case hold.OpHold:
			e.Commits = hold.CommitsHeld
		case hold.OpReleaseCommits:
			e.Commits = hold.CommitsAlone
		case hold.OpHandOver, hold.OpStop:
			e.Running, e.Role, e.MirrorAttached, e.Commits = false, hold.RoleNone, false, hold.CommitsUnknown
		case hold.OpLetGo, hold.OpTask, hold.OpNone:
		}
	}
	a.do = hold.Do{}
	e.Began = a.now
	done.Engine = *e
	return a.step(done)
}

func withFailure(d *hold.EngineDone)    { d.Err = "it failed" }
func withAllCommits(d *hold.EngineDone) { d.Everything = true }

// mirrorAttached marks the mirror as connected and caught up.
func mirrorAttached(e *hold.Observation) { e.MirrorAttached, e.MirrorFlushed = true, e.Position }
func mirrorDetached(e *hold.Observation) { e.MirrorAttached, e.MirrorFlushed = false, 0 }

// primaryOf returns a host that serves epoch 1 as leased primary, with its mirror attached.
func leasedPrimary(t *testing.T) *agent {
	t.Helper()
	a := startAgent(t, "a", fileOf("a", 1, "a"), hold.Mark{})
	a.at(lease) // the promise assumed at startup has expired
	a.observeEngine()
	a.witnessResponds()
	a.finishOp() // promote
	a.observeEngine(mirrorAttached)
	a.finishOp() // hold
	a.at(lease + 100*ms)
	a.observeEngine()
	a.witnessResponds()
	a.resetBase()
	a.wantServing(true)
	return a
}

// solePrimary returns a host that serves epoch 1 alone.
func solePrimary(t *testing.T) *agent {
	t.Helper()
	a := startAgent(t, "a", fileOf("a", 1, "a"), hold.Mark{})
	a.at(lease)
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
		if a.observeEngine(mirrorAttached); a.do.Op == hold.OpHold {
			a.finishOp()
		}
		if a.report().Request == hold.RequestArm {
			return a.resetBase()
		}
	}
	t.Fatal("it does not ask to arm")
	return nil
}

func (a *agent) report() hold.Report { return a.s.Report(a.now) }

func (a *agent) wantServing(want bool) {
	a.t.Helper()
	if got := a.report().Serving; got != want {
		a.t.Fatalf("serving: %t, want %t", got, want)
	}
}

// hasAction finds an action of a type in the last step.
func hasAction[T hold.Action](a *agent) bool {
	return slices.ContainsFunc(a.acts, func(act hold.Action) bool { _, ok := act.(T); return ok })
}

// firstAction returns the first action of a type in the last step.
func firstAction[T hold.Action](a *agent) (found T) {
	for _, act := range a.acts {
		if act, ok := act.(T); ok {
			return act
		}
	}
	return found
}

// partnerRequests delivers a request from the partner and returns the reply.
func (a *agent) partnerRequests(changes ...func(*hold.PartnerMessage)) hold.PartnerMessage {
	a.t.Helper()
	msg := hold.PartnerMessage{Pair: "p1", Epoch: a.disk.Epoch, Primary: a.disk.Primary, Revision: a.disk.Revision, Longest: lease,
		AskLease: true}
	for _, change := range changes {
		change(&msg)
	}
	a.step(hold.PartnerRequest{Host: partnerOf(a.s.Self), Says: msg})
	reply := firstAction[hold.ReplyPartner](a)
	if reply.Says.Pair == "" {
		a.t.Fatalf("no reply: %v", a.acts)
	}
	return reply.Says
}

// partnerGrants delivers the partner's lease for a request that was sent at the given instant.
func (a *agent) partnerGrants(sent hold.Instant, changes ...func(*hold.PartnerResponse)) {
	a.t.Helper()
	e := hold.PartnerResponse{Sent: sent, Host: partnerOf(a.s.Self), Says: hold.PartnerMessage{
		Pair: "p1", Epoch: a.disk.Epoch, Primary: a.disk.Primary, Revision: a.disk.Revision, Longest: lease, Lease: lease,
	}}
	for _, change := range changes {
		change(&e)
	}
	a.step(e)
}
