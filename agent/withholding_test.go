package agent

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/lease"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/need"
)

func (k *fakeKernel) SetAnswers(_ string, answers lease.Answers) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.answers = slices.Compact(append(k.answers, answers))
}

func (k *fakeKernel) SetSessions(_ string, d lease.SessionDecision) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.sessions = d
}

func (k *fakeKernel) Withholds(string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.answers) > 0 && k.answers[len(k.answers)-1] == lease.AnswersWithheld
}

// withholdingPair is an armed pair whose primary has a kernel fence.
type withholdingPair struct {
	*world
	primary, mirror *testHost
}

// forEachHeartbeat runs a test with the heartbeats of the profiles, at several offsets from them.
func forEachHeartbeat(t *testing.T, test func(p withholdingPair)) {
	const ms = time.Millisecond
	for name, c := range map[string]struct{ heartbeat, reportInterval, offset time.Duration }{
		"lan":            {100 * ms, 0, 20 * ms},
		"default, early": {500 * ms, 0, 20 * ms},
		"default, late":  {500 * ms, 0, 490 * ms},
		"patient":        {2000 * ms, 0, 1020 * ms},
		"large fleet":    {500 * ms, 15000 * ms, 20 * ms},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "default, late" {
				need.Time(t)
			}
			inBubble(t, 1, func(_ *testing.T, w *world) {
				w.set(func() {
					w.pairs, w.policy.Heartbeat = []*witnessv1.PairAnswer{leasedAnswer()}, durationpb.New(c.heartbeat)
					w.policy.Lease = durationpb.New(max(3*time.Second, 6*c.heartbeat))
					w.reportInterval = durationpb.New(c.reportInterval)
				})
				p := withholdingPair{w, w.newFencedHost("db1"), w.newHost("db2")}
				for _, h := range []*testHost{p.primary, p.mirror} {
					h.start()
					defer h.stop()
				}
				time.Sleep(10*time.Second + c.offset)
				test(p)
			})
		})
	}
}

// isolate cuts the primary off, with a commit that the mirror lacks.
func (p withholdingPair) isolate() {
	p.setSilent(true)
	p.cut("db2:7412")
	p.changeDatabase(func(d *fakeDB) { d.st.Position.Offset += 100 })
}

func (p withholdingPair) changeDatabase(change func(*fakeDB)) {
	p.primary.db.mu.Lock()
	defer p.primary.db.mu.Unlock()
	change(p.primary.db)
}

// wantAfter checks all changes of the treatment of answers so far.
func (p withholdingPair) wantAfter(delay time.Duration, want ...lease.Answers) {
	p.t.Helper()
	time.Sleep(delay)
	k := p.primary.kernel
	k.mu.Lock()
	defer k.mu.Unlock()
	if !slices.Equal(k.answers, want) {
		p.t.Errorf("answers were %v, want %v", k.answers, want)
	}
}

// restoreWitness lets the witness answer again, starting now.
func (p withholdingPair) restoreWitness() {
	p.setSilent(false)
	p.primary.agent.post(nudge{})
}

const withholdLimit = 751 * time.Millisecond

func TestWithholdsWhenIsolated(t *testing.T) {
	forEachHeartbeat(t, func(p withholdingPair) {
		p.isolate()
		p.wantAfter(withholdLimit, lease.AnswersWithheld)
		p.wantAfter(12*time.Second, lease.AnswersWithheld, lease.AnswersDiscarded)
	})
}

func TestWithholdsUntilSafe(t *testing.T) {
	for name, c := range map[string]struct {
		change func(p withholdingPair)
		delay  time.Duration
		want   lease.Answers
	}{
		"the mirror confirms": {func(p withholdingPair) {
			p.changeDatabase(func(d *fakeDB) { d.st.Mirror.Flushed = d.st.Position })
		}, 250 * time.Millisecond, lease.AnswersDelivered},
		"the pair is exposed": {func(p withholdingPair) {
			p.changeDatabase(func(d *fakeDB) { d.onObserve = func() { d.st.Mirror.Attached = false } })
			time.Sleep(250 * time.Millisecond)
			p.set(func() { p.pairs[0].Right = witnessv1.Right_RIGHT_SOLE; p.pairs[0].Revision++ })
		}, time.Second, lease.AnswersDelivered},
		"the database restarts": {func(p withholdingPair) {
			p.changeDatabase(func(d *fakeDB) { d.st.Run, d.st.Mirror.Flushed = "another", d.st.Position })
		}, 250 * time.Millisecond, lease.AnswersDiscarded},
		"the link fails again": {withholdingPair.isolate, 12 * time.Second, lease.AnswersDiscarded},
		"no proof comes":       {func(withholdingPair) {}, 15 * time.Second, lease.AnswersDiscarded},
	} {
		t.Run(name, func(t *testing.T) {
			forEachHeartbeat(t, func(p withholdingPair) {
				p.isolate()
				time.Sleep(1200 * time.Millisecond)
				p.restoreWitness()
				p.wantAfter(time.Second, lease.AnswersWithheld)
				c.change(p)
				p.wantAfter(c.delay, lease.AnswersWithheld, c.want)
			})
		})
	}
}

func TestWithholdsAcrossRestart(t *testing.T) {
	forEachHeartbeat(t, func(p withholdingPair) {
		p.isolate()
		time.Sleep(time.Second)
		p.primary.stop()
		p.setSilent(false)
		p.changeDatabase(func(d *fakeDB) { d.onObserve = func() { d.st.Mirror.Flushed.Offset = 10 } })
		p.primary.start()
		p.wantAfter(time.Second, lease.AnswersWithheld)
		p.changeDatabase(func(d *fakeDB) { d.onObserve, d.st.Mirror.Flushed = nil, d.st.Position })
		p.wantAfter(time.Second, lease.AnswersWithheld, lease.AnswersDelivered)
	})
}

func TestWithholdsNothing(t *testing.T) {
	for name, fault := range map[string]func(p withholdingPair){
		"mirror lost":          func(p withholdingPair) { p.isolate(); p.setSilent(false) },
		"witness lost":         func(p withholdingPair) { p.setSilent(true) },
		"agent restarts":       func(p withholdingPair) { p.primary.stop(); time.Sleep(time.Second); p.primary.start() },
		"mirror's disk pauses": func(p withholdingPair) { p.changeDatabase(func(d *fakeDB) { d.st.Position.Offset += 100 }) },
		"only replication works": func(p withholdingPair) {
			p.changeDatabase(func(d *fakeDB) {
				d.onObserve = func() { d.st.Mirror.Flushed = d.st.Position; d.st.Position.Offset += 1 << 20 }
			})
			time.Sleep(time.Second)
			p.isolate()
		},
		"agent stalls": func(p withholdingPair) {
			reply := make(chan []lease.PartnerMessage)
			p.primary.agent.post(partnerRequest{reply: reply}) // blocks the loop
			time.Sleep(1500 * time.Millisecond)
			<-reply
		},
		"exposed": func(p withholdingPair) {
			p.changeDatabase(func(d *fakeDB) { d.onObserve = func() { d.st.Mirror.Attached = false } })
			time.Sleep(time.Second)
			p.set(func() { p.pairs[0].Right = witnessv1.Right_RIGHT_SOLE; p.pairs[0].Revision++ })
			time.Sleep(3 * time.Second)
			p.isolate()
		},
	} {
		t.Run(name, func(t *testing.T) {
			forEachHeartbeat(t, func(p withholdingPair) {
				fault(p)
				p.wantAfter(5 * time.Second)
			})
		})
	}
}

func TestWithholdingAddsNoIdleReports(t *testing.T) {
	forEachHeartbeat(t, func(p withholdingPair) {
		countReports := func() (n int) {
			time.Sleep(5 * time.Second)
			p.set(func() { p.nodes[0].heartbeats = nil })
			time.Sleep(15 * time.Second)
			p.set(func() { n = len(p.nodes[0].heartbeats) })
			return n
		}
		with := countReports()
		p.primary.stop()
		p.primary.customize = func(c *config.Config, _ *Options) { c.Fence.Level = config.FenceGate } // without a gate
		p.primary.start()
		const jitter = 2 // one report of each host
		if without := countReports(); with > without+jitter {
			p.t.Errorf("%d reports with withholding, %d without", with, without)
		}
	})
}

// TestWithholdsWaitingSession stalls only replication, on an idle primary whose health checks are slow.
func TestWithholdsWaitingSession(t *testing.T) {
	const limit = 701 * time.Millisecond // as in docs/reference/fencing.md
	forEachHeartbeat(t, func(p withholdingPair) {
		wantAfter := func(delay time.Duration, want int) {
			time.Sleep(delay)
			k := p.primary.kernel
			k.mu.Lock()
			defer k.mu.Unlock()
			if len(k.sessions.Withheld) != want || k.sessions.Discard {
				p.t.Errorf("the decision is %+v, want %d withheld sessions", k.sessions, want)
			}
		}
		p.changeDatabase(func(d *fakeDB) {
			d.st.Position.Offset += 100
			d.st.Mirror.Waiting = []lease.Waiter{{Port: 40000, Logged: true}}
		})
		wantAfter(limit, 1)
		p.changeDatabase(func(d *fakeDB) { d.st.Mirror.Waiting = nil }) // canceled
		wantAfter(500*time.Millisecond, 1)
		p.changeDatabase(func(d *fakeDB) { d.st.Mirror.Flushed = d.st.Position })
		wantAfter(201*time.Millisecond, 0)
		p.wantAfter(0) // Other sessions were never affected.
	})
}
