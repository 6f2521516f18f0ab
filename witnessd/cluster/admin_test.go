package cluster_test

import (
	"reflect"
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/cluster"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// step prepares a cluster for a table's row.
type step = func(*world)

// newPrepared returns a cluster with manual handover that was ready before the steps.
func newPrepared(t *testing.T, steps []step) *world {
	w := newWhole(t, manual, 0)
	for _, do := range steps {
		do(w)
	}
	return w
}

func wait(d time.Duration) step { return func(w *world) { w.run(d) } }
func settle(w *world)           { w.run(w.settleDelay()) }
func splitNodes(w *world)       { w.split(0, 0); w.run(second) }
func crashA(w *world)           { w.a.crash() }
func crashB(w *world)           { w.b.crash() }
func cutOffA(w *world)          { w.a.cutOff() }
func stopClientA(w *world)      { w.a.client.stop(); w.run(100 * ms) }
func stopClientB(w *world)      { w.b.client.stop(); w.run(100 * ms) }
func electLeader(w *world)      { w.elect(false); w.run(2 * second) }
func restoreBackup(w *world)    { w.restore() }
func addAgain(w *world)         { w.removeAndAdd() }
func proposeRemoval(w *world)   { w.request(cluster.Remove{Force: true}) }
func setAuto(w *world)          { w.request(cluster.Set{Handover: new(auto)}); w.run(second) }

func TestRefusedRequests(t *testing.T) {
	force := cluster.Force{HostOff: "a", Epoch: 2}
	for _, test := range []struct {
		name    string
		steps   []step
		request cluster.Request
		want    pair.Reason
	}{
		{"a third node", nil, cluster.AddNode{Host: "c"}, pair.ReasonBadSpec},
		{"during another change", []step{proposeRemoval}, cluster.Set{}, pair.ReasonChangeUndecided},
		{"auto while the vote is permanent", []step{splitNodes}, cluster.Set{Handover: new(auto)}, cluster.ReasonVoteHeld},
		{"force without a host", nil, cluster.Force{Epoch: 1}, pair.ReasonHostOffUnconfirmed},
		{"force in another epoch", nil, force, pair.ReasonStaleEpoch},
		{"force from a running host", []step{splitNodes}, force, pair.ReasonHostOffUnconfirmed},
		{"force while corosync may count the vote", []step{splitNodes, stopClientA}, force, pair.ReasonHostOffUnconfirmed},
		{"force from a ring's member", []step{cutOffA, settle}, cluster.Force{HostOff: "a", Epoch: 1}, pair.ReasonHostOffUnconfirmed},
		{"force under a new leader", []step{splitNodes, crashA, electLeader}, force, pair.ReasonGrace},
		{"force to a lost host", []step{splitNodes, crashA, crashB, settle}, force, pair.ReasonHostSilent},
		{"force without qdevice", []step{splitNodes, crashA, stopClientB, settle}, force, cluster.ReasonClientDown},
		{"remove while in use", []step{stopClientA}, cluster.Remove{}, cluster.ReasonVoteHeld},
		{"remove with a silent holder", []step{splitNodes, cutOffA, crashB, settle}, cluster.Remove{}, cluster.ReasonVoteHeld},
		{"remove under a new leader", []step{cutOffA, stopClientB, electLeader}, cluster.Remove{}, cluster.ReasonVoteHeld},
	} {
		t.Run(test.name, func(t *testing.T) {
			w := newPrepared(t, test.steps)
			c, got := w.leader.watch.HandleRequest(w.record, test.request, "ann", "", w.instant())
			if c != nil || got == nil || got.Reason != test.want || got.Do == "" {
				t.Errorf("got command %+v and refusal %#v, want %s with a remedy", c, got, test.want)
			}
		})
	}
}

func TestAcceptedRequests(t *testing.T) {
	for _, test := range []struct {
		name    string
		steps   []step
		request cluster.Request
		cause   string // empty: nothing to do
	}{
		{"a known node", nil, cluster.AddNode{Host: "b"}, ""},
		{"the same settings", nil, cluster.Set{Handover: new(manual), Labels: &[]string{}}, ""},
		{"new settings", nil, cluster.Set{Handover: new(auto), Labels: &[]string{"env=prod"}},
			"handover is auto; labels are env=prod: planned"},
		{"manual during a split", []step{setAuto, splitNodes}, cluster.Set{Handover: new(manual)}, "handover is manual: planned"},
		{"force to the holder", []step{crashA, settle}, cluster.Force{HostOff: "a", Epoch: 2}, ""},
		{"force from a stopped node", []step{splitNodes, stopClientA, settle}, cluster.Force{HostOff: "a", Epoch: 2},
			"the vote was forced to b; a was stated to be off: planned"},
		{"remove when unused", []step{stopClientA, stopClientB}, cluster.Remove{}, "the cluster was removed: planned"},
		{"remove when switched off", []step{crashA, crashB, settle}, cluster.Remove{}, "the cluster was removed: planned"},
		{"remove by force", nil, cluster.Remove{Force: true}, "the cluster was removed: planned"},
	} {
		t.Run(test.name, func(t *testing.T) {
			w := newPrepared(t, test.steps)
			c, refusal := w.leader.watch.HandleRequest(w.record, test.request, "ann", "planned", w.instant())
			if refusal != nil || (c != nil) != (test.cause != "") || c != nil && (c.Cause != test.cause || c.By != "ann") {
				t.Errorf("got command %+v and refusal %v, want the cause %q", c, refusal, test.cause)
			}
			if got := w.leader.watch.Pending(); got != (c != nil) {
				t.Errorf("pending is %t with the command %+v", got, c)
			}
		})
	}
}

func TestApply(t *testing.T) {
	type record = cluster.Record
	before := record{Revision: 5, Epoch: 2, Since: 100}
	for _, test := range []struct {
		name       string
		term       pair.Term
		next, want record
		refusal    pair.Reason
	}{
		{"the same epoch", 3, before, record{Revision: 6, Epoch: 2, Since: 100}, ""},
		{"a new epoch", 3, record{Revision: 5, Epoch: 3}, record{Revision: 6, Epoch: 3, Since: 200}, ""},
		{"an earlier revision", 3, record{Revision: 4}, before, pair.ReasonStaleRevision},
		{"an earlier term", 2, before, before, pair.ReasonStaleTerm},
	} {
		got, refusal := before.Apply(cluster.Command{Next: test.next, Term: test.term, At: 200}, 3)
		if refusal == nil {
			refusal = &pair.Refusal{}
		}
		if !reflect.DeepEqual(got, test.want) || refusal.Reason != test.refusal {
			t.Errorf("%s: got %+v and %q, want %+v and %q", test.name, got, refusal.Reason, test.want, test.refusal)
		}
	}
}
