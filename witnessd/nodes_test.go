package witnessd_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	statusview "github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/raftstoretest"
)

// threeNodes returns a settled witness, its leader and its two followers.
func threeNodes(t *testing.T) (w *world, leader string, followers []string) {
	t.Helper()
	w = newWorld(t, "n1", "n2", "n3")
	leader = w.waitLeader()
	w.createSales(leader)
	time.Sleep(time.Second)
	return w, leader, slices.DeleteFunc(slices.Clone(w.ids), func(id string) bool { return id == leader })
}

func (w *world) fullStatus(by string) *witnessv1.GetStatusResponse {
	w.t.Helper()
	s, err := w.witnessClient(by).GetStatus(w.t.Context(), &witnessv1.GetStatusRequest{})
	if err != nil {
		w.t.Fatalf("status by %s: %v", by, err)
	}
	return s
}

func (w *world) wantParticipation(by, node string, want witnessv1.Participation, active int) {
	w.t.Helper()
	s := w.fullStatus(by)
	if got := s.GetNodes()[slices.Index(w.ids, node)].GetParticipation(); got != want || statusview.Voters(s).Active != active {
		w.t.Errorf("%s is %v, want %v with %d active voters:\n%v", node, got, want, active, s)
	}
}

// wantSameTerm fails if a node's term changes within half a minute.
func (w *world) wantSameTerm(by string) {
	w.t.Helper()
	before := w.fullStatus(by)
	time.Sleep(30 * time.Second)
	if after := w.fullStatus(by); after.GetTerm() != before.GetTerm() || after.GetLeader() == "" {
		w.t.Errorf("%s led term %d, and now %q leads term %d", before.GetLeader(), before.GetTerm(), after.GetLeader(),
			after.GetTerm())
	}
}

func TestUnreachableLeaderStepsDown(t *testing.T) {
	tests := map[string]struct {
		ports  []string
		third  bool // runs
		leaves bool
	}{
		"both ports":                 {[]string{":7400", ":7401"}, true, true},
		"Raft port":                  {[]string{":7400"}, true, true},
		"API port":                   {[]string{":7401"}, true, true},
		"API port, third node down":  {[]string{":7401"}, false, true},
		"Raft port, third node down": {[]string{":7400"}, false, false}, // no other node could be elected
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, leader, followers := threeNodes(t)
				if !test.third {
					w.stop(followers[1])
				}
				for _, port := range test.ports {
					w.net.BlockPort(leader + port)
				}
				time.Sleep(10 * time.Second)
				s := w.fullStatus(followers[0])
				if (s.GetLeader() != leader) != test.leaves || !statusview.Voters(s).HasQuorum() {
					t.Fatalf("%s led, and now: %v", leader, s)
				}
				w.createPair(followers[0], "crm", "c", "d")
				w.wantSameTerm(followers[0])
			})
		})
	}
}

func TestLeaderStays(t *testing.T) {
	for name, block := range map[string]func(w *world, followers []string){
		"no agents": func(*world, []string) {},
		"a follower's ports are closed": func(w *world, followers []string) {
			w.net.BlockPort(followers[1] + ":7400")
			w.net.BlockPort(followers[1] + ":7401")
		},
		"every API is closed": func(w *world, _ []string) {
			for _, id := range w.ids {
				w.net.BlockPort(id + ":7401")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, leader, followers := threeNodes(t)
				term := w.fullStatus(leader).GetTerm()
				block(w, followers)
				time.Sleep(30 * time.Second)
				w.net.HealAll()
				if s := w.fullStatus(leader); s.GetTerm() != term {
					t.Errorf("the term went from %d to %d", term, s.GetTerm())
				}
			})
		})
	}
}

func TestTransferToUnreachableNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, leader, followers := threeNodes(t)
		w.net.BlockPort(followers[0] + ":7401")
		w.wantParticipation(leader, followers[0], witnessv1.Participation_PARTICIPATION_ACTIVE, 3)
		_, err := w.witnessClient(leader).TransferLeadership(t.Context(), &witnessv1.TransferLeadershipRequest{To: followers[0]})
		wantReason(t, err, "NODE_UNREACHABLE")
		moved, err := w.witnessClient(leader).TransferLeadership(t.Context(), &witnessv1.TransferLeadershipRequest{})
		if err != nil || moved.GetLeader() != followers[1] {
			t.Errorf("transfer: %v, %v; want %s", moved, err, followers[1])
		}
	})
}

func TestChangesKeepTheQuorum(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, leader, followers := threeNodes(t)
		w.net.BlockPort(followers[1] + ":7400") // its API still answers
		w.wantParticipation(leader, followers[1], witnessv1.Participation_PARTICIPATION_DISCONNECTED, 2)
		for _, id := range []string{followers[0], leader} {
			_, err := w.witnessClient(leader).RemoveNode(t.Context(), &witnessv1.RemoveNodeRequest{Id: id})
			wantReason(t, err, "QUORUM_AT_RISK")
			_, err = w.witnessClient(leader).AddNode(t.Context(),
				&witnessv1.AddNodeRequest{Id: id, RaftAddress: "typo:7400", ApiAddress: "typo:7401"})
			wantReason(t, err, "QUORUM_AT_RISK")
		}
		s := w.fullStatus(leader)
		for _, n := range s.GetNodes() {
			if n.GetApiAddress() != n.GetId()+":7401" || !n.GetVoter() || s.GetLeader() != leader {
				t.Errorf("something was changed: %v", s)
			}
		}
		if _, err := w.witnessClient(leader).RemoveNode(t.Context(), &witnessv1.RemoveNodeRequest{Id: followers[1]}); err != nil {
			t.Error(err)
		}
	})
}

// The entries with which a term begins are never applied, and must not count as missing.
func TestCaughtUpAfterChangeOfLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, leader, _ := threeNodes(t)
		w.stop(leader)
		w.run(leader, w.nodeConfig(leader))
		time.Sleep(3 * time.Second)
		s := w.fullStatus(w.waitLeader())
		for _, n := range s.GetNodes() {
			if n.GetAppliedIndex() != s.GetCommitIndex() || statusview.Voters(s).MayFail() != 1 {
				t.Errorf("%s is behind: %v", n.GetId(), s)
			}
		}
	})
}

// The leader's last contacts are recent, and it steps down while it waits for new ones.
func TestStatusOfLeaderThatJustLostItsQuorum(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, leader, followers := threeNodes(t)
		for _, id := range followers {
			w.net.BlockPort(id + ":7400")
		}
		if s := w.fullStatus(leader); statusview.Voters(s).HasQuorum() {
			t.Errorf("status: %v", s)
		}
	})
}

func TestEmptyDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, leader, followers := threeNodes(t)
		stale, emptied := followers[0], followers[1]
		w.stop(stale)
		w.createPair(leader, "crm", "c", "d")
		w.stop(emptied)
		w.stop(leader)
		w.disks[emptied] = raftstoretest.NewDisk()
		w.run(emptied, w.nodeConfig(emptied))
		w.run(stale, w.nodeConfig(stale))
		time.Sleep(10 * time.Second)
		w.wantParticipation(stale, emptied, witnessv1.Participation_PARTICIPATION_EMPTY, 0)
		if s := w.fullStatus(emptied); statusview.Outside(s) || s.GetLeader() != "" {
			t.Errorf("status of the emptied node: %v", s)
		}
		w.run(leader, w.nodeConfig(leader))
		w.waitUntil("all nodes vote", 20*time.Second, func() bool { return statusview.Voters(w.fullStatus(stale)).MayFail() == 1 })
		if pairs := w.listPairs(emptied); len(pairs) != 2 {
			t.Errorf("pairs: %v", pairs)
		}
	})
}

func TestStatusNamesNodeOfAnotherWitness(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, leader, followers := threeNodes(t)
		other, _, _ := threeNodes(t)
		other.stop(followers[0])
		w.stop(followers[0])
		w.disks[followers[0]] = other.disks[followers[0]]
		w.run(followers[0], w.nodeConfig(followers[0]))
		time.Sleep(3 * time.Second)
		w.wantParticipation(leader, followers[0], witnessv1.Participation_PARTICIPATION_OTHER_WITNESS, 2)
	})
}

// blockAPIFromStart keeps the first leader of a new world from querying a node, and keeps that node from being
// elected. The node cannot be cut off entirely, because bootstrapping needs all nodes.
func (w *world) blockAPIFromStart(id string) {
	w.stop(id)
	w.net.BlockPort(id + ":7401")
	c := w.nodeConfig(id)
	c.Nodes = nil
	w.run(id, c)
}
