package pair_test

import (
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/pair"
)

const ms = time.Millisecond

// leader is the leader of one pair in virtual time. It holds the record and the watch, and by default applies
// Step's proposals immediately.
type leader struct {
	t    *testing.T
	r    pair.Record
	w    pair.Watch
	term pair.Term
	base pair.Instant
	now  pair.Instant
	seq  uint64
	due  pair.Instant // before that a tick decides nothing

	wait     bool // proposals stay pending
	pending  *pair.Propose
	proposed []pair.Body
	replies  map[uint64]*pair.Refusal
	fencing  int
	facts    []pair.Fact
}

func testMembers() [2]pair.Member {
	return [2]pair.Member{{Host: "a", Instance: "db"}, {Host: "b", Instance: "db"}}
}

func createCommand() pair.Create {
	return pair.Create{Name: "sales", Members: testMembers(), Primary: "a", Mode: pair.ModeAutomatic,
		Policy: pair.DefaultPolicy(), By: "test"}
}

// newLeader leads a pair that was just created.
func newLeader(t *testing.T) *leader {
	t.Helper()
	l := &leader{t: t, term: 1, base: pair.Instant(time.Hour), now: pair.Instant(time.Hour),
		replies: map[uint64]*pair.Refusal{}}
	var err error
	l.r, _, err = pair.Record{}.Apply(pair.Command{Pair: "p1-long-id", Term: 1, Body: createCommand()}, 1)
	if err != nil {
		t.Fatal(err)
	}
	l.w = pair.NewWatch(l.r, l.term, l.now)
	return l
}

// formedLeader returns the leader of a formed pair. Its initial wait is over, and both hosts have reported at
// instant 0.
func formedLeader(t *testing.T) *leader {
	t.Helper()
	l := newLeader(t)
	l.sendReports("a", "b")
	l.sendReports("a", "b") // announced; now it begins
	if l.r.Stage != pair.StageReady {
		t.Fatalf("pair is %v", l.r.Stage)
	}
	l.at(4 * time.Second)
	l.sendReports("a", "b")
	l.base = l.now
	l.proposed = nil
	return l
}

// armedLeader leads a formed pair with the right leased.
func armedLeader(t *testing.T) *leader {
	t.Helper()
	l := formedLeader(t)
	l.sendReport("a", func(r *pair.Report) { r.Request, r.RequestRevision = protocol.RequestArm, l.r.Revision })
	if !l.r.Armed() {
		t.Fatalf("right is %v", l.r.Right)
	}
	l.sendReports("a", "b")
	l.proposed = nil
	return l
}

// at sets the clock, relative to the start of the scenario.
func (l *leader) at(d time.Duration) { l.now = l.base.Add(d) }

func (l *leader) after(d time.Duration) { l.now = l.now.Add(d) }

// buildReport returns a healthy agent's current report.
func (l *leader) buildReport(h pair.HostID) pair.Report {
	l.seq++
	primary := h == l.r.Primary && l.r.Epoch > 0
	promise := 2 * time.Second // a healthy mirror has promised a moment ago
	if primary || l.r.Epoch == 0 {
		promise = 0
	}
	r := pair.Report{
		Host: h, Start: "1", Sequence: l.seq, TermHeard: l.term,
		FileKnown: true, Epoch: l.r.Epoch, EpochPrimary: string(l.r.Primary), Revision: l.r.Revision,
		LongestLease: l.r.LongestLease, AskLease: primary, HearsPartner: true, Serving: primary, Promise: promise,
		Member: pair.Member{Host: h, Instance: "db", LinkAddress: string(h) + ":1", ServiceAddress: string(h) + ":2",
			Engine: "demo", SystemID: "7"},
		Engine: pair.Engine{SystemID: "7", Promotable: true, Following: true},
	}
	if primary {
		r.Engine.Following = false
	}
	return r
}

// sendReport delivers a healthy report with the given changes.
func (l *leader) sendReport(h pair.HostID, changes ...func(*pair.Report)) {
	r := l.buildReport(h)
	for _, change := range changes {
		change(&r)
	}
	l.step(&pair.ReportReceived{Report: r, Receipt: l.now})
}

func (l *leader) sendReports(hosts ...pair.HostID) {
	for _, h := range hosts {
		l.sendReport(h)
	}
}

// reportNoPromise delivers the report of a mirror whose promise has expired.
func (l *leader) reportNoPromise(h pair.HostID) {
	l.sendReport(h, func(r *pair.Report) { r.Promise, r.HearsPartner = 0, false })
}

// tick delivers a Tick.
func (l *leader) tick() { l.step(pair.Tick{}) }

// confirmHeartbeat confirms a lease request that was received at the given time.
func (l *leader) confirmHeartbeat(h pair.HostID, receipt pair.Instant) pair.Answer {
	l.t.Helper()
	acts := l.step(pair.Confirmed{Host: h, Receipt: receipt, AskLease: true})
	if len(acts) != 1 {
		l.t.Fatalf("a confirmation led to %v", acts)
	}
	return acts[0].(pair.Answer)
}

// requestLease asks for a lease now and reports whether it was granted.
func (l *leader) requestLease(h pair.HostID) bool { return l.confirmHeartbeat(h, l.now).Lease > 0 }

// submitRequest sends an operator's request and returns the refusal, if any.
func (l *leader) submitRequest(w pair.AdminRequest) *pair.Refusal {
	l.seq++
	l.step(pair.AdminCall{Token: l.seq, Request: w})
	return l.replies[l.seq]
}

func (l *leader) mustSubmit(w pair.AdminRequest) {
	l.t.Helper()
	if bad := l.submitRequest(w); bad != nil {
		l.t.Fatalf("%T refused: %v", w, bad)
	}
}

func (l *leader) step(ev pair.Event) []pair.Action {
	l.t.Helper()
	var acts []pair.Action
	l.w, acts = pair.Step(l.r, l.w, ev, l.now)
	switch ev.(type) {
	case pair.Tick:
		if len(acts) > 0 && l.now < l.due {
			l.t.Errorf("%v before anything is due a tick led to %+v", l.due.Sub(l.now), acts)
		}
		l.due = pair.Due(l.r, l.w, l.now)
	case pair.Confirmed, pair.AdminCall: // these evaluate only the request
	default:
		l.due = pair.Due(l.r, l.w, l.now)
	}
	proposals := 0
	for _, act := range acts {
		switch a := act.(type) {
		case pair.Propose:
			proposals++
			l.proposed = append(l.proposed, a.Command.Body)
			l.pending = &a
		case pair.Reply:
			l.replies[a.Token] = a.Refusal
		case pair.RunFence:
			l.fencing++
		case pair.Answer, pair.Nudge:
		}
	}
	if proposals > 1 {
		l.t.Fatalf("%T led to %d proposals", ev, proposals)
	}
	if !l.wait {
		l.resolvePending()
	}
	return acts
}

// resolvePending applies what is pending.
func (l *leader) resolvePending() {
	l.t.Helper()
	p := l.pending
	l.pending = nil
	if p == nil {
		return
	}
	before := l.r
	p.Command.At = time.Duration(l.now).Milliseconds()
	after, facts, err := l.r.Apply(p.Command, l.term)
	if err != nil {
		l.t.Logf("refused: %v", err)
		l.replies[p.Token] = err.(*pair.Refusal)
		l.step(pair.Dropped{})
		return
	}
	l.r = after
	l.facts = append(l.facts, facts...)
	l.step(pair.Applied{Before: before, Body: p.Command.Body})
}

// startTerm starts a new term, which loses pending proposals and reports.
func (l *leader) startTerm() {
	l.term++
	l.pending, l.due = nil, 0
	l.w = pair.NewWatch(l.r, l.term, l.now)
}

// applyCommand applies a command that Step did not propose.
func (l *leader) applyCommand(b pair.Body) *pair.Refusal {
	before := l.r
	after, _, err := l.r.Apply(pair.Command{Pair: l.r.ID, Revision: l.r.Revision, Term: l.term, Body: b}, l.term)
	if err != nil {
		return err.(*pair.Refusal)
	}
	l.r = after
	l.step(pair.Applied{Before: before, Body: b})
	return nil
}

// lastProposal returns the type of the last proposal's body.
func (l *leader) lastProposal() pair.Body {
	if len(l.proposed) == 0 {
		return nil
	}
	return l.proposed[len(l.proposed)-1]
}

// proposedAny reports whether a body of T's type was proposed.
func proposedAny[T pair.Body](l *leader) bool {
	return slices.ContainsFunc(l.proposed, func(b pair.Body) bool { _, ok := b.(T); return ok })
}

func (l *leader) wantEpoch(primary pair.HostID, epoch protocol.Epoch) {
	l.t.Helper()
	if l.r.Primary != primary || l.r.Epoch != epoch {
		l.t.Errorf("got epoch %d of %s, want epoch %d of %s", l.r.Epoch, l.r.Primary, epoch, primary)
	}
}

func wantRefusal(t *testing.T, got *pair.Refusal, want pair.Reason) {
	t.Helper()
	switch {
	case got == nil && want != pair.ReasonNone:
		t.Errorf("accepted, want %s", want)
	case got != nil && got.Reason != want:
		t.Errorf("refused for %s (%v), want %q", got.Reason, got, want)
	}
}
