package convert

import (
	"strings"
	"testing"

	"github.com/witnessd/witnessd/internal/protocol/wire"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/corosynctest"
	"github.com/witnessd/witnessd/witnessd/cluster"
)

func TestClusterReportIsSanitized(t *testing.T) {
	m := wire.EncodeVoteReport(corosynctest.NewNode(1).Report())
	m.ClusterName, m.Place, m.JoinRequest = "two\nlines", []string{"no place"}, strings.Repeat("x", 65)
	for i := range 100 {
		m.Warnings = append(m.Warnings, &witnessv1.Warning{Text: "two\nlines", NotReady: i == 99})
	}
	hb, bad := ToHeartbeat(&witnessv1.Heartbeat{Cluster: m})
	if bad != nil || !hb.NeedsLease {
		t.Fatalf("got %+v, %v; want a heartbeat with lease priority", hb, bad)
	}
	if r := hb.Cluster; r.Invalid != "" || r.ClusterName != "two lines" || r.Place != "" || m.GetJoinRequest() != "" {
		t.Errorf("got %+v", r)
	}
	why := hb.Cluster.NotReady
	if len(m.GetWarnings()) != maxClusterWarnings || why != "two lines" {
		t.Errorf("%d warnings, not ready because of %q", len(m.GetWarnings()), why)
	}
}

func TestClusterStatesHaveTheirNumbers(t *testing.T) {
	for state, want := range map[cluster.State]string{
		cluster.StateUnknown: "UNKNOWN", cluster.StateForming: "FORMING", cluster.StateWhole: "WHOLE",
		cluster.StateDeciding: "DECIDING", cluster.StateOneNode: "ONE_NODE", cluster.StateNoVote: "NO_VOTE",
	} {
		if got := witnessv1.ClusterState(state).String(); got != "CLUSTER_STATE_"+want {
			t.Errorf("state %d is %s, want %s", state, got, want)
		}
	}
}
