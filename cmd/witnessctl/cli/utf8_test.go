package cli

import (
	"testing"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

func TestTextMustBeUTF8(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.expect("pair pause sales --reason Pr\xfcfung", exitUsage, `--reason "Pr\xfcfung" is not valid UTF-8`)
		c.expect("host drain db7 --by J\xf6rg", exitUsage, "--by", "not valid UTF-8")
		c.expect("pair label sales team=\xe4", exitUsage, "not valid UTF-8")
	})
}

// TestReportHasOutages: the report lists real failures as well as drills, with or without measurements.
func TestReportHasOutages(t *testing.T) {
	withHarness(t, func(c *harness) {
		event := func(kind, procedure, cause, request string) *witnessv1.Event {
			return &witnessv1.Event{Kind: kind, PairName: "sales", At: nodetest.Ago(0), Procedure: procedure, Cause: cause,
				Request: request}
		}
		c.Say("ListPairs", &witnessv1.ListPairsResponse{AsOf: nodetest.AsOf()})
		c.Say("ListEvents", &witnessv1.ListEventsResponse{Events: []*witnessv1.Event{
			event("PROCEDURE_DONE", "a", "failover to db2 done", ""),
			event("PROCEDURE_DONE", "b", "switchover to db1 done", `{"kind":"switchover","outage_ms":400,"rto_ms":5000}`),
			event("OUTAGE", "", "db1 serves again", `{"kind":"outage","outage_ms":5520,"rto_ms":5000}`),
		}})
		c.expect("report", exitDone, "failovers and outages: 2, without a primary for at least 5.52s", "not known", "missed")
		c.expect("report --csv", exitDone, ",outage,missed,5520,5000,false,", ",failover,not known,,")
	})
}
