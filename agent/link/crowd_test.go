package link_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/link"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/virtualtime"
)

// newCrowd is a world of 10,000 hosts, of which the agent is one; n2 leads.
func newCrowd(t *testing.T) *world {
	t.Helper()
	w := &world{net: newNetwork(), nodes: map[string]*node{}}
	var endpoints []string
	for _, name := range []string{"n1", "n2", "n3"} {
		n := newNode(w.net, name)
		n.leader, n.slower = "n2", 900
		n.answer = func(h *witnessv1.Heartbeat) *witnessv1.SessionResponse {
			return answering(&witnessv1.Answer{Sequence: h.GetSequence(), Term: 1, Slower: 900, Rest: true})
		}
		w.nodes[name], endpoints = n, append(endpoints, n.address)
	}
	w.agent = newAgent(t, w.net, endpoints...)
	synctest.Wait()
	return w
}

// beats has the agent send heartbeats for a while, and returns the next one's number.
func (w *world) beats(next uint64, while time.Duration) uint64 {
	for ; while > 0; while -= 5 * time.Second {
		w.beat(next, false)
		next++
		time.Sleep(5 * time.Second)
	}
	return next
}

// TestOneOfACrowd has one session at first, and another one when all others have theirs.
func TestOneOfACrowd(t *testing.T) {
	for _, dead := range []string{"", "n1"} {
		virtualtime.Test(t, func(t *testing.T) {
			w := newCrowd(t)
			defer w.close()
			next := w.beats(1, 5*time.Second)
			expect(t, "sessions at first", w.sessions(), 1)
			if dead != "" {
				w.nodes[dead].stop()
			}
			w.beats(next, 30*time.Minute)
			expect(t, "sessions", w.sessions(), 2)
			expect(t, "with the leader", w.nodes["n2"].sessions(), 1)
			if dead != "" {
				w.nodes[dead].start()
			}
		})
	}
}

// TestReserveGivesWay: while answers are late the second session waits for others' first ones, but not for ever.
func TestReserveGivesWay(t *testing.T) {
	const agents = 30
	early := 0
	for range agents {
		virtualtime.Test(t, func(t *testing.T) {
			w := newCrowd(t)
			defer w.close()
			for _, n := range w.nodes {
				inTime := n.answer
				n.set(func() {
					n.answer = func(h *witnessv1.Heartbeat) *witnessv1.SessionResponse {
						time.Sleep(time.Second)
						return inTime(h)
					}
				})
			}
			next := w.beats(1, 150*time.Second)
			if w.calls() > 1 {
				early++
			}
			w.beats(next, 200*time.Second)
			expect(t, "sessions in the end", w.sessions(), 2)
		})
	}
	if early > agents/2 { // one in forty looks at another node by then
		t.Errorf("%d of %d agents have called a second node at the usual time", early, agents)
	}
}

// TestCrowdWithASilentLeader: the reserve gets every second heartbeat at least, without all agents saying all twice.
func TestCrowdWithASilentLeader(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w := newCrowd(t)
		defer w.close()
		next := w.beats(1, 30*time.Minute)
		late := &witnessv1.SessionResponse{Message: &witnessv1.SessionResponse_Nudge{Nudge: &witnessv1.Nudge{}}}
		for _, n := range w.nodes { // nobody leads yet
			n.set(func() { n.answer = func(*witnessv1.Heartbeat) *witnessv1.SessionResponse { return late } })
		}
		w.net.cut(w.nodes["n2"].address)
		got := 0
		for range 4 {
			w.beat(next, true)
			got += len(strings.Fields(w.who(next)))
			next++
		}
		if got < 2 {
			t.Errorf("%d of 4 heartbeats reached a node", got)
		}
	})
}

func (w *world) calls() (all int) {
	for _, n := range w.nodes {
		all += len(w.net.dialled(n.address))
	}
	return all
}

// TestCrowdLosesItsLeader: the reserve will do while the next leader has most to do, and the node that comes back is
// not called by all at once.
func TestCrowdLosesItsLeader(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w := newCrowd(t)
		defer w.close()
		next := w.beats(1, 2*time.Hour)
		before := w.calls()
		w.nodes["n2"].stop()
		w.nodes["n2"].start()
		w.lead("n3")
		next = w.beats(next, 30*time.Second)
		expect(t, "calls in half a minute", w.calls()-before, 0)
		expect(t, "nodes that got the last heartbeat", len(strings.Fields(w.who(next-1))), 1)
		w.beats(next, 2*time.Minute)
		expect(t, "sessions", w.sessions(), 2)
		expect(t, "with the leader", w.nodes["n3"].sessions(), 1)
	})
}

// TestCrowdBearsSilence: hosts whose clients wait call a further node before those do that have their partners.
func TestCrowdBearsSilence(t *testing.T) {
	for name, test := range map[string]struct {
		report   hold.Report
		from, to time.Duration
	}{
		"calm":         {hold.Report{Epoch: 1, Calm: true}, 5 * time.Second, 36 * time.Second},
		"clients wait": {hold.Report{Epoch: 1}, 0, 6 * time.Second},
		"in no pair":   {hold.Report{Calm: true}, 0, 6 * time.Second},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			w := newCrowd(t)
			defer w.close()
			next := w.beats(1, 2*time.Hour)
			none := &witnessv1.SessionResponse{} // a nudge would be a sign of life
			for _, n := range w.nodes {
				n.set(func() { n.answer = func(*witnessv1.Heartbeat) *witnessv1.SessionResponse { return none } })
			}
			begun := time.Now()
			for before := w.calls(); w.calls() == before && time.Since(begun) < time.Minute; next++ {
				w.Send(link.Heartbeat{Sequence: next, Pairs: []link.PairReport{{Report: test.report}}}, true)
				time.Sleep(200 * time.Millisecond)
			}
			if took := time.Since(begun); took < test.from || took > test.to {
				t.Errorf("%s: another node is called after %v, want %v to %v", name, took, test.from, test.to)
			}
		})
	}
}

// needy is a primary that stops unless the witness answers.
func needy() []link.PairReport {
	return []link.PairReport{{Report: hold.Report{Epoch: 1, AskLease: true}}}
}

// TestCrowdAsksOnce: a late answer has only those hosts ask by both sessions that stop without it.
func TestCrowdAsksOnce(t *testing.T) {
	for name, test := range map[string]struct {
		pairs []link.PairReport
		nodes int
	}{
		"primary without a mirror": {needy(), 2},
		"calm primary":             {[]link.PairReport{{Report: hold.Report{Epoch: 1, AskLease: true, Calm: true}}}, 1},
		"mirror that waits":        {[]link.PairReport{{Report: hold.Report{Epoch: 1}}}, 1},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			w := newCrowd(t)
			defer w.close()
			next := w.beats(1, 2*time.Hour)
			w.Send(link.Heartbeat{Sequence: next, Pairs: test.pairs}, true)
			synctest.Wait()
			expect(t, name+": nodes that were asked", len(strings.Fields(w.who(next))), test.nodes)
		})
	}
}

// TestCrowdAnswersANudge: not to a leader that has vanished without a word.
func TestCrowdAnswersANudge(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w := newCrowd(t)
		defer w.close()
		next := w.beats(1, 2*time.Hour)
		w.net.cut(w.nodes["n2"].address)
		w.beat(next, false)
		expect(t, "who got a heartbeat before", w.who(next), "")
		nudge := &witnessv1.SessionResponse{Message: &witnessv1.SessionResponse_Nudge{Nudge: &witnessv1.Nudge{}}}
		for _, n := range w.nodes { // there is no leader to answer
			n.set(func() { n.answer = func(*witnessv1.Heartbeat) *witnessv1.SessionResponse { return nudge } })
		}
		for _, late := range []bool{true, true, false, true} { // the first goes by both, and the reserve nudges
			next++
			w.Send(link.Heartbeat{Sequence: next, Pairs: needy()}, late)
			synctest.Wait()
			expect(t, "nodes that got a heartbeat", len(strings.Fields(w.who(next))), 1)
		}
	})
}
