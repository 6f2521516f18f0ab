package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/cmd/witnessctl/manifest"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

// expectApply applies the pair sales with further keys, which begin on line 4.
func (c *harness) expectApply(keys, flags string, code int, texts ...string) {
	c.t.Helper()
	c.system.in = strings.NewReader("pairs:\n- name: sales\n  hosts: [db1, db2]\n  " + keys)
	c.expect("apply -f - "+flags, code, texts...)
}

func withTeamLabel(p *witnessv1.Pair) { p.Labels = []string{"team=a"} }

// The fake witness fails any call without a handler, so these cases also show that nothing is changed.
func TestApplyWithoutChange(t *testing.T) {
	withHarness(t, func(c *harness) {
		const labels = "labels: {team: a}"
		c.setPair(nodetest.Pair("sales"))
		c.expectApply("", "--dry-run --exit-code", exitDone, "0 to change, 1 unchanged")
		c.expectApply("", "--wait", exitDone, "0 changed, 1 unchanged")
		c.expectApply(labels, "--dry-run", exitDone, "sales (stdin:2)\n  + labels: team=a\n")
		c.expectApply(labels, "--dry-run --exit-code -o json", exitRefused, `"to": "team=a"`, `"changed": false`)
		c.expectApply(labels, "--exit-code", exitUsage)
		c.expectApply(labels+"\n- name: sales", "", exitUsage, "stdin:5: hosts must", "already defined at stdin:2")
		c.expectApply(labels+"\n- {name: hr, hosts: [a, b]}", "", exitRefused, "stdin:5: hr:", "initial_primary")
		c.expectApply(strings.Repeat("#", 1<<20), "", exitUsage, "limit of 1 MiB")

		c.setPair(nodetest.Pair("sales", nodetest.Exposed, nodetest.Silent("db2", time.Minute)))
		c.expectApply("", "", exitDone)
		c.expectApply("", "--wait=5s", exitNotDone, "to be armed")
		c.expectApply("policy: {strict: true}", "", exitNotDone, "would stop all commits", "(not applied)")

		c.setPair(nodetest.Pair("sales", func(p *witnessv1.Pair) { p.AsOf = nodetest.Stale() }))
		c.expectApply("", "--dry-run --exit-code", exitUnreached, "out of date")
		c.expect("export", exitUnreached)
	})
}

func TestApplyPartialFailure(t *testing.T) {
	withHarness(t, func(c *harness) {
		const keys = "labels: {team: a}\n  policy: {rto: 1m}"
		labeled := nodetest.Pair("sales", withTeamLabel)
		c.setPair(nodetest.Pair("sales"))
		c.Say("SetLabels", &witnessv1.SetLabelsResponse{Pair: labeled})
		c.Fail("SetPolicy", nodetest.Refusal(codes.FailedPrecondition, "NODE_BEHIND", "w3 is old", "upgrade it"))
		c.expectApply(keys, "", exitNotDone, "+ labels: team=a\n", "5m -> 1m (not applied)", "stdin:5: sales: w3 is old")
		c.setPair(labeled)
		c.expectApply(keys, "", exitRefused, "w3 is old")
		c.Say("SetPolicy", &witnessv1.SetPolicyResponse{Pair: labeled})
		c.expectApply(keys, "", exitNotDone, "has ignored a change")
	})
}

func TestApplyConcurrentChange(t *testing.T) {
	for want, after := range map[string]*witnessv1.Pair{
		"sales was removed":         nodetest.Pair("hr"),
		"replica db3 is not listed": nodetest.Pair("sales", nodetest.Replicas),
	} {
		withHarness(t, func(c *harness) {
			c.setPair(nodetest.Pair("sales"))
			c.Do("SetPolicy", func(nodetest.Call, func(proto.Message) error) error {
				c.setPair(after)
				return nodetest.Refusal(codes.Aborted, "STALE_REVISION", "it has changed", "")
			})
			c.expectApply("initial_primary: db1\n  replicas: []\n  policy: {rto: 1m}", "", exitNotDone, want)
		})
	}
}

func TestApplyRolledBackSettings(t *testing.T) {
	withHarness(t, func(c *harness) {
		trial := nodetest.Pair("sales")
		trial.Shared = &witnessv1.Shared{
			Revision: 13, Trial: true, Settings: []*witnessv1.Setting{{Name: "app.token", Value: "s3cret"}},
		}
		c.setPair(nodetest.Pair("sales"))
		c.Say("ListPairs", &witnessv1.ListPairsResponse{Pairs: []*witnessv1.Pair{trial}, AsOf: nodetest.AsOf()})
		c.Say("Configure", &witnessv1.ConfigureResponse{Pair: trial})
		c.Say("ListEvents", &witnessv1.ListEventsResponse{
			Events: []*witnessv1.Event{{Kind: "CONFIGURATION_TAKEN_BACK", Cause: "db1 refuses s3cret"}},
		})
		c.expectApply("settings: {app.token: s3cret}", "", exitRefused, "stdin:4: sales: db1 refuses (hidden)",
			"+ settings.app.token: (hidden) (not applied)")
	})
}

// The fake witness has no handler for Configure, so no dry run makes the change.
func TestDryRunAsksHosts(t *testing.T) {
	type result = witnessv1.HostSettingsCheck
	accepts, refusal := &result{Host: "db1", Accepted: true}, []string{"jit: no"}
	for _, tt := range []struct {
		other            *result
		apply, configure int
		text             string
	}{
		{&result{Host: "db2", Accepted: true}, exitDone, exitDone, "dry run: "},
		{&result{Host: "db2", Refused: refusal}, exitRefused, exitRefused, "db2 would refuse jit: no"},
		{&result{Host: "db3", Replica: true, Refused: refusal}, exitDone, exitDone, "replica db3 would refuse jit: no"},
		{&result{Host: "db2", Unchecked: []string{"down"}}, exitDone, exitNotDone, "unchecked: db2: down"},
		{&result{Host: "db2"}, exitDone, exitNotDone, "unchecked: db2"},
	} {
		withHarness(t, func(c *harness) {
			c.setPair(nodetest.Pair("sales"))
			c.Say("ExplainConfigure", &witnessv1.ExplainConfigureResponse{Hosts: []*result{accepts, tt.other}})
			c.expectApply("settings: {jit: x}", "--dry-run", tt.apply, tt.text)
			c.expect("pair configure sales --set jit=x --dry-run", tt.configure, tt.text)
		})
	}
}

func TestDryRunWithoutHosts(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.setPair(nodetest.Pair("sales")) // the node does not check settings
		c.expectApply("settings: {jit: x}", "--dry-run", exitDone, "settings unchecked: ", "(1 with unchecked settings)")
		c.expectApply("settings: {jit: x}", "--dry-run -o json", exitDone, `"unchecked": [`)
		c.expect("pair configure sales --set jit=x --dry-run", exitFailed)
		c.expectApply("\n- {name: hr, hosts: [a, b], initial_primary: a, pg_hba: [x]}", "--dry-run", exitDone,
			"settings unchecked: its hosts can be asked only after the pair has formed")
	})
}

func TestExportAndApplyDirectory(t *testing.T) {
	withHarness(t, func(c *harness) {
		dir := t.TempDir()
		c.setPair(nodetest.Pair("sales", nodetest.Replicas, withTeamLabel))
		c.expectGolden("export", "export")
		c.expect("export sale", exitRefused, "sales")
		c.expect("apply -f '"+dir+"'", exitUsage, "has no .yaml")
		c.expect("export --dir '"+dir+"/team'", exitDone)
		c.expect("export --dir '"+dir+"/.old'", exitDone)
		if err := os.WriteFile(filepath.Join(dir, "README.md"), []byte("text"), 0o600); err != nil {
			c.t.Fatal(err)
		}
		c.expect("apply -f '"+dir+"'", exitDone, "0 changed, 1 unchanged")
		if err := os.WriteFile(filepath.Join(dir, "hr.yaml.txt"), []byte("pairs:\n- name: hr"), 0o600); err != nil {
			c.t.Fatal(err)
		}
		c.expect("apply -f '"+dir+"'", exitDone, "hr.yaml.txt is skipped")
		if n := strings.Count(c.allOutput(), "is skipped"); n != 1 {
			c.t.Errorf("%d warnings, want one", n)
		}
		c.expect("export --dir '"+dir+"'", exitDone)
		c.expect("apply -f '"+dir+"'", exitUsage, "already defined at "+filepath.Join(dir, "sales.yaml"))
	})
}

// BenchmarkApplyUnchanged runs the whole command on one file with 2,000 pairs.
func BenchmarkApplyUnchanged(b *testing.B) {
	list := &witnessv1.ListPairsResponse{AsOf: nodetest.AsOf()}
	for i := range 2000 {
		p := nodetest.Pair(fmt.Sprint("pair", i), withTeamLabel, nodetest.Replicas)
		p.Replicas, p.Policy.Strict = p.GetReplicas()[:1], new(true)
		p.Shared = &witnessv1.Shared{Settings: []*witnessv1.Setting{{Name: "work_mem", Value: "64MB"}}}
		list.Pairs = append(list.Pairs, p)
	}
	w, file := nodetest.New(b, "w1:7401"), string(manifest.Export(list.GetPairs()...))
	w.Say("ListPairs", list)
	for b.Loop() {
		out := &syncBuffer{}
		execute(b.Context(), environment{
			credentials: insecure.NewCredentials(), dial: w.Dial, in: strings.NewReader(file), out: out, err: out,
			size: func() (int, int) { return 100, 24 }, getenv: func(string) string { return "" },
		}, strings.Fields("apply -f - --endpoint w1:7401"))
		if !strings.Contains(out.String(), "0 changed, 2000 unchanged") {
			b.Fatal(out)
		}
	}
}
