package leader_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// testLeader is a leader with a fake log, in the virtual time of a synctest bubble.
type testLeader struct {
	*leader.Runner
	t      *testing.T
	log    *fakeLog
	ledger *ledger.Ledger
	cancel context.CancelFunc
	ended  chan error
	fence  func(context.Context, pair.HostID, pair.Procedure) error
	ids    int
	tally
}

// tally is an Observer that counts.
type tally struct{ taken, dropped, proposed, exposuresPutOff, failoversPutOff atomic.Int64 }

func (c *tally) HeartbeatTaken()      { c.taken.Add(1) }
func (c *tally) HeartbeatDropped()    { c.dropped.Add(1) }
func (*tally) Answered(time.Duration) {}
func (c *tally) Proposed(string)      { c.proposed.Add(1) }

func (c *tally) PutOff(kind string) {
	map[string]*atomic.Int64{"exposure": &c.exposuresPutOff, "failover": &c.failoversPutOff}[kind].Add(1)
}

func newLeader(t *testing.T) *testLeader { return newLeaderWith(t, 0) }

func newLeaderWith(t *testing.T, changesAtOnce int) *testLeader {
	l := ledger.New()
	c := &testLeader{t: t, ledger: l, log: newFakeLog(l)}
	start := time.Now()
	options := leader.Options{
		Log: c.log, Ledger: l, ChangesAtOnce: changesAtOnce,
		Clock:    func() pair.Instant { return pair.Instant(time.Since(start)) + pair.Instant(time.Hour) },
		Wall:     func() int64 { return time.Now().UnixMilli() },
		NewID:    func() pair.ID { c.ids++; return pair.ID(fmt.Sprintf("id-%04d-0000", c.ids)) },
		Fence:    func(ctx context.Context, h pair.HostID, p pair.Procedure) error { return c.fence(ctx, h, p) },
		Observer: &c.tally,
	}
	c.Runner = leader.New(options)
	t.Cleanup(func() { c.endTerm(); c.log.stop() })
	return c
}

// startTerm begins the next term.
func (c *testLeader) startTerm() *leader.Term {
	term := c.log.elect()
	ctx, cancel := context.WithCancel(c.t.Context())
	c.cancel, c.ended = cancel, make(chan error, 1)
	go func() { c.ended <- c.Serve(ctx, pair.Term(term)) }()
	synctest.Wait()
	o, _ := c.Term()
	return o
}

// endTerm ends the present term and waits for its end.
func (c *testLeader) endTerm() {
	if c.cancel == nil {
		return
	}
	c.log.depose()
	c.cancel()
	if err := <-c.ended; err != nil {
		c.t.Errorf("the term ended with %v", err)
	}
	c.cancel = nil
}

// createPair makes the pair "sales" of hosts a and b, and forms it with their first heartbeats.
func (c *testLeader) createPair(o *leader.Term) pair.Record {
	c.t.Helper()
	r, err := o.Create(c.t.Context(), pairSpec("sales", "a", "b"))
	if err != nil {
		c.t.Fatalf("create: %v", err)
	}
	return r.Live.Record
}

// raiseFormatLevel records that every node supports this release's log format.
func (c *testLeader) raiseFormatLevel() {
	c.log.set(func() {
		c.log.index++
		c.ledger.Apply(c.log.index, c.log.term, ledger.EncodeRaise(ledger.Level))
	})
}

func pairSpec(name string, a, b pair.HostID) pair.Create {
	return pair.Create{
		Name: name, Members: [2]pair.Member{{Host: a, Instance: "db"}, {Host: b, Instance: "db"}},
		Primary: a, Mode: pair.ModeAutomatic, Policy: pair.DefaultPolicy(), By: "test",
	}
}

func (c *testLeader) readPair(o *leader.Term, name string) leader.PairSnapshot {
	c.t.Helper()
	all, err := o.ReadPairs(c.t.Context(), name)
	if err != nil || len(all) != 1 {
		c.t.Fatalf("read %s: %d pairs, %v", name, len(all), err)
	}
	return all[0]
}

// fakeLog applies proposals to a ledger after a short delay, and confirms marks every 30 ms.
type fakeLog struct {
	ledger  *ledger.Ledger
	hurries atomic.Int64

	mu        sync.Mutex
	term      uint64
	index     uint64
	leading   bool
	numbers   uint64
	confirmed uint64
	held      bool          // nothing is confirmed
	lag       time.Duration // of a confirmation
	fail      error         // Propose returns it at once
	delay     time.Duration // of applying an entry
	unseen    bool          // the term misses the changes that are applied
	changed   chan struct{}
	stopped   chan struct{}
}

func newFakeLog(l *ledger.Ledger) *fakeLog {
	f := &fakeLog{ledger: l, delay: time.Millisecond, changed: make(chan struct{}), stopped: make(chan struct{})}
	go f.runConfirmations()
	return f
}

func (f *fakeLog) stop() { close(f.stopped) }

func (f *fakeLog) runConfirmations() {
	ticker := time.NewTicker(30 * time.Millisecond)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			f.confirmRound()
		case <-f.stopped:
			return
		}
	}
}

func (f *fakeLog) confirmRound() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.numbers++
	if f.lag > 0 {
		begun := f.numbers
		time.AfterFunc(f.lag, func() { f.set(func() { f.confirmed = max(f.confirmed, begun) }) })
		return
	}
	if !f.held {
		f.confirmed = f.numbers
		f.notifyChanged()
	}
}

func (f *fakeLog) notifyChanged() {
	close(f.changed)
	f.changed = make(chan struct{})
}

func (f *fakeLog) elect() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.term++
	f.leading, f.confirmed = true, 0
	return f.term
}

func (f *fakeLog) depose() { f.set(func() { f.leading = false }) }

func (f *fakeLog) set(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
	f.notifyChanged()
}

func (f *fakeLog) Mark() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.numbers++
	return f.numbers
}

func (f *fakeLog) Confirmed(term uint64) (uint64, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.leading || term != f.term {
		return 0, false
	}
	return f.confirmed, true
}

func (f *fakeLog) Hurry() { f.hurries.Add(1) }

func (f *fakeLog) ConfirmChanged() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.changed
}

var errLost = errors.New("leadership lost while committing")

func (f *fakeLog) Propose(ctx context.Context, entry []byte) (any, error) {
	f.mu.Lock()
	term, fail, delay := f.term, f.fail, f.delay
	f.mu.Unlock()
	if fail != nil {
		return nil, fail
	}
	select {
	case <-time.After(delay):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.index++
	if !f.unseen {
		return f.ledger.Apply(f.index, term, entry).(ledger.Result), nil
	}
	beside := ledger.New()
	err := copyLedger(f.ledger, beside)
	result := beside.Apply(f.index, term, entry).(ledger.Result)
	return result, errors.Join(err, copyLedger(beside, f.ledger))
}

// eventKinds returns the kinds of all events so far.
func (c *testLeader) eventKinds() []pair.FactKind {
	var kinds []pair.FactKind
	for _, e := range c.ledger.Events(ledger.EventFilter{}) {
		kinds = append(kinds, e.Fact.Kind)
	}
	return kinds
}

func (c *testLeader) hasEvent(kind pair.FactKind) bool { return slices.Contains(c.eventKinds(), kind) }

// agent is a host's agent, as far as the witness sees it.
type agent struct {
	t       *testing.T
	session leader.Session
	who     leader.Agent

	mu         sync.Mutex
	answers    []leader.Answer
	nudges     atomic.Int64
	ended      *pair.Refusal
	sequence   uint64
	term       pair.Term
	pairReport pair.Report
	interval   time.Duration // that it announces
	program    campaign.Program
	id         pair.ID
}

func (c *testLeader) newAgent(o *leader.Term, host, id, start string) *agent {
	c.t.Helper()
	a := &agent{t: c.t, who: leader.Agent{Host: pair.HostID(host), ID: id, Start: start}}
	a.pairReport = pair.Report{
		FileKnown: true,
		Member:    pair.Member{Host: pair.HostID(host), Instance: "db", LinkAddress: host + ":7420", Engine: "demo"},
		Engine:    pair.Engine{SystemID: "7", Promotable: true, Following: true},
	}
	a.join(o)
	return a
}

// addUnpairedHosts sends heartbeats from additional hosts that are in no pair.
func (c *testLeader) addUnpairedHosts(o *leader.Term, hosts int) {
	for i := range hosts {
		c.newAgent(o, string(hostName(i, 0)), "x", "1").sendHeartbeat(nil)
	}
}

func (a *agent) join(o *leader.Term) {
	a.session = o.Join(a.who, a)
}

func (a *agent) Answer(answer leader.Answer) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.answers = append(a.answers, answer)
	a.term = answer.Term
	for _, p := range answer.Pairs {
		if r := p.Record; !p.Mute && r.Revision >= a.pairReport.Revision {
			a.id, a.pairReport.Revision, a.pairReport.Epoch, a.pairReport.EpochPrimary = r.ID, r.Revision, r.Epoch, string(r.Primary)
		}
	}
}

func (a *agent) Nudge() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.nudges.Add(1)
}

func (a *agent) End(why *pair.Refusal) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.ended = why
}

// sendHeartbeat applies change to the agent's report and sends it.
func (a *agent) sendHeartbeat(change func(*pair.Report)) bool {
	a.mu.Lock()
	if change != nil {
		change(&a.pairReport)
	}
	a.sequence++
	hb := leader.Heartbeat{
		Sequence: a.sequence, TermHeard: a.term, Reports: []leader.Report{{Pair: a.id, State: a.pairReport, Program: a.program}},
		ReportInterval: a.interval,
	}
	a.mu.Unlock()
	return a.session.Heartbeat(hb)
}

func (a *agent) lastAnswer() (leader.Answer, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.answers) == 0 {
		return leader.Answer{}, false
	}
	return a.answers[len(a.answers)-1], true
}

// lastLease returns the lease in the last answer for the only pair.
func (a *agent) lastLease() (time.Duration, pair.Reason) {
	answer, ok := a.lastAnswer()
	if !ok || len(answer.Pairs) != 1 {
		return 0, "NO_ANSWER"
	}
	return answer.Pairs[0].Lease, answer.Pairs[0].Refused
}
