package action

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/need"
)

// TestEveryChangingRPCHasAction leaves the clusters to TestEveryClusterRPCHasAction in test/e2e/corosync.
func TestEveryChangingRPCHasAction(t *testing.T) {
	exempt := regexp.MustCompile(`\.(Get|List|Watch|Explain)[A-Z]|AdminService\..*Cluster|\.(Agent|Partner|Relay)Service\.`)
	called := map[string]bool{}
	for _, a := range All() {
		for rpc := range strings.FieldsSeq(a.RPCs) {
			called[rpc] = true
		}
	}
	protoregistry.GlobalFiles.RangeFilesByPackage("witness.v1", func(f protoreflect.FileDescriptor) bool {
		for s := range f.Services().Len() {
			for i := range f.Services().Get(s).Methods().Len() {
				m := f.Services().Get(s).Methods().Get(i)
				if !called[string(m.Name())] && !exempt.MatchString(string(m.FullName())) {
					t.Errorf("%s has no action", m.FullName())
				}
				delete(called, string(m.Name()))
			}
		}
		return true
	})
	if len(called) > 0 {
		t.Errorf("these are no RPCs: %v", called)
	}
}

// TestSchedule requires that a seed determines a plan which fits its lab, and that every action is drawn.
func TestSchedule(t *testing.T) {
	need.Time(t)
	drawn, plans := map[string]bool{}, map[string]bool{}
	for seed := range uint64(1160) {
		g, only := generator{engine: "postgres"}, [][]string{nil, nil, {"state"}}[seed%3]
		if seed%3 == 0 {
			g.engine = "mariadb"
		}
		switch {
		case seed >= 1100:
			only = [][]string{{"load"}, {"sick"}}[seed%2]
		case seed >= 1000:
			g.engine, only = "demo", [][]string{nil, {"surroundings"}, {"surroundings"}}[seed%3]
		case seed >= 900:
			only = []string{"damage"}
		}
		plan, _ := Draw(g.engine, seed, only)
		again, _ := Draw(g.engine, seed, only)
		if _, err := g.configure(plan); err != nil || plan != again {
			t.Fatalf("seed %d gives %q, then %q: %v", seed, plan, again, err)
		}
		steps, _ := Parse(plan)
		for i, s := range steps {
			drawn[s.Name], plans[plan] = true, true
			if s.Kind == State && s.Uses != "" && slices.ContainsFunc(steps[:i], func(o Step) bool { return o.Uses == s.Uses }) {
				t.Errorf("%q has two states of the group %s", plan, s.Uses)
			}
		}
	}
	for _, a := range All() {
		if a.Kind != Feature && a.Kind != Control && !drawn[a.Name] {
			t.Errorf("%s is never drawn", a.Name)
		}
	}
	if len(plans) < 1100 {
		t.Errorf("only %d plans differ", len(plans))
	}
}

func TestExplainsReasons(t *testing.T) {
	for _, c := range []struct {
		plan, reasons string
		want          bool
	}{
		{"max_connections=300@b", "replay is paused: max_connections is lower than the primary's", true},
		{"max_connections=300@b", "the mirror does not follow", false},
		{"target-name@a", "recovery_target_name is set", false}, // it must have no effect on a mirror
		{"target-name@a huge-pages@a", "the server needs huge_pages", true},
	} {
		var r Run
		steps, err := Parse(c.plan)
		for _, s := range steps {
			r.calls = append(r.calls, &Call{Step: s})
		}
		if got := r.isExcused(c.reasons); got != c.want || err != nil {
			t.Errorf("%s excuses %q: %t, %v", c.plan, c.reasons, got, err)
		}
	}
}

func TestRepairKeepsOtherTargets(t *testing.T) {
	var r Run
	steps, _ := Parse("power-cut@nodes power-cut@mirror repair=power-cut@nodes")
	for _, s := range steps[:2] {
		r.calls = append(r.calls, &Call{Step: s, ended: time.Now()})
	}
	if steps[2].Start(&Call{Run: &r, Step: steps[2]}); !r.calls[0].due || r.calls[1].due {
		t.Errorf("repaired the nodes: %t, and the mirror: %t", r.calls[0].due, r.calls[1].due)
	}
}

func TestPermitsAreNarrow(t *testing.T) {
	at := func(second int) time.Time { return time.Unix(int64(second), 0) }
	r := Run{watcher: &watcher{}}
	for i, state := range []string{"a b LEASED", "a b LEASED", "a b SOLE", "b a SOLE"} {
		f := strings.Fields(state)
		r.samples = append(r.samples, sample{&witnessv1.Pair{
			Stage: witnessv1.Stage_STAGE_READY, Primary: f[0], Mirror: f[1], Right: witnessv1.Right(witnessv1.Right_value["RIGHT_"+f[2]]),
		}, at(10 * i), at(10 * i)})
	}
	if p := r.permitHandover("", r.listHandovers()[0]); !p.From.Equal(at(10)) || !p.Until.Equal(at(30)) {
		t.Errorf("a forced failover permits %v, want only the time since the pair was armed", p)
	}
	for i, host := range []string{"b", "a"} { // Only the power loss of both hosts permits anything.
		r.setbacks = append(r.setbacks, setback{host, at(25), at(5), true})
		if got := r.listPermits(); len(got) != i {
			t.Errorf("after the power loss of %s: %v, want %d permits", host, got, i)
		}
	}
}

func TestUnwrapLines(t *testing.T) {
	long := strings.Repeat("x", 90)
	got := unwrapLines("witness\n  why  w1 " + long + "\n       is\n       slow\n  w2 " + long + "\n  w3\n")
	if want := []string{"witness", "why w1 " + long + " is slow", "w2 " + long, "w3"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
