package cluster_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/corosync/vote"
	"github.com/witnessd/witnessd/witnessd/cluster"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// configureB changes what qdevice on b reports.
func configureB(change func(*vote.View)) step {
	return func(w *world) {
		change(&w.b.client.view)
		settle(w)
	}
}

func setTimeouts(a, b time.Duration) step {
	return func(w *world) {
		w.a.setTimeout(a)
		w.b.setTimeout(b)
		settle(w)
	}
}

func TestStatus(t *testing.T) {
	const down = "cluster_node_down"
	for _, test := range []struct {
		name     string
		steps    []step
		state    cluster.State
		ready    bool
		warnings string
		whyNotB  string // a part of the reason why b gets no vote
	}{
		{"whole", nil, cluster.StateWhole, true, "", ""},
		{"an overdue report", []step{crashA, wait(2500 * ms)}, cluster.StateWhole, false, "", ""},
		{"a silent agent", []step{cutOffA, settle}, cluster.StateWhole, false, down, ""},
		{"being removed", []step{proposeRemoval}, cluster.StateWhole, false, "", "being decided"},
		{"no qdevice", []step{stopClientB}, cluster.StateWhole, false, down, "on b is not connected"},
		{"a frozen qdevice", []step{func(w *world) { w.b.client.freeze() }, settle}, cluster.StateWhole, false, down, "not responding"},
		{"no qdevice at all", []step{stopClientA, stopClientB}, cluster.StateNoVote, false, down + " " + down, "not connected"},
		{"deciding", []step{cutOffA, splitNodes}, cluster.StateDeciding, false, "", "b gets the vote within 4.3s"},
		{"split", []step{splitNodes}, cluster.StateOneNode, false, "", "the nodes are split, and a has the vote"},
		{"an overdue holder", []step{splitNodes, crashA, wait(2500 * ms)}, cluster.StateUnknown, false, "", "a has the vote"},
		{"a lost holder", []step{splitNodes, crashA, settle}, cluster.StateNoVote, false, down, "cluster force sales --host-off a"},
		{"a new leader", []step{setAuto, splitNodes, cutOffA, electLeader}, cluster.StateUnknown, false, down, "b gets the vote"},
		{"both lost", []step{crashA, crashB, settle}, cluster.StateUnknown, false, down + " " + down, "b is not reporting"},
		{"forming, also after a restore", []step{cutOffA, addAgain, (*world).takeBackup, restoreBackup, settle},
			cluster.StateForming, false, down, "a has not confirmed ring"},
		{"a clone", []step{func(w *world) { w.a.clone() }, settle}, cluster.StateWhole, false, "duplicate_host", ""},
		{"slow", []step{setTimeouts(10*second, 10*second)}, cluster.StateWhole, true, "cluster_slow", ""},
		{"two timeouts", []step{setTimeouts(10*second, 2*second)}, cluster.StateWhole, false, "timeout_differs cluster_slow", ""},
		{"two tie breakers", []step{configureB(func(v *vote.View) { v.Preferred = 2 })},
			cluster.StateWhole, true, "tie_breaker_differs", ""},
		{"two clusters", []step{configureB(func(v *vote.View) { v.ClusterName = "other" })},
			cluster.StateWhole, false, "cluster_mismatch", ""},
		{"one node id twice", []step{configureB(func(v *vote.View) { v.NodeID = 1 })},
			cluster.StateWhole, false, "cluster_mismatch", "b has node id 1 instead of 2"},
		{"four nodes", []step{configureB(func(v *vote.View) { v.Configured = 4 })},
			cluster.StateWhole, false, "cluster_size", "has 2 of 4 nodes"},
	} {
		t.Run(test.name, func(t *testing.T) {
			s := newPrepared(t, test.steps).status()
			var codes []string
			for _, warning := range s.Warnings {
				codes = append(codes, warning.Code)
			}
			if s.State != test.state || s.Ready != test.ready || !slices.Equal(codes, strings.Fields(test.warnings)) {
				t.Errorf("got state %d, ready %t and %v, want %d, %t and [%s]",
					s.State, s.Ready, codes, test.state, test.ready, test.warnings)
			}
			why := s.Nodes[1].Why
			if (why == nil) != (test.whyNotB == "") || why != nil && !strings.Contains(why.Detail+why.Do, test.whyNotB) {
				t.Errorf("b has no vote because of %#v, want %q", why, test.whyNotB)
			}
		})
	}
}

// TestPredict also causes each loss, and so checks the table itself.
func TestPredict(t *testing.T) {
	a, b := map[pair.HostID]bool{"a": true}, map[pair.HostID]bool{"b": true}
	for _, test := range []struct {
		name  string
		steps []step
		lost  pair.Lost
		want  pair.Fate
	}{
		{"the witness", nil, pair.Lost{Witness: true}, pair.FateServes},
		{"a node and the leader", nil, pair.Lost{Hosts: a, Leader: true}, pair.FateServes},
		{"a node and the witness", nil, pair.Lost{Hosts: a, Witness: true}, pair.FateDown},
		{"both nodes", nil, pair.Lost{Hosts: map[pair.HostID]bool{"a": true, "b": true}}, pair.FateDown},
		{"the only node with qdevice", []step{stopClientB}, pair.Lost{Hosts: a}, pair.FateDown},
		{"the partner of an overdue node", []step{crashA, wait(2500 * ms)}, pair.Lost{Hosts: b}, pair.FateUnknown},
		{"a node during a change", []step{proposeRemoval}, pair.Lost{Hosts: b}, pair.FateUnknown},
		{"a node while forming", []step{stopClientB, addAgain, settle}, pair.Lost{Hosts: a}, pair.FateUnknown},
		{"the leader, without any qdevice", []step{stopClientA, stopClientB}, pair.Lost{Leader: true}, pair.FateUnknown},
		{"the leader, with a silent holder", []step{splitNodes, cutOffA, restoreBackup, settle}, pair.Lost{Leader: true}, pair.FateUnknown},
		{"the node with the longer timeout", []step{setTimeouts(10*second, 2*second)}, pair.Lost{Hosts: a}, pair.FateUnknown},
		{"the node with the shorter timeout", []step{setTimeouts(10*second, 2*second)}, pair.Lost{Hosts: b}, pair.FateServes},
		{"manual: the holder", []step{splitNodes}, pair.Lost{Hosts: a}, pair.FateDown},
		{"manual: all but the holder", []step{splitNodes}, pair.Lost{Hosts: b, Witness: true}, pair.FateServes},
		{"auto: the holder", []step{setAuto, splitNodes}, pair.Lost{Hosts: a}, pair.FateMoves},
		{"auto: the witness", []step{setAuto, splitNodes}, pair.Lost{Witness: true}, pair.FateDown},
	} {
		t.Run(test.name, func(t *testing.T) {
			w := newPrepared(t, test.steps)
			if got := w.checkPrediction(test.lost); got.Fate != test.want {
				t.Errorf("got %+v, want fate %d", got, test.want)
			}
		})
	}
}
