package witnessd_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	statusview "github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/raftstoretest"
)

func TestNodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		leader := w.waitLeader()
		by := w.anyFollower()
		st, err := w.witnessClient(by).GetStatus(t.Context(), &witnessv1.GetStatusRequest{})
		if err != nil || st.GetNode() != leader || len(st.GetNodes()) != 3 || st.GetCommitIndex() == 0 {
			t.Fatalf("status: %v, %v", st, err)
		}
		for _, n := range st.GetNodes() {
			if !n.GetReachable() || !n.GetVoter() || n.GetVersion() != "test" || n.GetApiAddress() != n.GetId()+":7401" ||
				n.GetLeader() != (n.GetId() == leader) || n.GetUptime().AsDuration() <= 0 {
				t.Errorf("node: %v", n)
			}
		}

		w.disks["n4"] = raftstoretest.NewDisk()
		joining := w.nodeConfig("n4")
		joining.Nodes = nil
		w.run("n4", joining)
		add := &witnessv1.AddNodeRequest{Id: "n4", RaftAddress: "n4:7400", ApiAddress: "n4:7401"}
		if _, err := w.witnessClient(by).AddNode(t.Context(), add); err != nil {
			t.Fatalf("add: %v", err)
		}
		w.waitUntil("n4 knows the leader", time.Second, func() bool {
			st, err := w.localStatus("n4")
			return err == nil && st.GetReady()
		})
		if all := w.listPairs("n4"); len(all) != 0 {
			t.Errorf("list by the new node: %v", all)
		}
		for _, bad := range []*witnessv1.AddNodeRequest{
			{Id: "", RaftAddress: "x:1", ApiAddress: "x:2"}, {Id: "n5", RaftAddress: "x", ApiAddress: "x:2"},
			{Id: "n5", RaftAddress: "x:1", ApiAddress: ":2"},
		} {
			_, err := w.witnessClient(by).AddNode(t.Context(), bad)
			wantReason(t, err, "BAD_REQUEST")
		}

		moved, err := w.witnessClient(by).TransferLeadership(t.Context(), &witnessv1.TransferLeadershipRequest{To: "n4"})
		if err != nil || moved.GetLeader() != "n4" {
			t.Fatalf("transfer: %v, %v", moved, err)
		}
		_, err = w.witnessClient(by).TransferLeadership(t.Context(), &witnessv1.TransferLeadershipRequest{To: "n9"})
		wantReason(t, err, "GROUP_CHANGE")

		// A leader that is to be removed hands over first.
		if _, err := w.witnessClient(by).RemoveNode(t.Context(), &witnessv1.RemoveNodeRequest{Id: "n4"}); err != nil {
			t.Fatalf("remove: %v", err)
		}
		st, err = w.witnessClient(by).GetStatus(t.Context(), &witnessv1.GetStatusRequest{})
		if err != nil || len(st.GetNodes()) != 3 || st.GetLeader() == "n4" {
			t.Errorf("after the removal: %v, %v", st, err)
		}
		_, err = w.witnessClient(by).RemoveNode(t.Context(), &witnessv1.RemoveNodeRequest{Id: "n4"})
		wantReason(t, err, "UNKNOWN_NODE")

		// The removed node keeps running, and sends callers to the others.
		time.Sleep(time.Second)
		_, err = w.witnessClient("n4").AddNode(t.Context(), add)
		wantReason(t, err, "NO_LEADER")
		if want := "no longer a member of the witness; stop it, and use the other nodes as endpoints: n1:7401, " +
			"n2:7401, n3:7401"; !strings.Contains(err.Error(), want) {
			t.Errorf("add through the removed node: %v", err)
		}
		if st := w.fullStatus("n4"); len(statusview.RemovedFrom(st)) != 3 {
			t.Errorf("status of the removed node: %v", st)
		}
	})
}

// TestAddNodeThatIsNotThere: the call fails immediately and changes nothing.
func TestAddNodeThatIsNotThere(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		by, leader := w.anyFollower(), w.waitLeader()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		add := &witnessv1.AddNodeRequest{Id: "n5", RaftAddress: "n5:7400", ApiAddress: "n5:7401"}
		refused := func(what, reason, detail string, within time.Duration) {
			t.Helper()
			before, err := w.localStatus(leader)
			if err != nil {
				t.Fatal(err)
			}
			began := time.Now()
			_, err = w.witnessClient(by).AddNode(ctx, add)
			wantReason(t, err, reason)
			if took := time.Since(began); took > within || !strings.Contains(err.Error(), detail) {
				t.Errorf("%s: after %v: %v; want %q", what, took, err, detail)
			}
			after, err := w.localStatus(leader)
			if err != nil || len(after.GetNodes()) != 3 {
				t.Fatalf("%s: %v, %v", what, after, err)
			}
			// At most two audit entries: the request and its refusal.
			if reason == "NODE_UNREACHABLE" && after.GetCommitIndex() > before.GetCommitIndex()+2 {
				t.Errorf("%s: something was written", what)
			}
		}
		refused("nothing runs", "NODE_UNREACHABLE", "n5 is unreachable at n5:7401; start it, then retry", time.Second)
		api, err := w.net.Host("n5").Listen(7401)
		if err != nil {
			t.Fatal(err)
		}
		refused("no raft", "NODE_UNREACHABLE", "n5 is unreachable at n5:7400; start it, then retry", time.Second)
		if err := api.Close(); err != nil {
			t.Fatal(err)
		}
		w.net.Isolate("n5")
		refused("cut off", "NODE_UNREACHABLE", "n5 is unreachable", 3*time.Second)
		w.net.HealAll()

		// The node responds, but its disk is too slow for the caller's deadline.
		w.disks["n5"] = raftstoretest.NewDisk()
		joining := w.nodeConfig("n5")
		joining.Nodes = nil
		w.run("n5", joining)
		time.Sleep(time.Second)
		w.disks["n5"].Hang()
		time.AfterFunc(1500*time.Millisecond, w.disks["n5"].Resume)
		long := ctx
		ctx, cancel = context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		refused("slow disk", "NODE_BEHIND", "it was removed again; find out why", 2*time.Second)
		time.Sleep(time.Second)
		ctx = long
		if _, err = w.witnessClient(by).AddNode(ctx, add); err != nil {
			t.Fatal(err)
		}
	})
}

// TestTransferToNodeBehind: a transfer that cannot succeed is refused, and no change of a pair waits for it.
func TestTransferToNodeBehind(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		leader, behind := w.waitLeader(), w.anyFollower()
		w.createSales(leader)
		w.stop(behind)
		w.createPair(leader, "crm", "c", "d")
		for range 2 {
			_, err := w.witnessClient(leader).TransferLeadership(t.Context(), &witnessv1.TransferLeadershipRequest{To: behind})
			wantReason(t, err, "NODE_BEHIND")
			if !strings.Contains(err.Error(), behind) || !strings.Contains(err.Error(), "until witnessctl status shows it") {
				t.Errorf("transfer: %v", err)
			}
			began := time.Now()
			if _, err := w.adminClient(leader).Pause(t.Context(), &witnessv1.PauseRequest{Pair: "sales"}); err != nil {
				t.Error(err)
			}
			if took := time.Since(began); took > 100*time.Millisecond {
				t.Errorf("a change waited for %v", took)
			}
		}
		// The up-to-date node is chosen. Without a candidate, shutdown does not wait.
		moved, err := w.witnessClient(leader).TransferLeadership(t.Context(), &witnessv1.TransferLeadershipRequest{})
		if err != nil || moved.GetLeader() == leader || moved.GetLeader() == behind {
			t.Fatalf("transfer: %v, %v", moved, err)
		}
		w.stop(leader)
		began := time.Now()
		w.stop(moved.GetLeader())
		if took := time.Since(began); took > time.Second {
			t.Errorf("the stop took %v", took)
		}
	})
}

func (w *world) listPairs(by string) []*witnessv1.Pair {
	w.t.Helper()
	r, err := w.adminClient(by).ListPairs(w.t.Context(), &witnessv1.ListPairsRequest{})
	if err != nil {
		w.t.Fatalf("list by %s: %v", by, err)
	}
	return r.GetPairs()
}

// TestRestartedNode: a restarted node keeps its state and catches up.
func TestRestartedNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		w.waitLeader()
		w.createSales("n1")
		node := w.anyFollower()
		w.stop(node)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		if _, err := w.adminClient(w.waitLeader()).Pause(ctx, &witnessv1.PauseRequest{Pair: "sales"}); err != nil {
			t.Fatal(err)
		}
		w.run(node, w.nodeConfig(node))
		w.waitUntil("it has caught up", 3*time.Second, func() bool {
			r, err := w.adminClient(node).GetPair(ctx, &witnessv1.GetPairRequest{Pair: "sales", Stale: true})
			return err == nil && r.GetPair().GetMode() == witnessv1.Mode_MODE_MANUAL
		})
	})
}
