package rpc

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/protocol/wire"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/backend"
)

var update = flag.Bool("update", false, "rewrite testdata/rights.txt")

// servedMethods returns the full names of all methods that a node serves.
func servedMethods(t *testing.T) map[string]grpc.MethodInfo {
	t.Helper()
	s := New((&quickTerm{}).serverOptions())
	all := map[string]grpc.MethodInfo{}
	for name, service := range s.servers[""].GetServiceInfo() {
		for _, m := range service.Methods {
			all["/"+name+"/"+m.Name] = m
		}
	}
	return all
}

// TestEveryCallHasARow fails for a method without a row in the rights table, and for a row without a method.
func TestEveryCallHasARow(t *testing.T) {
	all, table := servedMethods(t), rightsTable()
	for m, info := range all {
		r, ok := table[m]
		if !ok {
			t.Errorf("%s has no row in rights.go: add who may call it", m)
		}
		if strings.HasPrefix(m, "/witness.v1.Admin") && r.change == isReadOnly(m) {
			t.Errorf("%s: change is %t", m, r.change)
		}
		if r.scope != scopePair {
			continue
		}
		request := must(messageOf(m, protoreflect.MethodDescriptor.Input))
		_, namesPair := request.(interface{ GetPair() string })
		_, namesCluster := request.(clusterRequest)
		if !namesPair && !namesCluster || info.IsClientStream || info.IsServerStream {
			t.Errorf("%s: admitPair cannot check its pair against a user's labels", m)
		}
	}
	for m := range table {
		if _, ok := all[m]; !ok {
			t.Errorf("%s has a row in rights.go, but is not served", m)
		}
	}
	if table["/witness.v1.AdminService/Nothing"].denialReason(identity.Identity{}, true) == "" {
		t.Error("a call without a row is permitted")
	}
}

// TestRights checks every method with every kind of identity, and compares the matrix with testdata/rights.txt.
func TestRights(t *testing.T) {
	who := map[string]identity.Identity{
		"1 nobody":    {},
		"2 node":      {Witness: "w", Kind: identity.Node, Name: "n2"},
		"3 host":      {Witness: "w", Kind: identity.Host, Name: "db1"},
		"4 viewer":    {Witness: "w", Kind: identity.User, Role: identity.Viewer, Name: "v"},
		"5 operator":  {Witness: "w", Kind: identity.User, Role: identity.Operator, Name: "o"},
		"6 admin":     {Witness: "w", Kind: identity.User, Role: identity.Admin, Name: "a"},
		"7 admin for": {Witness: "w", Kind: identity.User, Role: identity.Admin, Name: "a", Labels: []string{"team=x"}},
	}
	names := slices.Sorted(maps.Keys(who))
	var b strings.Builder
	fmt.Fprintf(&b, "%-70s", "")
	for _, n := range names {
		fmt.Fprintf(&b, "%-10s", n[2:])
	}
	b.WriteString("\n")
	table := rightsTable()
	writeRow := func(title string, r right, optedIn bool) {
		fmt.Fprintf(&b, "%-70s", title)
		for _, n := range names {
			word := "-"
			if r.denialReason(who[n], optedIn) == "" {
				word = "yes"
				if len(who[n].Labels) > 0 && (r.scope == scopePair || r.scope == scopeAnswer) {
					word = "its pairs"
				}
			}
			fmt.Fprintf(&b, "%-10s", word)
		}
		b.WriteString("\n")
	}
	for _, m := range slices.Sorted(maps.Keys(servedMethods(t))) {
		if writeRow(m[1:], table[m], false); table[m].optIn {
			writeRow(m[1:]+" with "+wire.TeamScopeHeader, table[m], true)
		}
	}
	got := strings.ReplaceAll(b.String(), " \n", "\n")
	for strings.Contains(got, " \n") {
		got = strings.ReplaceAll(got, " \n", "\n")
	}
	const file = "testdata/rights.txt"
	if *update {
		if err := os.MkdirAll("testdata", 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("rights are\n%s\nand were\n%s\nif that is meant, run the test with -update", got, want)
	}
}

// recordingTerm is a term that records its requests.
type recordingTerm struct {
	*quickTerm
	request leader.AdminRequest
}

func (l *recordingTerm) currentTerm() (Term, <-chan struct{}) { return l, l.done }

func (l *recordingTerm) Ask(_ context.Context, a leader.AdminRequest) (leader.Reply, error) {
	l.request = a
	return leader.Reply{}, leader.ErrBusy
}

// TestLabelsReachLeader: the leader receives the caller's labels, because a request can affect other pairs.
func TestLabelsReachLeader(t *testing.T) {
	l := &recordingTerm{quickTerm: &quickTerm{ledger: ledger.New()}}
	o := l.serverOptions()
	o.Leading = l.currentTerm
	ann := backend.Caller{Identity: identity.Identity{Kind: identity.User, Role: identity.Admin, Labels: []string{"team=payroll"}}}
	_, err := New(o).admin.ForceFailover(backend.WithCaller(t.Context(), ann),
		&witnessv1.ForceFailoverRequest{Pair: "sales", ExpectedEpoch: 1})
	if apierr.ReasonOf(err) != apierr.ReasonBusy || !slices.Equal(l.request.Limits, ann.Identity.Labels) {
		t.Errorf("asked %+v: %v", l.request, err)
	}
}
