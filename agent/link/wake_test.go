package link_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/link"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// TestRedialDeadConnections: no node is left to dial, and every connection is dead without an error.
func TestRedialDeadConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer w.close()
		w.sendHeartbeat(1, true)
		for _, n := range w.nodes {
			w.net.cut(n.address)
			w.net.heal(n.address)
		}
		w.states.drain()
		w.sendHeartbeat(2, false)
		w.sendHeartbeat(3, true)
		time.Sleep(510 * time.Millisecond)
		states := w.states.all()
		if len(states) != 1 || !states[0].Up {
			t.Fatalf("states %+v, want one new session", states)
		}
		w.sendHeartbeat(4, true)
		expect(t, "receivers", w.receiversOf(4), states[0].Node)
	})
}

// TestRedialOncePerOutage: a witness without quorum accepts sessions and answers nothing.
func TestRedialOncePerOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer w.close()
		w.sendHeartbeat(1, true)
		for _, n := range w.nodes {
			n.set(func() {
				n.answer = func(*witnessv1.Heartbeat) *witnessv1.SessionResponse { return &witnessv1.SessionResponse{} }
			})
		}
		before := w.countDials()
		for sequence := uint64(2); sequence < 100; sequence++ {
			w.sendHeartbeat(sequence, true)
			time.Sleep(time.Second)
		}
		expect(t, "dials", w.countDials()-before, 1)
	})
}

// TestLeavesOlderGeneration: n3 was recovered, and the two lost nodes return with a leader of their own.
func TestLeavesOlderGeneration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{net: newNetwork(), nodes: map[string]*node{}}
		o := link.WitnessOptions{NodesFile: link.KnownNodesFile(t.TempDir())}
		for _, name := range []string{"n1", "n2", "n3"} {
			n := newNode(w.net, name)
			n.leader, n.generation, n.nodes = "n1", new(uint64(0)), []*witnessv1.WitnessNode{n.listed(name)}
			w.nodes[name], o.Endpoints = n, append(o.Endpoints, n.address)
		}
		recovered := w.nodes["n3"]
		recovered.leader, recovered.generation = "n3", new(uint64(7))
		w.agent = newAgentWith(t, w.net, o)
		defer w.close()
		staysWithRecovered := func() {
			t.Helper()
			for sequence := uint64(1); sequence < 20; sequence++ {
				for _, n := range w.nodes {
					n.got.drain()
				}
				w.sendHeartbeat(sequence, true)
				expect(t, "receivers", w.receiversOf(sequence), "n3")
				time.Sleep(time.Second)
			}
			expect(t, "reason", w.lastState(w.nodes["n1"].address).Reason, link.ReasonOlderGeneration)
		}
		time.Sleep(61 * time.Second) // by now an agent has tried every node
		staysWithRecovered()

		// A restarted agent that finds only the old nodes does not settle for them.
		w.end()
		recovered.stop()
		w.agent = newAgentWith(t, w.net, o)
		time.Sleep(5 * time.Minute)
		recovered.start()
		synctest.Sleep(5 * time.Second)
		staysWithRecovered()
	})
}
