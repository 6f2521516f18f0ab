package ledger

import (
	"bytes"
	"reflect"
	"slices"
	"testing"

	"github.com/witnessd/witnessd/internal/corosync/vote"
	logv1 "github.com/witnessd/witnessd/proto/gen/witnesslog/v1"
	"github.com/witnessd/witnessd/witnessd/cluster"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func newCluster(id pair.ID, name string, hosts ...pair.HostID) cluster.Record {
	r := cluster.New(id, name, []string{"team=ops"})
	for i, host := range hosts {
		r.Nodes[i].Host = host
	}
	return r
}

func (n *node) tryCluster(next cluster.Record, kind pair.FactKind) Result {
	return n.applyEntry(EncodeClusterCommand(cluster.Command{
		Next: next, Term: pair.Term(n.term), At: 1_700_005_000_000 + int64(n.index), Kind: kind,
		Host: next.Holder, Cause: "test", By: "ann",
	}))
}

func (n *node) mustCluster(next cluster.Record, kind pair.FactKind) cluster.Record {
	n.t.Helper()
	if r := n.tryCluster(next, kind); r.Refusal != nil {
		n.t.Fatalf("cluster %s: %v", next.Name, r.Refusal)
	}
	r, _ := n.FindCluster(string(next.ID))
	return r
}

// writeClusters writes the entries of format level 7. The cluster pve replaces one of that name, and ends up with the
// vote on one node after a restore.
func (n *node) writeClusters() {
	n.applyEntry(EncodeRaise(levelClusters))
	old := n.mustCluster(newCluster("id-was-pve", "pve", "pve1"), cluster.FactNodeAdded)
	old.Removed = true
	n.mustCluster(old, cluster.FactRemoved)
	r := n.mustCluster(newCluster("id-pve", "pve", "pve1", "pve2"), cluster.FactNodeAdded)
	r.Nodes[0].ID, r.Nodes[1].ID, r.Verified, r.Epoch, r.JointRing = 1, 2, true, 1, 10
	n.mustCluster(r, cluster.FactWhole)
	n.applyEntry(EncodeRestore(0, 1_700_005_000_000))
	r, _ = n.FindCluster("pve")
	r.Verified, r.Epoch, r.Holder, r.Incarnation, r.Ring = true, 3, "pve2", "boot", vote.Ring{Node: 2, Number: 14}
	r = n.mustCluster(r, cluster.FactVoteMoved)
	r.Handover, r.Stranded = cluster.HandoverAuto, true
	n.mustCluster(r, "")
	n.applyEntry(EncodeAudit(Audit{Pair: r.ID, By: "ann", Asked: AuditDetails{Call: "SetCluster", Outcome: OutcomeOK}}))
}

func TestEveryClusterFieldIsConverted(t *testing.T) {
	roundTrip := func(c cluster.Command) *logv1.ClusterCommand {
		e, err := decodeEntry(EncodeClusterCommand(c))
		if err != nil {
			t.Fatal(err)
		}
		return e.GetCluster()
	}
	var d decoder
	want := filled[cluster.Command](t)
	want.Next.Handover = cluster.HandoverAuto
	got := d.decodeClusterCommand(roundTrip(want))
	wantSame(t, d, got, want)

	m := &logv1.ClusterCommand{}
	fillProto(m.ProtoReflect())
	sameProto(t, roundTrip(d.decodeClusterCommand(m)), m)
	m.Next.Nodes = append(m.Next.Nodes, &logv1.ClusterNode{})
	wantPanic(t, func() { New().Apply(1, 1, encodeEntry(&logv1.Entry{Body: &logv1.Entry_Cluster{Cluster: m}})) },
		"3 nodes", upgradeHint)
}

// TestClusterRefusals runs on a ledger that was read from a snapshot, so it also checks the rebuilt indexes.
func TestClusterRefusals(t *testing.T) {
	n := newNode(t)
	n.writeClusters()
	n.createReadyPair("id-sales", "sales")
	n.Ledger = restoreFrom(t, n.snapshotBytes())
	before, events := n.Clusters(), n.LastSequence()
	revived, _ := n.FindCluster("id-was-pve")
	revived.Removed = false
	for name, tt := range map[string]struct {
		got  Result
		want pair.Reason
	}{
		"a pair's name":        {n.tryCluster(newCluster("x", "sales", "x"), ""), pair.ReasonNameTaken},
		"a pair's id":          {n.tryCluster(newCluster("id-sales", "x", "x"), ""), pair.ReasonBadSpec},
		"no id":                {n.tryCluster(newCluster("", "x", "x"), ""), pair.ReasonBadSpec},
		"a cluster's name":     {n.tryCluster(newCluster("x", "pve", "x"), ""), pair.ReasonNameTaken},
		"a cluster's host":     {n.tryCluster(newCluster("x", "x", "x", "pve1"), ""), pair.ReasonHostConflict},
		"an old revision":      {n.tryCluster(newCluster("id-pve", "pve"), cluster.FactChanged), pair.ReasonStaleRevision},
		"an old term":          {n.applyEntry(EncodeClusterCommand(cluster.Command{Next: before[0], Term: 1})), pair.ReasonStaleTerm},
		"a tombstone":          {n.tryCluster(revived, ""), pair.ReasonRemoved},
		"a pair with its name": {n.tryApply("x", create("pve")), pair.ReasonNameTaken},
		"a pair with its id":   {n.tryApply("id-pve", create("x")), pair.ReasonBadSpec},
	} {
		if tt.got.Refusal == nil || tt.got.Refusal.Reason != tt.want {
			t.Errorf("%s: got %v, want %s", name, tt.got.Refusal, tt.want)
		}
	}
	if !reflect.DeepEqual(n.Clusters(), before) || n.LastSequence() != events {
		t.Errorf("refusals changed the ledger: %+v", n.Clusters())
	}
	if id := n.state.clusterHosts["pve1"]; id != "id-pve" {
		t.Errorf("pve1 is in cluster %q, want id-pve", id)
	}
}

func TestRestoreForgetsTheHolder(t *testing.T) {
	n := newNode(t)
	n.writeClusters()
	before := n.snapshotBytes()
	write, _ := n.Snapshot()
	n.applyEntry(EncodeRestore(7, 1_800_000_000_000))
	r, _ := n.FindCluster("pve")
	if r.Verified || r.Holder != "" || r.Revision.Generation() != 7 || r.Since != 1_800_000_000_000 {
		t.Errorf("after a restore: %+v", r)
	}
	var late bytes.Buffer
	if err := write(&late); err != nil || !bytes.Equal(late.Bytes(), before) {
		t.Errorf("a snapshot shows a later change (%v)", err)
	}
}

// TestClusterHistory: events and labels outlast the activity of others, a snapshot and the cluster's removal.
func TestClusterHistory(t *testing.T) {
	n := newNode(t)
	n.writeClusters()
	for i := range keptEvents + windowEvents {
		a := Audit{Asked: AuditDetails{Outcome: "BUSY"}}
		if i < keptEvents {
			a.Pair = "id-pve"
		}
		n.applyEntry(EncodeAudit(a))
	}
	for _, l := range []*Ledger{n.Ledger, restoreFrom(t, n.snapshotBytes())} {
		for id, want := range map[pair.ID][]pair.FactKind{
			"id-was-pve": {cluster.FactNodeAdded, cluster.FactRemoved},
			"id-pve":     {cluster.FactNodeAdded, cluster.FactWhole, pair.FactRestored, cluster.FactVoteMoved, pair.FactChange},
		} {
			var got []pair.FactKind
			for _, e := range l.Events(EventFilter{Pair: id, Lasting: true}) {
				if e.Fact.PairName == "pve" {
					got = append(got, e.Fact.Kind)
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s has the events %v, want %v", id, got, want)
			}
			if !l.HasLabels(id, []string{"team=ops"}) || !slices.Contains(l.Labelled(), id) {
				t.Errorf("%s has lost its labels", id)
			}
		}
	}
}
