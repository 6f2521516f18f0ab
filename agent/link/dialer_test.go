package link_test

import (
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// announceLeader makes every node announce the leader.
func (w *world) announceLeader(name string) {
	for _, n := range w.nodes {
		n.set(func() { n.leader = name })
		n.broadcastMessage(&witnessv1.SessionResponse{Message: &witnessv1.SessionResponse_Welcome{
			Welcome: &witnessv1.Welcome{Node: n.name, Leader: name}}})
	}
	synctest.Wait()
}

func (w *world) sessions() (all int) {
	for _, n := range w.nodes {
		all += n.sessions()
	}
	return all
}

// TestSessionsWithTheLeaderAndOneMore: the third session is paused, and is dialed when one of the two is lost.
func TestSessionsWithTheLeaderAndOneMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer w.close()
		w.announceLeader("n2")
		expect(t, "sessions", w.sessions(), 2)
		expect(t, "via the leader", w.preferredNode(t, 1), "n2")
		w.announceLeader("n3")
		time.Sleep(16 * time.Second) // it may have been paused
		expect(t, "sessions", w.sessions(), 2)
		expect(t, "via the new leader", w.preferredNode(t, 2), "n3")
		w.sendHeartbeat(3, true)
		expect(t, "via both when answers are late", len(w.receiversOf(3)), len("n1 n3"))

		w.nodes["n3"].stop()
		synctest.Wait()
		expect(t, "sessions after the leader's death", w.sessions(), 1)
		w.sendHeartbeat(4, false)
		if w.receiversOf(4) == "" {
			t.Error("no heartbeat is sent via the reserve")
		}
		time.Sleep(4 * time.Second)
		expect(t, "sessions a moment later", w.sessions(), 2)
		w.nodes["n3"].start()
	})
}

// TestLeaderIsOvertaken: the leader stays preferred when the reserve answers the same heartbeat slightly sooner.
func TestLeaderIsOvertaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer w.close()
		w.announceLeader("n2")
		leader := w.nodes["n2"]
		plain := leader.answer
		leader.answer = func(h *witnessv1.Heartbeat) *witnessv1.SessionResponse {
			time.Sleep(40 * time.Millisecond)
			return plain(h)
		}
		w.sendHeartbeat(1, true)
		time.Sleep(time.Second)
		expect(t, "preferred", w.preferredNode(t, 2), "n2")
	})
}

// TestOneCallAfterTheOther: a starting agent needs one handshake for its first lease, and two in total. If a node
// is slow, the agent dials others too, and closes the extra sessions later.
func TestOneCallAfterTheOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		var nodes []*node
		var endpoints []string
		for _, name := range []string{"n1", "n2", "n3"} {
			d := newNode(n, name)
			defer d.stop()
			nodes, endpoints = append(nodes, d), append(endpoints, d.address)
		}
		for _, d := range nodes {
			d.leader, d.nodes = "n2", []*witnessv1.WitnessNode{nodes[0].listed("n1"), nodes[1].listed("n2")}
		}
		dials := func() (all int) {
			for _, d := range nodes {
				all += len(n.dialled(d.address))
			}
			return all
		}
		for range 10 { // the node that is dialed first
			before := dials()
			a := newAgent(t, n, endpoints...)
			synctest.Wait()
			expect(t, "calls", dials()-before, 2)
			expect(t, "sessions with the leader", nodes[1].sessions(), 1)
			time.Sleep(time.Minute)
			expect(t, "dials after each node was probed", dials()-before, 3)
			a.end()
			synctest.Wait()
		}

		for _, d := range nodes {
			n.cut(d.address)
		}
		before := dials()
		a := newAgent(t, n, endpoints...)
		defer a.end()
		synctest.Wait()
		expect(t, "initial dials", dials()-before, 1)
		a.sendHeartbeat(1, true)
		a.sendHeartbeat(2, true)
		synctest.Sleep(500 * time.Millisecond)
		expect(t, "dials a moment later", dials()-before, 2)
	})
}

// TestProbesAreSpread: in a large fleet, probes of the unused node are spread over time.
func TestProbesAreSpread(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		var endpoints []string
		var nodes []*node
		var listed []*witnessv1.WitnessNode
		dials := func() (all int) {
			for _, e := range endpoints {
				all += len(n.dialled(e))
			}
			return all
		}
		for _, name := range []string{"n1", "n2", "n3"} {
			d := newNode(n, name)
			defer d.stop()
			nodes, listed, endpoints = append(nodes, d), append(listed, d.listed(name)), append(endpoints, d.address)
			d.answer = func(h *witnessv1.Heartbeat) *witnessv1.SessionResponse {
				return answering(&witnessv1.Answer{Sequence: h.GetSequence(), Term: 1,
					ReportInterval: durationpb.New(15 * time.Second)})
			}
		}
		for _, d := range nodes {
			d.leader, d.nodes = "n2", listed
		}
		early := 0
		const agents = 20
		for range agents {
			before := dials()
			a := newAgent(t, n, endpoints...)
			synctest.Wait()
			a.sendHeartbeat(1, false)
			needed := dials() - before
			time.Sleep(time.Minute)
			early += dials() - before - needed
			time.Sleep(101 * time.Minute)
			expect(t, "dials after each node was probed", dials()-before, 3)
			a.end()
			synctest.Wait()
		}
		if early > agents/5 {
			t.Errorf("%d of %d agents dialed the third node in the first minute", early, agents)
		}
	})
}

// TestBothSessionsFallSilent: the third node is dialed as soon as neither of the two answers.
func TestBothSessionsFallSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer w.close()
		w.announceLeader("n2")
		w.sendHeartbeat(1, true)
		rests := ""
		for name, n := range w.nodes {
			if n.sessions() == 0 {
				rests = name
			} else {
				w.net.cut(n.address)
			}
		}
		w.sendHeartbeat(2, false)
		w.sendHeartbeat(3, true)
		w.sendHeartbeat(4, true)
		time.Sleep(510 * time.Millisecond)
		w.sendHeartbeat(5, true)
		expect(t, "via the resumed session", w.receiversOf(5), rests)
	})
}

// TestLateAnswers: a witness that answers late is busy, so the agent opens no more connections.
func TestLateAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer w.close()
		w.announceLeader("n2")
		for _, n := range w.nodes {
			n.set(func() {
				plain := n.answer
				n.answer = func(h *witnessv1.Heartbeat) *witnessv1.SessionResponse {
					time.Sleep(400 * time.Millisecond)
					return plain(h)
				}
			})
		}
		for sequence := uint64(1); sequence < 20; sequence++ {
			w.sendHeartbeat(sequence, true)
			time.Sleep(500 * time.Millisecond)
		}
		expect(t, "sessions", w.sessions(), 2)
	})
}
