package whole

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// addSpare starts host c with an empty database and a client, and waits until it is a usable spare of sales.
func (p *scenarioRun) addSpare() *host {
	p.t.Helper()
	c := p.newHost("c", 55*time.Hour)
	p.mu.Lock()
	c.names, c.dbs["sales"] = []string{"sales"}, p.newDatabase(p.sales, c.name, 5432)
	p.mu.Unlock()
	p.db(c).startClient(writeInterval, &p.clients, p.stopClients)
	c.startAgent()
	time.Sleep(time.Second)
	_, err := p.admin(p.waitForLeader().id).SetReplica(p.t.Context(), &witnessv1.SetReplicaRequest{
		Pair: "sales", Replica: &witnessv1.Replica{Member: &witnessv1.Member{Host: c.name}, Spare: true},
	})
	if err != nil {
		p.t.Fatal(err)
	}
	p.untilSpare(c)
	p.checkUnaffected(2 * writeInterval)
	p.from = p.now()
	return c
}

// untilSpare waits until sales is armed and its one replica, whose lag is known, could replace its mirror.
func (p *scenarioRun) untilSpare(h *host) {
	p.t.Helper()
	p.waitUntil(h.name+" is the next spare", 30*time.Second, func() bool {
		time.Sleep(checkInterval)
		m := p.armedRecord("sales")
		return m.GetNextSpare() == h.name && m.GetReplicas()[0].GetLag() != nil
	})
}

const spareAfter = 10 * time.Second

// replaceLostMirror cuts the mirror's power, and waits until the pair is armed with the spare.
func (p *scenarioRun) replaceLostMirror(strict bool) {
	p.t.Helper()
	_, err := p.admin(p.waitForLeader().id).SetPolicy(p.t.Context(), &witnessv1.SetPolicyRequest{
		Pair: "sales", Policy: &witnessv1.Policy{SpareAfter: durationpb.New(spareAfter), Strict: &strict},
	})
	if err != nil {
		p.t.Fatal(err)
	}
	time.Sleep(time.Second)
	p.b.losePower()
	time.Sleep(spareAfter - time.Second)
	if m := p.listPairs()["sales"]; m.GetMirror() != "b" || m.GetCommitsWait() != strict {
		p.t.Errorf("before the spare is due, the mirror is %s, and commits wait: %t", m.GetMirror(), m.GetCommitsWait())
	}
	p.untilArmed("sales", time.Second+5*time.Second)
}

// TestSpares runs a third host. As in all scenarios, no acknowledged commit may be lost, and no two hosts may be open.
func TestSpares(t *testing.T) {
	t.Parallel()
	runScenarios(t, []scenario{
		{"mirror and primary are lost in turn", "R19,R20", func(p *scenarioRun) {
			c := p.addSpare()
			p.replaceLostMirror(false)
			p.checkUnaffected(mirrorTimeout + heartbeat)
			p.a.losePower()
			p.untilOpen(c, leaseDuration+time.Second)
			p.clearFaults()
			p.untilSpare(p.b)
		}},
		{"strict commits wait for the spare", "R20,R26", func(p *scenarioRun) {
			p.addSpare()
			p.replaceLostMirror(true)
			p.checkGap(spareAfter-heartbeat, spareAfter+5*time.Second)
		}},
		{"an exchange pauses no client", "R20", func(p *scenarioRun) {
			c := p.addSpare()
			_, err := p.admin(p.waitForLeader().id).ReplaceMirror(p.t.Context(), &witnessv1.ReplaceMirrorRequest{
				Pair: "sales", Member: &witnessv1.Member{Host: c.name},
			})
			if err != nil {
				p.t.Fatal(err)
			}
			p.untilSpare(p.b)
			p.checkUnaffected(2 * writeInterval)
		}},
		{"a replica follows a drill", "R19", func(p *scenarioRun) {
			c := p.addSpare()
			p.startDrill(witnessv1.DrillDegree_DRILL_DEGREE_PLUG, witnessv1.DrillStep_DRILL_STEP_RETURN)
			p.waitUntil("c replicates from b", 2*time.Second, func() bool {
				return p.listPairs()["sales"].GetReplicas()[0].GetReplicating()
			})
			if e := p.waitForDrill(3 * time.Minute); e.GetKind() != "DRILL_DONE" {
				p.t.Error(e)
			}
			p.untilSpare(c)
			p.checkEpoch(2)
		}},
	})
}
