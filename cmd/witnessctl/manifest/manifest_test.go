package manifest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"pgregory.net/rapid"

	"github.com/witnessd/witnessd/internal/identity"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// sales begins a file; its next key is on line 4.
const sales = "pairs:\n- name: sales\n  hosts: [db1, db2]\n  "

func planFile(text string, o Options, live ...*witnessv1.Pair) ([]Step, Problems) {
	wanted, _, problems := Parse([]File{{"f", []byte(text)}})
	if len(problems) > 0 {
		return nil, problems
	}
	byName := map[string]*witnessv1.Pair{}
	for _, p := range live {
		byName[p.GetName()] = p
	}
	plans, problems := PlanAll(wanted, byName, o)
	var steps []Step
	for _, plan := range plans {
		steps = append(steps, plan.Steps...)
	}
	return steps, problems
}

// livePair has something in every section: the spare db3, and rep1 with a delay.
func livePair() *witnessv1.Pair {
	p := nodetest.Pair("sales", nodetest.Replicas)
	p.Replicas, p.Labels = slices.Delete(p.GetReplicas(), 1, 3), []string{"team=a", "team=b"}
	p.Policy.Strict, p.Policy.PreferredPrimary, p.Policy.FailbackWindow = new(true), new("db1"), new("Sat 02:00-04:00")
	p.Shared = &witnessv1.Shared{
		Settings: []*witnessv1.Setting{{Name: "TimeZone", Value: "UTC"}, {Name: "app.jwt_secret", Value: "s3cret"}},
		Logins:   []string{"a", "b"},
	}
	return p
}

func TestDiff(t *testing.T) {
	for keys, want := range map[string]string{
		"":                     "",
		"initial_primary: db2": "",
		"policy: {strict: }":   "",
		"policy: {rto: 300s, spare_after: 5m, strict: Yes, drill_window: false, drill_degree: pull-plug}": "",
		"replicas: [{host: rep1}, {host: db3=main}]":                                                      "",
		"labels: {team: [b, a]}": "",
		"settings: {timezone: UTC}\n  ignore_settings: [app.jwt_secret]": "",

		"labels: {}":                          "[- labels: team=a, team=b]",
		"policy: {profile: patient}":          "[~ policy.profile: default -> patient]",
		"policy: {prefer: off}":               "[~ policy.prefer: db1 -> off ~ policy.failback: sat 02:00-04:00 -> off]",
		"settings: {timezone: 007}":           "[~ settings.timezone: UTC -> 007 - settings.app.jwt_secret: (hidden)]",
		"pg_hba: [b, a]":                      "[- pg_hba: a + pg_hba: a]",
		"replicas: [{host: rep1}, {host: x}]": "[+ replicas.x: replica][- replicas.db3: spare]",

		"policy: {rto: 5m}\ndefaults: {policy: {rto: 1m, rpo: 1m}}": "[~ policy.rpo: 5m -> 1m]",
	} {
		steps, problems := planFile(sales+keys, Options{Prune: true}, livePair())
		var got strings.Builder
		for _, s := range steps {
			fmt.Fprint(&got, s.Changes)
		}
		if got.String() != want || problems != nil {
			t.Errorf("%s: got %s %s, want %s", keys, &got, problems, want)
		}
	}
}

func TestProblems(t *testing.T) {
	bomb := "a0: &a0 [x, x]\n"
	for i := range 40 {
		bomb += fmt.Sprintf("a%d: &a%[1]d [*a%d, *a%[2]d]\n", i+1, i)
	}
	const hr = "\n- {name: hr, initial_primary: a, "
	for _, c := range [][2]string{
		{"# nothing", "f:1: there is no list"},
		{bomb, "with aliases expanded"},
		{"pairs:\n-\n", "the pair's name"},
		{sales + "lables: {}", `f:4:3: unknown field "lables" in pairs[0]; did you mean labels?`},
		{sales + "policy:\n    spare-after: 1m", "f:5: unknown field"},
		{sales + "policy:\n    rto: 5 min", "f:5: rto must be a duration"},
		{sales + "policy: {lease: 1s}", "f:4: sales: lease (1s) must be at least three heartbeats"},
		{sales + "policy: {drill_window: daily 02:00-04:00}", "f:4: drill_window must be"},
		{sales + "policy: {prefer: db9}", "db9 is not one of its hosts"},
		{sales + "policy: {prefer: off, failback: sat 02:00-04:00}", "failback needs prefer"},
		{sales + "policy: {sites: east}", "in site east"},
		{sales + "settings:\n    a.b:", "f:5: a.b has no value"},
		{sales + "settings: {jit: on, JIT: off}", "set twice"},
		{sales + "settings: {a: " + strings.Repeat("x", maxSharedBytes) + "}", "exceed the limit"},
		{sales + "pg_hba:\n  - a\n  - a", "f:6: this rule is given twice"},
		{sales + "labels: {team: a b}", "f:4: the value of label"},
		{sales + "pg_hba:", "f:4: pg_hba has no value"},
		{sales + "replicas: []", "--prune"},
		{sales + "replicas: [{host: db1}]", "named twice"},
		{"pairs:\n- name: sales\n  hosts: [db1, rep1]", "f:3: sales: rep1 is a delayed replica"},
		{sales + "replicas:\n  - host: db3\n  - {host: rep1, spare: true}", "f:6: sales: a delayed replica"},
		{"pairs: [{name: sales, hosts: [db1, db9]}]", "pair replace-mirror sales --host db9"},
		{"pairs: [{name: sales, hosts: [db1, db2=hr]}]", "is main, not hr"},
		{"pairs: [{name: sales, hosts: [db2, db3], replicas: [{host: rep1}]}]", "db1 is the primary or the mirror"},
		{"pairs: [{name: hr, hosts: [a, b]}]", "add initial_primary"},
		{sales + hr + "hosts: [b, c]}", "must be b or c"},
		{sales + hr + "hosts: [a, db3]}", "f:5: hr: instance main on db3 belongs to pair sales"},
		{sales + hr + "hosts: [a, b], policy: {lease: 1s}}", "three heartbeats"},
		{sales + hr + "hosts: [a, b]}\n- {name: x, hosts: [b, c], initial_primary: c}", "belongs to pair hr"},
	} {
		if _, got := planFile(c[0], Options{}, livePair()); len(got) == 0 || !strings.Contains(got[0], c[1]) {
			t.Errorf("%.200s: got %q, want %q", c[0], got, c[1])
		}
	}
}

func TestPermissions(t *testing.T) {
	team := identity.Identity{Kind: identity.User, Name: "ci", Role: identity.Admin, Labels: []string{"team=a"}}
	viewer := identity.Identity{Kind: identity.User, Name: "ci", Role: identity.Viewer}
	for _, c := range []struct {
		o       Options
		keys    string
		allowed bool
	}{
		{Options{User: team}, "policy: {rto: 1m}\n  labels: {team: [a, b]}", true},
		{Options{User: team}, "labels: {team: a}", false},
		{Options{User: team, Prune: true}, "replicas: [{host: x}]", false},
		{Options{User: team, DryRun: true}, "\n- {name: hr, hosts: [a, b], initial_primary: a}", false},
		{Options{User: viewer}, "policy: {rto: 1m}", false},
		{Options{User: viewer, DryRun: true}, "replicas: []", true},
	} {
		if _, problems := planFile(sales+c.keys, c.o, livePair()); (problems == nil) != c.allowed {
			t.Errorf("%+v: %q", c, problems)
		}
	}
}

func TestCreation(t *testing.T) {
	steps, problems := planFile(sales+"initial_primary: db2\n  policy: {rto: 1m, strict: true}", Options{})
	want := &witnessv1.CreatePairRequest{
		Name: "sales", Members: []*witnessv1.Member{{Host: "db1"}, {Host: "db2"}}, Primary: "db2",
		Policy: &witnessv1.Policy{Rto: durationpb.New(time.Minute)},
	}
	if problems != nil || len(steps) != 2 || !proto.Equal(steps[0].Request, want) || steps[1].WaitsFor == "" {
		t.Errorf("got %v %q", steps, problems)
	}
}

// An export needs no change, whatever its text, and whichever roles failovers and spares give the hosts later.
func TestExportHasNoDrift(t *testing.T) {
	text := rapid.OneOf(rapid.SampledFrom([]string{"null", "~", "off", "010", "1e3", "a: b", "<<", " a ", "“a”"}),
		rapid.StringOfN(rapid.RuneFrom([]rune(` "'\#:-*&`), unicode.L, unicode.P), 1, 20, -1))
	name := rapid.StringMatching(`null|true|007|1\.0|\w[\w.-]{0,5}`)
	rapid.Check(t, func(t *rapid.T) {
		p := livePair()
		p.Name, p.Members[0].Instance = name.Draw(t, "name"), name.Draw(t, "instance")
		p.Labels = append(p.Labels, name.Draw(t, "key")+"="+name.Draw(t, "label"))
		p.Shared.Settings[0].Value, p.Shared.Logins = text.Draw(t, "value"), []string{text.Draw(t, "rule")}
		p.Policy.Lease = durationpb.New(time.Duration(rapid.Int64Range(3e9, 3e11).Draw(t, "lease")))
		p.Policy.SpareAfter = durationpb.New(rapid.SampledFrom([]time.Duration{-1, 0, time.Hour}).Draw(t, "spare"))
		p.Policy.LeaveSick = new(rapid.Bool().Draw(t, "leave sick"))
		p.Policy.DisposableTables = new(rapid.SampledFrom([]string{"", "*", "a.b.c, d.*"}).Draw(t, "disposable"))
		p.Policy.MirrorLagTimeout = durationpb.New(rapid.SampledFrom([]time.Duration{0, time.Minute}).Draw(t, "lag"))
		p.Policy.Drills = &witnessv1.DrillWindow{Day: rapid.Uint32Range(0, 7).Draw(t, "day"), From: 1380, Degree: 2}
		p.Replicas = nodetest.Pair("", nodetest.Replicas).GetReplicas()
		file := string(Export(p))
		hosts := rapid.Permutation(listMembers(p)[:4]).Draw(t, "roles")
		p.Members, p.Primary, p.Mirror = hosts[:2], hosts[0].GetHost(), hosts[1].GetHost()
		p.Replicas[0].Replica.Member, p.Replicas[1].Replica.Member = hosts[2], hosts[3]
		if steps, problems := planFile(file, Options{}, p); steps != nil || problems != nil || strings.Contains(file, "s3cret") {
			t.Fatalf("%s%v %q", file, steps, problems)
		}
	})
}

// The witness's own code must turn a request into exactly the file's rules, in its order.
func TestRuleOrder(t *testing.T) {
	rules := rapid.SliceOfDistinct(rapid.StringMatching("[a-e]"), rapid.ID)
	rapid.Check(t, func(t *rapid.T) {
		p, got, want := livePair(), rules.Draw(t, "from"), rules.Draw(t, "to")
		p.Shared.Logins = got
		steps, _ := planFile(sales+"pg_hba: ["+strings.Join(want, ", ")+"]", Options{}, p)
		for _, s := range steps {
			q := s.Request.(*witnessv1.ConfigureRequest)
			next, _ := (&pair.Shared{Logins: got}).With(nil, nil, q.GetAllow(), q.GetDisallow())
			got = next.Logins
		}
		if !slices.Equal(got, want) {
			t.Fatalf("got %q", got)
		}
	})
}

func TestLimitsMatchWitness(t *testing.T) {
	got := []any{maxReplicas, maxDelay, maxSettings, maxRules}
	if want := []any{pair.MaximumReplicas, pair.MaximumDelay, pair.MaximumSettings, pair.MaximumLogins}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestSavedOnWindows(t *testing.T) {
	text, utf16 := strings.ReplaceAll(sales+"labels: {}\n", "\n", "\r\n"), []byte{0xff, 0xfe}
	for _, c := range []byte(text) {
		utf16 = append(utf16, c, 0)
	}
	for _, file := range []string{"\ufeff" + text, string(utf16)} {
		if steps, problems := planFile(file, Options{}, livePair()); len(steps) != 1 || steps[0].Position != "f:4" {
			t.Errorf("%q: got %v %q", file, steps, problems)
		}
	}
}

func TestTwoThousandPairsFitOneFile(t *testing.T) {
	var live []*witnessv1.Pair
	for i := range 2000 {
		p := livePair()
		p.Name, p.Replicas = fmt.Sprint("pair", i), nil
		live = append(live, p)
	}
	if steps, problems := planFile(string(Export(live...)), Options{}, live...); steps != nil || problems != nil {
		t.Errorf("%d steps, %q", len(steps), problems)
	}
}

func TestProblemUnderAnchorIsListedOnce(t *testing.T) {
	const file = `x-p: &p {rtoo: 1m}
pairs:
- {name: a, hosts: [a, b], policy: *p}
- {name: b, hosts: [c, d], policy: *p}`
	if _, problems := planFile(file, Options{}); len(problems) != 1 {
		t.Errorf("got %q, want one problem", problems)
	}
}
