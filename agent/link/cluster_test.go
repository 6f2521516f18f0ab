package link_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/internal/corosync/vote"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// TestClusterNodeKeepsItsLease: even in a large fleet, a cluster node has a reserve from its start. It finds the third
// node within a lease when both of its own go silent.
func TestClusterNodeKeepsItsLease(t *testing.T) {
	for _, silent := range [][]string{{"n2"}, {"n2", "n1"}, {"n2", "n3"}} {
		synctest.Test(t, func(t *testing.T) {
			w := newLargeFleet(t)
			defer w.close()
			w.end()
			w.agent = newAgentWith(t, w.net, link.WitnessOptions{ClusterNode: true, Endpoints: w.Endpoints()})
			synctest.Wait()
			expect(t, "sessions at first", w.sessions(), 2)
			w.sendHeartbeat(1, false)
			for _, name := range silent {
				w.net.cut(w.nodes[name].address)
			}
			begun, before := time.Now(), len(w.answers.all())
			for next := uint64(2); len(w.answers.all()) == before; next++ {
				time.Sleep(vote.DefaultTimeout.ReportInterval())
				if took := time.Since(begun); took > vote.DefaultTimeout.Lease()*2/3 {
					t.Fatalf("without %v: no answer within %s", silent, took)
				}
				w.Send(link.Heartbeat{Sequence: next, Cluster: &witnessv1.ClusterReport{}}, next > 2)
				synctest.Wait()
			}
		})
	}
}
