package leader_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestFullQueueDropsHeartbeats: more sessions than the queue holds send while the term is blocked.
func TestFullQueueDropsHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, a, _ := newArmedPair(t)
		var manySessions []leader.Session
		out := counter{new(atomic.Int64), new(atomic.Int64)}
		for i := range 100_100 {
			who := leader.Agent{Host: hostName(i/16, 0), ID: "x", Start: "1"}
			manySessions = append(manySessions, o.Join(who, out))
		}
		stuck := blockTerm(o, a)
		taken := 0
		for _, s := range manySessions {
			if s.Heartbeat(leader.Heartbeat{Sequence: 1}) {
				taken++
			}
		}
		if dropped := int(c.dropped.Load()); taken == 0 || dropped == 0 || taken+dropped != len(manySessions) {
			t.Errorf("%d taken, %d dropped of %d; want both", taken, dropped, len(manySessions))
		}
		close(stuck)
		runAndSettle(func() {})
		runAndSettle(func() { a.sendHeartbeat(nil) })
		if lease, why := a.lastLease(); lease == 0 {
			t.Errorf("no lease after the queue has drained: %s", why)
		}
		if got := int(out.answers.Load()); got != taken {
			t.Errorf("%d of %d were answered", got, taken)
		}
	})
}

// blockTerm blocks the term in a sender until the channel is closed.
func blockTerm(o *leader.Term, like leader.Sender) chan<- struct{} {
	stuck := make(chan struct{})
	session := o.Join(leader.Agent{Host: "c", ID: "id-c", Start: "1"}, &blockingSender{like, stuck})
	runAndSettle(func() { session.Heartbeat(leader.Heartbeat{Sequence: 1}) })
	return stuck
}

type blockingSender struct {
	leader.Sender
	until chan struct{}
}

func (b *blockingSender) Answer(leader.Answer) { <-b.until }

// TestChangesKeepUpWithHeartbeats: the term applies all ledger changes while thousands of heartbeats are queued.
func TestChangesKeepUpWithHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, a, _ := newArmedPair(t)
		stuck := blockTerm(o, a)
		const pairs = 500
		c.log.set(func() {
			for i := range pairs {
				c.log.index++
				name := fmt.Sprint("p", i)
				c.ledger.Apply(c.log.index, c.log.term, ledger.EncodeCommand(pair.Command{
					Pair: pair.ID(name), Term: 1, Body: pairSpec(name, pair.HostID(name+"a"), pair.HostID(name+"b")),
				}))
			}
		})
		c.addUnpairedHosts(o, 10_000)
		last := fmt.Sprint("p", pairs-1)
		c.newAgent(o, last+"a", "id", "1").sendHeartbeat(nil)
		runAndSettle(func() { close(stuck) })
		if !c.readPair(o, last).Watch.Seen[0].Heard {
			t.Error("the last heartbeat was handled before its pair was known")
		}
	})
}

// orderRecorder is a sender that records how many answers other sessions got before its own.
type orderRecorder struct {
	counter
	place atomic.Int64
}

func (p *orderRecorder) Answer(leader.Answer) { p.place.Store(p.answers.Load()) }

// TestLeasesComeFirst: a heartbeat that requests a lease is answered before those that do not.
func TestLeasesComeFirst(t *testing.T) {
	const others = 5000
	for _, othersAsk := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			_, o, a, _ := newArmedPair(t)
			stuck := blockTerm(o, a)
			say := func(host pair.HostID, asks bool, out leader.Sender) {
				o.Join(leader.Agent{Host: host, ID: "x", Start: "1"}, out).Heartbeat(
					leader.Heartbeat{Sequence: 1, NeedsLease: asks})
			}
			last := &orderRecorder{counter: counter{new(atomic.Int64), new(atomic.Int64)}}
			last.place.Store(others + 1)
			for i := range others {
				say(hostName(i, 0), othersAsk, last.counter)
			}
			say("last", !othersAsk, last)
			runAndSettle(func() { close(stuck) })
			if got := last.place.Load(); !othersAsk && got > 0 || got > others {
				t.Errorf("the others ask for leases: %t; it was answered after %d of them", othersAsk, got)
			}
		})
	}
}

// TestFloodCostsItsSender: a flooding host gets occasional answers and causes bounded work. Another host loses no
// answer.
func TestFloodCostsItsSender(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, a, _ := newArmedPair(t)
		var bad []*agent
		for range 4 {
			bad = append(bad, c.newAgent(o, "x", "id-x", "1"))
		}
		start, before := time.Now(), c.taken.Load()
		const beats = 10
		for n := range beats {
			answers := len(a.answers)
			runAndSettle(func() {
				a.sendHeartbeat(nil)
				for i := range 24_000 {
					bad[i%len(bad)].sendHeartbeat(nil)
					if i%1000 == 0 {
						synctest.Wait() // let the term finish its work for this instant
					}
				}
			})
			if lease, why := a.lastLease(); len(a.answers) != answers+1 || lease == 0 {
				t.Errorf("heartbeat %d beside a flood: %d answers, lease refused %q", n, len(a.answers)-answers, why)
			}
		}
		if _, answered := bad[0].lastAnswer(); !answered {
			t.Error("the flooding host is not answered at all")
		}
		limit := 250 + int64(time.Since(start)/(5*time.Millisecond)) + beats
		if handled := c.taken.Load() - before; handled > limit {
			t.Errorf("%d heartbeats were handled in %v, want %d at most", handled, time.Since(start), limit)
		}
	})
}

// TestOvertakenRequest checks rule R2 for a heartbeat that replaces a queued one: it gets its own answer, and
// only after a quorum exchange that began after its receipt.
func TestOvertakenRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, a, _ := newArmedPair(t)
		c.log.set(func() { c.log.held = true })
		first := a.sequence + 1
		runAndSettle(func() { a.sendHeartbeat(nil) })
		runAndSettle(func() { a.sendHeartbeat(nil) })
		var begun uint64
		c.log.set(func() { begun = c.log.numbers })
		runAndSettle(func() { a.sendHeartbeat(nil) })
		runAndSettle(func() { c.log.set(func() { c.log.confirmed = begun }) })
		if answer, _ := a.lastAnswer(); answer.Sequence != first {
			t.Errorf("heartbeat %d is answered, want the one that was confirmed, %d", answer.Sequence, first)
		}
		runAndSettle(func() { c.log.set(func() { c.log.held = false }) })
		if answer, _ := a.lastAnswer(); answer.Sequence != first+2 {
			t.Errorf("heartbeat %d is answered, want the newest, %d", answer.Sequence, first+2)
		}
	})
}

// TestSlowConfirmations: heartbeats are answered even if they arrive faster than a quorum confirms them.
func TestSlowConfirmations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, a, _ := newArmedPair(t)
		c.log.set(func() { c.log.lag = 600 * time.Millisecond })
		answers := len(a.answers)
		for range 50 {
			a.sendHeartbeat(nil)
			time.Sleep(200 * time.Millisecond)
		}
		synctest.Wait()
		if got := len(a.answers) - answers; got < 10 {
			t.Errorf("%d answers in 10 s, want one in each second at least", got)
		}
		if lease, why := a.lastLease(); lease == 0 {
			t.Errorf("no lease: %s", why)
		}
		time.Sleep(time.Second) // what is in flight
	})
}

// TestReadsShareSnapshot: concurrent reads of all pairs share one snapshot.
func TestReadsShareSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, _, _ := newArmedPair(t)
		c.log.set(func() { c.log.held = true })
		answers := make(chan []leader.PairSnapshot, 3)
		readAll := func() {
			all, err := o.ReadPairs(t.Context(), "")
			if err != nil {
				t.Error(err)
			}
			answers <- all
		}
		go readAll()
		go readAll()
		runAndSettle(func() {})
		runAndSettle(func() { c.log.set(func() { c.log.held = false }) })
		first, second := <-answers, <-answers
		if len(first) != 1 || len(second) != 1 || &first[0] != &second[0] {
			t.Errorf("gathered twice: %d and %d pairs", len(first), len(second))
		}
		if _, err := o.Create(t.Context(), pairSpec("crm", "c", "d")); err != nil {
			t.Fatal(err)
		}
		if readAll(); len(<-answers) != 2 {
			t.Error("a later read misses an earlier change")
		}
	})
}

// TestChangeQuota: an agent that constantly requests changes fills neither the log nor the history, and its
// last request is eventually applied.
func TestChangeQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, a, _ := newArmedPair(t)
		announced := func() (n int) {
			for _, f := range c.eventKinds() {
				if f == pair.FactAnnounced {
					n++
				}
			}
			return n
		}
		before, address := announced(), ""
		say := func() {
			runAndSettle(func() { a.sendHeartbeat(func(r *pair.Report) { r.Member.LinkAddress = address }) })
		}
		for i := range 1200 { // two minutes
			address = fmt.Sprintf("a:%d", i+1)
			say()
		}
		if n := announced() - before; n < 120 || n > 190 {
			t.Errorf("%d changes in two minutes, want 60 and one a second", n)
		}
		for range 10 {
			time.Sleep(time.Second)
			say()
		}
		if m, _ := c.readPair(o, "sales").Record.Member("a"); m.LinkAddress != address {
			t.Errorf("the record has %s, and the agent is at %s", m.LinkAddress, address)
		}
	})
}

// TestChangeQuotaAllowsExposure: a mirror whose address keeps changing does not delay the primary's exposure
// (rule R8), which commits are waiting for.
func TestChangeQuotaAllowsExposure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, a, b := newArmedPair(t)
		for i := range 1200 {
			runAndSettle(func() {
				a.sendHeartbeat(nil)
				b.sendHeartbeat(func(r *pair.Report) { r.Member.LinkAddress = fmt.Sprintf("b:%d", i+1) })
			})
		}
		for range 5 { // arms are left, as they are the primary's own
			runAndSettle(func() {
				a.sendHeartbeat(func(r *pair.Report) { r.Request, r.RequestRevision = protocol.RequestExpose, r.Revision })
			})
			runAndSettle(func() { a.sendHeartbeat(func(r *pair.Report) { r.RequestRevision = r.Revision }) })
			if r := c.readPair(o, "sales").Record; r.Right != pair.RightSole {
				t.Fatalf("the record has %v after 200 ms", r.Right)
			}
			for range 3 {
				runAndSettle(func() {
					a.sendHeartbeat(func(r *pair.Report) { r.Request, r.RequestRevision = protocol.RequestArm, r.Revision })
				})
			}
			if r := c.readPair(o, "sales").Record; r.Right != pair.RightLeased {
				t.Fatalf("the record has %v", r.Right)
			}
		}
	})
}

func TestPlaceIsRecorded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, a, _ := newArmedPair(t)
		a.pairReport.Member.Place = "rack=4,site=north"
		runAndSettle(func() { a.sendHeartbeat(nil) })
		if r, _ := c.ledger.PairByName("sales"); r.Members[0].Place != "rack=4,site=north" {
			t.Errorf("place %q", r.Members[0].Place)
		}
	})
}

// TestOnlyUrgentReportsHurry: they share one extra exchange with the quorum, and routine reports cause none.
func TestOnlyUrgentReportsHurry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, a, b := newArmedPair(t)
		c.log.set(func() { c.log.held = true })
		c.log.hurries.Store(0)
		for want, urgent := range []bool{false, true} {
			for _, host := range []*agent{a, b} {
				runAndSettle(func() { host.sendHeartbeat(func(r *pair.Report) { r.Urgent = urgent }) })
			}
			if got := c.log.hurries.Load(); got != int64(want) {
				t.Errorf("urgent: %t; %d extra exchanges, want %d", urgent, got, want)
			}
		}
	})
}

func TestNoNudgeWhileAnAnswerIsPending(t *testing.T) {
	for _, pending := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c, _, a, b := newArmedPair(t)
			c.log.set(func() { c.log.held = pending })
			runAndSettle(func() { b.sendHeartbeat(nil) })
			b.nudges.Store(0)
			runAndSettle(func() { a.sendHeartbeat(func(r *pair.Report) { r.Member.ServiceAddress = "a:1" }) })
			if nudged := b.nudges.Load() > 0; nudged == pending {
				t.Errorf("an answer is pending: %t; nudged: %t", pending, nudged)
			}
		})
	}
}

// TestRepeatedReports: unchanged heartbeats keep a pair stable, and their absence is detected in time.
func TestRepeatedReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, a, b := newArmedPair(t)
		repeat := func(host *agent, promise time.Duration) {
			host.sendHeartbeat(func(r *pair.Report) {
				r.Promise = promise
				r.Engine.Position++
				host.pairReport.Engine.Position = r.Engine.Position
			})
		}
		for range 100 {
			runAndSettle(func() { repeat(a, 0); repeat(b, time.Second) })
			live := c.readPair(o, "sales")
			pairReport, ago, _ := live.Watch.SeenOf(live.Record, "a", live.Now)
			if lease, why := a.lastLease(); lease != 3*time.Second || ago > 200*time.Millisecond || pairReport.Engine.Position != a.pairReport.Engine.Position {
				t.Fatalf("lease %v %s, reported %v ago at position %d", lease, why, ago, pairReport.Engine.Position)
			}
		}
		live := c.readPair(o, "sales")
		ends := time.Now().Add(live.Watch.LeaseUntil.Sub(live.Now))
		for time.Until(ends) > 200*time.Millisecond {
			runAndSettle(func() { repeat(b, time.Second) })
		}
		repeat(b, 0)
		time.Sleep(time.Until(ends) - time.Millisecond)
		if c.hasEvent(pair.FactPromoted) {
			t.Fatal("promoted before the lease's end")
		}
		if runAndSettle(func() {}); !c.hasEvent(pair.FactPromoted) {
			t.Error("not promoted")
		}
	})
}
