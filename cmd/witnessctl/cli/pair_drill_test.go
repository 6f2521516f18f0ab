package cli

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

// scriptDrill scripts the plan and the execution of a drill of sales.
func (c *harness) scriptDrill(isLast string, refused bool) {
	verdict := &witnessv1.Verdict{Asked: "DRILL", Question: "may a drill begin now?", Ok: !refused, Preconditions: []*witnessv1.Precondition{
		{Name: "pair would fail over", Ok: !refused, Reason: "EXPOSED", Detail: "db2 would take over"},
	}}
	c.Say("ExplainDrill", &witnessv1.ExplainDrillResponse{Pair: nodetest.Pair("sales"), Verdict: verdict,
		Away: durationpb.New(3500 * time.Millisecond), Home: durationpb.New(500 * time.Millisecond),
		Silence: durationpb.New(11 * time.Second)})
	c.Say("ListEvents", &witnessv1.ListEventsResponse{Newest: 70})
	c.Say("StartDrill", &witnessv1.StartDrillResponse{Drill: "drill-7", Pair: nodetest.Pair("sales")})
	c.Say("WatchEvents", &witnessv1.WatchEventsResponse{Through: 72, Events: []*witnessv1.Event{
		{Sequence: 71, Kind: "PROMOTED", PairName: "sales", Epoch: 8, Cause: "db2 promoted", Procedure: "drill-7-71"},
		{Sequence: 72, Kind: isLast, PairName: "sales", Epoch: 9, Cause: "drill with db1's plug pulled: as it went",
			Procedure: "drill-7"},
	}})
}

func TestDrill(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.scriptDrill("DRILL_DONE", false)
		c.expectGolden("drill-paper", "pair drill sales")
		c.expect("pair drill sales --pull-plug", exitUsage, "--confirm db1")
		c.expect("pair drill sales --pull-plug --confirm db2", exitUsage, "the primary is db1")
		if calls := c.Calls("StartDrill"); len(calls) > 0 {
			t.Errorf("started without confirmation: %v", calls)
		}
		c.expect("pair drill sales --pull-plug --confirm db1 --reason quarter", exitDone, "drill-7", "db2 promoted", "as it went")
		if q := c.lastRequest("StartDrill").(*witnessv1.StartDrillRequest); q.GetReason() != "quarter" || q.GetExpectedEpoch() != 7 ||
			q.GetDegree() != witnessv1.DrillDegree_DRILL_DEGREE_PLUG {
			t.Errorf("asked for %v", q)
		}
		c.expect("pair drill sales --switchover --confirm db1 --wait=false", exitDone, "pair drill sales --stop")
		c.expect("pair drill sales --switchover --pull-plug", exitUsage)
		c.Say("StopDrill", &witnessv1.StopDrillResponse{Pair: nodetest.Pair("sales")})
		c.expect("pair drill sales --stop", exitDone, "sales")
	})
}

func TestDrillOfAStrictPair(t *testing.T) {
	withHarness(t, func(c *harness) {
		p := nodetest.Pair("sales")
		p.Policy.Strict = new(true)
		c.Say("ExplainDrill", &witnessv1.ExplainDrillResponse{Pair: p, Verdict: &witnessv1.Verdict{Ok: true}})
		c.expect("pair drill sales", exitDone, "--switchover")
		if strings.Contains(c.out.String(), "--pull-plug") {
			t.Errorf("the dry run offers a drill that is refused:\n%s", c.out)
		}
		c.expectRequest("ExplainDrill", &witnessv1.ExplainDrillRequest{
			Pair: "sales", Degree: witnessv1.DrillDegree_DRILL_DEGREE_SWITCHOVER,
		})
	})
}

func TestDrillNotFinished(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.scriptDrill("DRILL_FAILED", false)
		c.expect("pair drill sales --switchover --confirm db1", exitNotDone, "as it went", "DRILL_FAILED")
		c.scriptDrill("DRILL_DONE", true)
		c.expect("pair drill sales --switchover --confirm db1", exitRefused, "FAIL", "EXPOSED")
		c.expect("pair drill sales", exitRefused, "FAIL")
	})
}

func TestDrillWindow(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.Say("SetPolicy", &witnessv1.SetPolicyResponse{Pair: nodetest.Pair("sales")})
		for _, line := range []string{
			`pair set sales --drill-window saturday`, `pair set sales --drill-window off --drill-degree paper`,
		} {
			c.expect(line, exitUsage)
		}
		c.expect("pair set sales --drill-window off", exitDone)
		if w := c.lastRequest("SetPolicy").(*witnessv1.SetPolicyRequest).GetPolicy().GetDrills(); w == nil || w.GetDay() != 0 {
			t.Errorf("asked for %v", w)
		}
	})
}

// TestReportOfQuarter: the report lists drilled pairs with their targets, and undrilled pairs. A reason that
// looks like a spreadsheet formula is escaped.
func TestReportOfQuarter(t *testing.T) {
	moment := func(text string) *timestamppb.Timestamp {
		at, err := time.Parse(time.RFC3339, text)
		if err != nil {
			t.Fatal(err)
		}
		return timestamppb.New(at)
	}
	measured := func(outage string) string {
		return `{"degree":"plug","outage_ms":` + outage + `,"rows":900,"lost":0,"rto_ms":60000,"rpo_ms":60000}`
	}
	events := []*witnessv1.Event{
		{Sequence: 1, At: moment("2026-09-30T23:59:59Z"), Kind: "DRILL_DONE", Pair: "id-crm", PairName: "crm", Request: measured("1")},
		{Sequence: 2, At: moment("2026-10-01T00:00:00Z"), Kind: "DRILL_DONE", Pair: "id-sales", PairName: "sales",
			Request: measured("3100"), By: "=cmd|' /C calc'!A0", Cause: "clients could not write for 3.1s"},
		{Sequence: 3, At: moment("2026-11-01T00:00:00Z"), Kind: "DRILL_DONE", Pair: "id-hr", PairName: "hr",
			Request: measured("61000")},
		{Sequence: 4, At: moment("2026-11-02T00:00:00Z"), Kind: "DRILL_FAILED", Pair: "id-crm", PairName: "crm",
			Request: measured("0"), Cause: "stopped by ann"},
		{Sequence: 5, At: moment("2027-01-02T00:00:00Z"), Kind: "CREATED", Pair: "id-new", PairName: "new"},
	}
	withHarness(t, func(c *harness) {
		var pairs []*witnessv1.Pair
		for _, name := range []string{"sales", "hr", "crm", "new"} {
			pairs = append(pairs, &witnessv1.Pair{Id: "id-" + name, Name: name})
		}
		c.Say("ListPairs", &witnessv1.ListPairsResponse{Pairs: pairs, AsOf: nodetest.AsOf()})
		c.Say("ListEvents", &witnessv1.ListEventsResponse{Events: events})
		c.expectGolden("report", "report --quarter 2026Q4")
		c.expectGolden("report-csv", "report --quarter 2026Q4 --csv")
		c.expect("report --quarter 2026Q4 -o json", exitDone, `"rto_met": false`, `"not_drilled": [`, `"crm"`)
		c.expect("report --quarter 2026Q5", exitUsage, "2026Q4")
		c.expect("report --quarter 2020Q1", exitDone, "no drills")
	})
}
