package leader_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/cluster"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestFencingSparesOthersPairs: a caller without access to all pairs of a host cannot fence it. The request
// behaves as if no fencing command were configured.
func TestFencingSparesOthersPairs(t *testing.T) {
	payroll := []string{"team=payroll"}
	for _, tt := range []struct {
		name    string
		limits  []string      // the caller's labels
		other   []string      // labels of the other pair on the host
		cluster bool          // the host is also a node of a cluster without labels
		early   bool          // the primary still reports at the time of the request
		leader  bool          // is lost after that
		off     pair.HostID   // is stated to be off
		refused bool          // at once
		fenced  int           // times
		want    pair.FactKind // in the end; empty: nothing
	}{
		{name: "another team's", limits: payroll, refused: true},
		{name: "another team's, stated to be off", limits: payroll, off: "a", want: pair.FactPromoted},
		{name: "another team's, silent only later", limits: payroll, early: true, want: pair.FactProcedureFailed},
		{name: "the same team's", limits: payroll, other: payroll, fenced: 1, want: pair.FactPromoted},
		{name: "another team's cluster", limits: payroll, other: payroll, cluster: true, refused: true},
		{name: "no limit", fenced: 1, want: pair.FactPromoted},
		{name: "another team's, and a new leader", limits: payroll, early: true, leader: true, want: pair.FactProcedureFailed},
		{name: "the same team's, and a new leader", limits: payroll, other: payroll, early: true, leader: true, fenced: 1,
			want: pair.FactPromoted},
		{name: "no limit, another team's, and a new leader", early: true, leader: true, fenced: 1, want: pair.FactPromoted},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, o, a, b := newArmedPair(t)
				fenced := 0
				c.fence = func(context.Context, pair.HostID, pair.Procedure) error { fenced++; return nil }
				crm := pairSpec("crm", "a", "c")
				crm.Members[0].Instance = "crm"
				made, err := o.Create(t.Context(), crm)
				if err != nil {
					t.Fatal(err)
				}
				for id, labels := range map[pair.ID][]string{
					c.readPair(o, "sales").Record.ID: payroll, made.Live.Record.ID: tt.other,
				} {
					if _, err := c.log.Propose(t.Context(), ledger.EncodeSetLabels(id, labels)); err != nil {
						t.Fatal(err)
					}
				}
				if tt.cluster {
					add := leader.ClusterRequest{Cluster: "files", Request: cluster.AddNode{Host: "a"}}
					if _, _, err := o.ChangeCluster(t.Context(), add); err != nil {
						t.Fatal(err)
					}
				}
				runAndSettle(func() {
					a.sendHeartbeat(func(r *pair.Report) { r.Request, r.RequestRevision = protocol.RequestExpose, r.Revision })
				})
				if !tt.early {
					time.Sleep(4 * time.Second) // a stops reporting while its right is sole
				}
				runAndSettle(func() { b.sendHeartbeat(nil) })
				_, err = o.Ask(t.Context(), leader.AdminRequest{Pair: "sales", Epoch: 1, Limits: tt.limits,
					Request: pair.ForcedFailoverRequest{AcceptLoss: true, HostOff: tt.off, By: "me"}})
				if (err != nil) != tt.refused {
					t.Fatalf("refused %t, want %t: %v", err != nil, tt.refused, err)
				}
				if tt.refused {
					wantRefusal(t, err, pair.ReasonHostOffUnconfirmed)
					if !strings.Contains(err.Error(), "without team=payroll") {
						t.Errorf("the refusal does not say why: %v", err)
					}
				}
				if tt.leader {
					c.endTerm()
					b.join(c.startTerm())
				}
				for range 200 {
					b.sendHeartbeat(nil)
					time.Sleep(100 * time.Millisecond)
				}
				if tt.want != "" && !c.hasEvent(tt.want) || fenced != tt.fenced {
					t.Errorf("fenced %d times, want %d; events %v, want %s", fenced, tt.fenced, c.eventKinds(), tt.want)
				}
			})
		})
	}
}
