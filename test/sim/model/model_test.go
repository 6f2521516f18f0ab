package main

import (
	"bytes"
	"reflect"
	"runtime"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/test/need"
)

// TestModel explores a subset of what `make model` does.
func TestModel(t *testing.T) {
	need.Time(t)
	var out bytes.Buffer
	states := 0
	for _, r := range runSearches(settings{subset: quickSubset(), workers: runtime.NumCPU()}, &out, nil) {
		states += r.states
		if r.violation != "" || !r.complete {
			t.Fatal(out.String())
		}
	}
	t.Logf("%d states\n%s", states, out.String())
	if states < 300_000 {
		t.Errorf("only %d states: the search does not see what it should", states)
	}
}

// TestSteadyState checks that a fault-free pair keeps its fingerprint although its clocks and counters advance.
func TestSteadyState(t *testing.T) {
	s := startState("armed")
	s.runSteps(1)
	var e encoder
	first := e.fingerprint(s)
	for range 3 {
		s.runSteps(1)
		if e.fingerprint(s) != first {
			t.Fatal("a step of time without a fault leads to another state")
		}
	}
	s.mutableHost(b).file.Released = 1
	if e.fingerprint(s) == first {
		t.Error("a different epoch file has the same fingerprint")
	}
}

// TestStartStates checks that each start state is valid and can recover.
func TestStartStates(t *testing.T) {
	for _, f := range allFamilies() {
		for _, name := range f.starts {
			s := startState(name)
			if s.violation != "" {
				t.Errorf("%s: %s", name, s.violation)
			}
			var e encoder
			q := &search{family: f, workers: 1, good: newVisited()}
			if why := q.findDeadEnd(s, &e); why != "" {
				t.Errorf("%s: %s", name, why)
			}
		}
	}
}

// TestFindsWhatIsWrong checks that a violation is found and has a readable trace.
func TestFindsWhatIsWrong(t *testing.T) {
	f := allFamilies()[0]
	f.verbs = []verb{reboot}
	f.budget = 1
	start := startState("armed")
	start.mutableHost(b).endless = true // the fence of the mirror stays open: nothing keeps it from serving beside the primary
	d := &start.mutableHost(b).db
	d.primary, d.following, d.held = true, false, false
	q := &search{family: f, workers: 2, good: newVisited()}
	r := q.run(start, "broken", nil)
	if !strings.Contains(r.violation, "G1") || !strings.Contains(r.trace, "VIOLATION") {
		t.Errorf("violation %q, trace\n%s", r.violation, r.trace)
	}
}

// TestFieldsExist checks that every field named in plan.go exists.
func TestFieldsExist(t *testing.T) {
	there := map[string]bool{}
	var walk func(reflect.Type)
	walk = func(u reflect.Type) {
		switch u.Kind() {
		case reflect.Pointer, reflect.Array, reflect.Slice:
			walk(u.Elem())
		case reflect.Struct:
			for f := range u.Fields() {
				there[u.Name()+"."+f.Name] = true
				walk(f.Type)
			}
		default:
		}
	}
	for u := range plans {
		walk(u)
	}
	for name := range ignoredFields {
		if !there[name] {
			t.Errorf("there is no field %s", name)
		}
	}
	for name := range horizons {
		if !there[name] {
			t.Errorf("there is no field %s", name)
		}
		if ignoredFields[name] {
			t.Errorf("%s is both encoded and ignored", name)
		}
	}
}

func TestCalledWrongly(t *testing.T) {
	var out, errs bytes.Buffer
	if code := run([]string{"-family", "none"}, &out, &errs); code != 2 || !strings.Contains(errs.String(), "-list") {
		t.Errorf("exit status %d, %q", code, errs.String())
	}
	for _, args := range [][]string{{"more"}, {"-workers", "0"}, {"-states", "-5"}, {"-more", "-1"}, {"-start", "armed,x"}} {
		if code := run(args, &out, &errs); code != 2 {
			t.Errorf("%v: exit status %d", args, code)
		}
	}
	if code := run([]string{"-list"}, &out, &errs); code != 0 || !strings.Contains(out.String(), "restores") {
		t.Errorf("exit status %d, %q", code, out.String())
	}
}

// TestPolicyChangesApply guards against a policy that Validate refuses, which would make its moves do nothing.
func TestPolicyChangesApply(t *testing.T) {
	if r := startState("shortened").record; r.Policy.Lease != leaseTicks || r.LongestLease != 2*leaseTicks {
		t.Errorf("lease %v, longest lease %v", r.Policy.Lease, r.LongestLease)
	}
}

func TestUnfinishedSearchIsInconclusive(t *testing.T) {
	var out, errs bytes.Buffer
	code := run([]string{"-family", "all", "-start", "armed", "-states", "100"}, &out, &errs)
	if code != 3 || !strings.Contains(out.String(), "inconclusive") || strings.Contains(out.String(), "nothing found") {
		t.Errorf("exit status %d, want 3; output %q", code, out.String())
	}
}
