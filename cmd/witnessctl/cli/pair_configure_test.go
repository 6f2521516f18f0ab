package cli

import (
	"testing"

	"google.golang.org/protobuf/proto"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

const loginRule = "host app app 10.0.0.0/8 scram-sha-256"

// pairWithSettings returns a pair whose hosts have applied the settings of revision 13, after changes.
func pairWithSettings(changes ...func(*witnessv1.Pair)) *witnessv1.Pair {
	p := nodetest.Pair("sales", func(p *witnessv1.Pair) {
		p.Shared = &witnessv1.Shared{Revision: 13, Settings: []*witnessv1.Setting{{Name: "max_connections", Value: "300"}},
			Logins: []string{loginRule}}
		for _, h := range p.GetHosts() {
			h.GetReport().Shared = &witnessv1.SharedState{Revision: 13, RestartPending: []string{"max_connections"}}
		}
	})
	for _, change := range changes {
		change(p)
	}
	return p
}

func onTrial(p *witnessv1.Pair) {
	p.Shared.Trial = true
	p.GetHosts()[1].GetReport().Shared = nil
}

func TestConfigure(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.setPair(pairWithSettings())
		c.Say("Configure", &witnessv1.ConfigureResponse{Pair: pairWithSettings(onTrial)})
		c.expectGolden("configure", "pair configure sales --set max_connections=300 --unset work_mem --allow '"+loginRule+"'")
		want := &witnessv1.ConfigureRequest{Pair: "sales", Set: []*witnessv1.Setting{{Name: "max_connections", Value: "300"}},
			Unset: []string{"work_mem"}, Allow: []string{loginRule}, By: "ann@desk"}
		if got := c.lastRequest("Configure"); !proto.Equal(got, want) {
			t.Errorf("asked for %v, want %v", got, want)
		}
		c.expectGolden("show-shared", "pair show sales --verbose")
		c.expectGolden("show-shared-summary", "pair show sales")
		c.expect("pair reload sales", exitDone, "restart pending for max_connections")
		c.expect("pair configure sales --set work_mem=1MB --wait=false", exitDone, "db2: not applied yet")
		c.expect("pair configure sales", exitUsage, "no change was given", "witnessctl pair reload sales")
		c.expect("pair configure sales --set work_mem", exitUsage, `"work_mem" is not SETTING=VALUE`)
	})
}

// TestConfigureRefused checks that the command fails with the host's error message.
func TestConfigureRefused(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.setPair(pairWithSettings(func(p *witnessv1.Pair) { p.Shared.Revision = 14 }))
		c.Say("Configure", &witnessv1.ConfigureResponse{Pair: pairWithSettings(onTrial)})
		c.Say("ListEvents", &witnessv1.ListEventsResponse{Events: []*witnessv1.Event{
			{Kind: "CONFIGURATION_TAKEN_BACK", Cause: "both hosts keep what they had: db2 refuses work_mem: too much"},
			{Kind: "CHANGE"},
		}})
		c.expect("pair configure sales --set work_mem=1PB", exitRefused, "db2 refuses work_mem: too much")
		if c.out.String() != "" {
			t.Errorf("a refusal prints the earlier settings:\n%s", c.out)
		}
	})
}

func TestRestart(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.setPair(pairWithSettings())
		c.scriptProcedure("Restart", &witnessv1.RestartResponse{Procedure: procedureID, Pair: pairWithSettings()}, switchoverScript(doneOutcome("db2 serves epoch 8")))
		c.expect("pair restart sales --interrupt --reason 'more connections'", exitDone, "restart of sales: procedure "+procedureID,
			"done: db2 serves epoch 8")
		want := &witnessv1.RestartRequest{Pair: "sales-0a1b2c3d", Interrupt: true, ExpectedEpoch: 7, By: "ann@desk",
			Reason: "more connections"}
		if got := c.lastRequest("Restart"); !proto.Equal(got, want) {
			t.Errorf("asked for %v, want %v", got, want)
		}
	})
}

func TestConfigureKeepsSpaces(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.setPair(pairWithSettings())
		c.Say("Configure", &witnessv1.ConfigureResponse{Pair: pairWithSettings()})
		c.expect("pair configure sales --set 'log_line_prefix= %m ' --set 'jit = off'", exitDone)
		want := &witnessv1.ConfigureRequest{Pair: "sales", By: "ann@desk",
			Set: []*witnessv1.Setting{{Name: "log_line_prefix", Value: " %m "}, {Name: "jit", Value: "off"}}}
		if got := c.lastRequest("Configure"); !proto.Equal(got, want) {
			t.Errorf("asked for %v, want %v", got, want)
		}
	})
}
