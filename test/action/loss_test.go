package action

import (
	"errors"
	"testing"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/lab"
)

func atSecond(n int64) time.Time { return time.Unix(n, 0) }

func readySample(primary, mirror string, second int64) sample {
	return sample{&witnessv1.Pair{
		Stage: witnessv1.Stage_STAGE_READY, Primary: primary, Mirror: mirror, Right: witnessv1.Right_RIGHT_LEASED,
		FailoverReady: true, AsOf: &witnessv1.AsOf{Leader: "w1"},
	}, atSecond(second), atSecond(second)}
}

func TestPowerLossOfBoth(t *testing.T) {
	r := Run{watcher: &watcher{samples: []sample{readySample("a", "b", 10), readySample("b", "", 30)}}}
	r.setbacks = []setback{{"a", atSecond(20), atSecond(5), true}, {"b", atSecond(20), atSecond(5), true}}
	for _, unstated := range []bool{true, false} { // before and after the rejoin
		if got := r.listPermits(); len(got) != 1 || got[0].Unstated != unstated {
			t.Errorf("got %v, want one permit with Unstated %t", got, unstated)
		}
		r.samples = append(r.samples, readySample("b", "a", 40))
	}
	if r.setbacks[0].power = false; r.listPermits() != nil {
		t.Error("the power loss of one host permits a loss")
	}
}

func TestRollbackNeedsTheLossOfTheOtherCopy(t *testing.T) {
	promoting := readySample("b", "a", 20) // The right stays leased until the new primary has opened.
	promoting.FailoverReady = false
	r := Run{watcher: &watcher{samples: []sample{readySample("a", "b", 10), promoting}}}
	commits := []lab.Answer{{Host: "a", At: atSecond(15)}, {Host: "b", At: atSecond(21)}}
	r.setbacks = []setback{{host: "b", at: atSecond(25), power: true}}
	if got := r.permitRollback("a", commits); got != nil {
		t.Errorf("after a mere power loss: %v", got)
	}
	r.setbacks[0].power = false
	got := r.permitRollback("a", commits)
	if len(got) != 1 || got[0].From.Before(atSecond(14)) || !got[0].Until.Equal(atSecond(15)) || got[0].Unstated {
		t.Errorf("after a revert: %v, want a stated loss of the last commits on a", got)
	}
	promoting.Cost = &witnessv1.Cost{Kind: witnessv1.ProcedureKind_PROCEDURE_KIND_SWITCHOVER}
	if got := r.permitRollback("a", commits); got != nil {
		t.Errorf("after a switchover: %v", got)
	}
	promoting.Cost = nil
	r.samples = append(r.samples, readySample("b", "a", 22))
	if got := r.permitRollback("a", commits); got != nil {
		t.Errorf("after a has caught up: %v", got)
	}
}

func TestRefusedBreakGlassPermitsNoLoss(t *testing.T) {
	c := &Call{Err: errors.New("exit status 1: break glass refused, nothing was changed: the witness answers")}
	if got := permitBreakGlass(c); got != nil {
		t.Errorf("got %v, want no permit", got)
	}
}

func TestFailedSyncExcusesOnlyAnExposedPrimary(t *testing.T) {
	exposed := readySample("a", "b", 20)
	exposed.Right = witnessv1.Right_RIGHT_SOLE
	r := &Run{watcher: &watcher{samples: []sample{readySample("a", "b", 10), exposed, readySample("a", "b", 22)}}}
	for _, fault := range []struct {
		host   string
		second int64
		want   bool
	}{{"a", 19, false}, {"a", 20, true}, {"a", 21, true}, {"b", 21, false}, {"a", 23, false}} {
		c := &Call{Run: r, Host: &lab.Host{Name: fault.host}, began: atSecond(fault.second)}
		c.returned = c.began.Add(100 * time.Millisecond)
		if got := c.hitExposedPrimary(); got != fault.want {
			t.Errorf("%+v: got %t", fault, got)
		}
	}
}

func TestRevertWithoutMark(t *testing.T) {
	r := &Run{watcher: &watcher{samples: []sample{readySample("a", "b", 10)}}}
	hosts, nodes := []*lab.Host{{Name: "a"}, {Name: "b"}}, []*lab.Node{{ID: "w1"}, {ID: "w2"}, {ID: "w3"}}
	revert, opened := &Call{Run: r, Host: hosts[1]}, atSecond(20)
	if !revert.hasCaughtUp(atSecond(5), opened) || revert.hasCaughtUp(opened, opened) {
		t.Error("a host has caught up if and only if the pair was armed after another host's commit")
	}
	for text, c := range map[string]struct {
		site lab.Site
		want bool
	}{
		"cut=nodes@mirror":   {lab.Site{Hosts: hosts[1:]}, true},
		"cut=primary@mirror": {lab.Site{Hosts: hosts[1:]}, false},
		"cut=all@primary":    {lab.Site{Hosts: hosts[:1]}, false},
		"drop=mirror@nodes":  {lab.Site{Nodes: nodes}, true},
		"drop=primary@nodes": {lab.Site{Nodes: nodes}, false},
		"power-cut@leader":   {lab.Site{Nodes: nodes[:1]}, true},
		"power-cut@w3":       {lab.Site{Nodes: nodes[2:]}, false},
		"power-cut@w2,w3":    {lab.Site{Nodes: nodes[1:]}, true},
	} {
		steps, _ := Parse(text)
		r.calls = []*Call{{Run: r, Step: steps[0], Site: c.site, Prior: r.Seen(), cutsLinks: steps[0].Arg != ""}}
		if got := revert.mayLackWitness(opened); got != c.want {
			t.Errorf("%s hides the mark from the mirror: %t", text, got)
		}
	}
}
