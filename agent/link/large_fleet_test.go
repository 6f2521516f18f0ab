package link_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/link"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// newLargeFleet returns a world in which the agent is one of 10,000 hosts, and n2 is the leader of three or more nodes.
func newLargeFleet(t *testing.T, moreNodes ...string) *world {
	t.Helper()
	w := &world{net: newNetwork(), nodes: map[string]*node{}}
	var endpoints []string
	for _, name := range append([]string{"n1", "n2", "n3"}, moreNodes...) {
		n := newNode(w.net, name)
		n.leader, n.interval = "n2", durationpb.New(15*time.Second)
		n.answer = func(h *witnessv1.Heartbeat) *witnessv1.SessionResponse {
			return answering(&witnessv1.Answer{Sequence: h.GetSequence(), Term: 1, ReportInterval: n.interval})
		}
		w.nodes[name], endpoints = n, append(endpoints, n.address)
	}
	w.agent = newAgent(t, w.net, endpoints...)
	synctest.Wait()
	return w
}

// sendHeartbeats sends heartbeats for a while, and returns the next sequence number.
func (w *world) sendHeartbeats(next uint64, while time.Duration) uint64 {
	for ; while > 0; while -= 5 * time.Second {
		w.sendHeartbeat(next, false)
		next++
		time.Sleep(5 * time.Second)
	}
	return next
}

// TestReserveIsDeferred: an agent opens its reserve session only after all agents have had time to open their
// first.
func TestReserveIsDeferred(t *testing.T) {
	for _, dead := range []string{"", "n1"} {
		synctest.Test(t, func(t *testing.T) {
			w := newLargeFleet(t)
			defer w.close()
			next := w.sendHeartbeats(1, 5*time.Second)
			expect(t, "sessions at first", w.sessions(), 1)
			if dead != "" {
				w.nodes[dead].stop()
			}
			w.sendHeartbeats(next, 30*time.Minute)
			expect(t, "sessions", w.sessions(), 2)
			expect(t, "with the leader", w.nodes["n2"].sessions(), 1)
			if dead != "" {
				w.nodes[dead].start()
			}
		})
	}
}

func (w *world) countDials() (all int) {
	for _, n := range w.nodes {
		all += len(w.net.dialled(n.address))
	}
	return all
}

// TestRedialIsDeferred: agents use their reserve while the new leader is busiest, and do not all dial a returning
// node at once.
func TestRedialIsDeferred(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newLargeFleet(t)
		defer w.close()
		next := w.sendHeartbeats(1, 2*time.Hour)
		before := w.countDials()
		w.nodes["n2"].stop()
		w.nodes["n2"].start()
		w.announceLeader("n3")
		next = w.sendHeartbeats(next, 20*time.Second)
		expect(t, "dials in 20 s", w.countDials()-before, 0)
		expect(t, "nodes that got the last heartbeat", len(strings.Fields(w.receiversOf(next-1))), 1)
		w.sendHeartbeats(next, 2*time.Minute)
		expect(t, "sessions", w.sessions(), 2)
		expect(t, "with the leader", w.nodes["n3"].sessions(), 1)
	})
}

// TestDialWhenUnanswered: hosts with waiting clients dial another node sooner than hosts with a partner lease.
func TestDialWhenUnanswered(t *testing.T) {
	for name, test := range map[string]struct {
		report   lease.Report
		from, to time.Duration
	}{
		"calm":         {lease.Report{Epoch: 1}, 25 * time.Second, 112 * time.Second},
		"clients wait": {lease.Report{Epoch: 1, AskLease: true, Urgent: true}, 0, 17 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newLargeFleet(t)
			defer w.close()
			next := w.sendHeartbeats(1, 2*time.Hour)
			none := &witnessv1.SessionResponse{} // a nudge would be a sign of life
			for _, n := range w.nodes {
				n.set(func() { n.answer = func(*witnessv1.Heartbeat) *witnessv1.SessionResponse { return none } })
			}
			begun := time.Now()
			for before := w.countDials(); w.countDials() == before && time.Since(begun) < 2*time.Minute; next++ {
				w.Send(link.Heartbeat{Sequence: next, Pairs: []link.PairReport{{Report: test.report}}}, true)
				time.Sleep(200 * time.Millisecond)
			}
			if took := time.Since(begun); took < test.from || took > test.to {
				t.Errorf("%s: another node is dialed after %v, want %v to %v", name, took, test.from, test.to)
			}
		})
	}
}

// TestBothNodesVanish: a lost site can take the mirror and two of five nodes, and the witness still has its quorum.
// Three nodes would have none, so they are more likely busy, and are spared the handshakes.
func TestBothNodesVanish(t *testing.T) {
	for wantDials, moreNodes := range map[int][]string{0: nil, 1: {"n4", "n5"}} {
		synctest.Test(t, func(t *testing.T) {
			w := newLargeFleet(t, moreNodes...)
			defer w.close()
			next := w.sendHeartbeats(1, 2*time.Hour)
			for _, n := range w.nodes {
				if n.sessions() > 0 {
					w.net.cut(n.address)
				}
			}
			before := w.countDials()
			for i := range uint64(3) {
				w.Send(link.Heartbeat{Sequence: next + i, Pairs: primaryNeedingLease()}, i > 0)
				time.Sleep(510 * time.Millisecond)
			}
			expect(t, "dials", w.countDials()-before, wantDials)
			expect(t, "nodes that got the last heartbeat", len(strings.Fields(w.receiversOf(next+2))), wantDials)
		})
	}
}

// primaryNeedingLease is a primary that stops unless the witness answers.
func primaryNeedingLease() []link.PairReport {
	return []link.PairReport{{Report: lease.Report{FileKnown: true, Urgent: true, Epoch: 1, AskLease: true}}}
}

// TestFirstUrgentReportGoesByBothSessions: one of them may have died during the long interval.
func TestFirstUrgentReportGoesByBothSessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newLargeFleet(t)
		defer w.close()
		next := w.sendHeartbeats(1, 2*time.Hour)
		for i, h := range []link.Heartbeat{{ReportInterval: 10 * time.Second}, {Pairs: primaryNeedingLease()},
			{Pairs: primaryNeedingLease()}} {
			h.Sequence = next + uint64(i)
			w.Send(h, false)
			synctest.Wait()
			expect(t, "nodes that got it", len(strings.Fields(w.receiversOf(h.Sequence))), []int{1, 2, 1}[i])
		}
	})
}

// TestLeaderVanishes: the next report is not sent only to the lost leader, even without a session with the new
// one.
func TestLeaderVanishes(t *testing.T) {
	for _, next := range []string{"n1", "n3"} {
		synctest.Test(t, func(t *testing.T) {
			w := newLargeFleet(t)
			defer w.close()
			sequence := w.sendHeartbeats(1, 2*time.Hour)
			w.net.cut(w.nodes["n2"].address)
			w.announceLeader(next)
			w.sendHeartbeat(sequence, false)
			expect(t, "nodes that got the report", len(strings.Fields(w.receiversOf(sequence))), 1)
		})
	}
}
