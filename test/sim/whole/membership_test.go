package whole

import (
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/link"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/raftstoretest"
	"github.com/witnessd/witnessd/test/need"
)

// savedNodes are the addresses that the host's agent would try after a restart.
func (h *host) savedNodes() []string {
	known, err := link.LoadKnownNodes(link.KnownNodesFile(h.state))
	if err != nil {
		h.w.t.Fatal(err)
	}
	return slices.Sorted(slices.Values(known.Learned))
}

func (p *scenarioRun) nodeService(n *node) witnessv1.WitnessServiceClient {
	return witnessv1.NewWitnessServiceClient(p.conn(n.id))
}

func (p *scenarioRun) addNode(id string) {
	p.t.Helper()
	leader := p.waitForLeader()
	p.newNode(id, time.Hour).run()
	time.Sleep(time.Second)
	request := &witnessv1.AddNodeRequest{Id: id, RaftAddress: id + ":7400", ApiAddress: id + ":7401"}
	if _, err := p.nodeService(leader).AddNode(p.t.Context(), request); err != nil {
		p.t.Fatal(err)
	}
}

func (p *scenarioRun) removeNode(n *node) {
	p.t.Helper()
	if _, err := p.nodeService(p.waitForLeader()).RemoveNode(p.t.Context(),
		&witnessv1.RemoveNodeRequest{Id: n.id}); err != nil {
		p.t.Fatal(err)
	}
}

// TestAgentsLearnNodesWithoutAnElection replaces both followers under one leader, which then dies. The agents' sessions
// are older than the new nodes, and the removed nodes keep running.
func TestAgentsLearnNodesWithoutAnElection(t *testing.T) {
	testScenario(t, func(p *scenarioRun) {
		leader, followers := p.waitForLeader(), p.liveFollowers()
		p.addNode("n4")
		p.addNode("n5")
		for _, n := range followers {
			p.removeNode(n)
		}
		time.Sleep(5 * time.Second)
		want := []string{leader.id + ":7401", "n4:7401", "n5:7401"}
		if got := p.a.savedNodes(); !slices.Equal(got, want) {
			p.t.Errorf("the agent has saved %v, want %v", got, want)
		}
		leader.kill()
		time.Sleep(5 * time.Second)
		p.onlyWitness()
		time.Sleep(3 * leaseDuration)
		p.checkUnaffected(normalGap)
	})
}

// TestRemovedNodeHoldsNoAgent leaves the primary's agent with one session, with a node that is then removed.
func TestRemovedNodeHoldsNoAgent(t *testing.T) {
	need.Time(t)
	testScenario(t, func(p *scenarioRun) {
		removed := p.liveFollowers()[0]
		for _, n := range p.nodes {
			if n != removed {
				p.net.CutBoth("a", n.id)
			}
		}
		time.Sleep(time.Minute)
		p.addNode("n4")
		p.removeNode(removed)
		time.Sleep(10 * time.Second)
		s, err := p.nodeService(removed).GetStatus(p.t.Context(), &witnessv1.GetStatusRequest{Local: true})
		if err != nil {
			p.t.Fatal(err)
		}
		for _, n := range s.GetNodes() {
			if n.GetSessions() > 1 { // a, which lacks a second session, keeps trying
				p.t.Errorf("the removed node has %d sessions", n.GetSessions())
			}
		}
		p.onlyWitness()
		time.Sleep(3 * leaseDuration)
		p.checkUnaffected(normalGap)
	})
}

// TestEmptiedLeaderErasesNoNodes restarts the leader with an empty disk and its first list of nodes, while the agent
// reaches no other node.
func TestEmptiedLeaderErasesNoNodes(t *testing.T) {
	testScenario(t, func(p *scenarioRun) {
		leader := p.waitForLeader()
		p.addNode("n4")
		p.a.stopAgent()
		all := p.nodes
		p.nodes = all[:3]
		p.a.startAgent()
		time.Sleep(5 * time.Second)
		for _, n := range all {
			if n != leader {
				p.net.CutBoth("a", n.id)
				p.net.CutBoth(leader.id, n.id)
			}
		}
		leader.kill()
		leader.waitForExit()
		leader.disk = raftstoretest.NewDisk()
		leader.run()
		p.nodes = all
		time.Sleep(10 * time.Second)
		if got := p.a.savedNodes(); !slices.Contains(got, "n4:7401") {
			p.t.Errorf("the agent has saved %v, without n4", got)
		}
	})
}
