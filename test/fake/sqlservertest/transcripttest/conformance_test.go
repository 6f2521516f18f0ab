package transcripttest_test

import (
	"flag"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/sqlserver/conformance"
	"github.com/witnessd/witnessd/test/fake/sqlservertest"
	"github.com/witnessd/witnessd/test/fake/sqlservertest/transcripttest"
)

var allChecks = flag.Bool("all-checks", false, "TestReplayConformance records and replays every check, in three minutes")

// TestReplayConformance: what the conformance checks record from the fake replays without a difference. Without that,
// the differences reported for a real server's transcript would be the replay's own.
func TestReplayConformance(t *testing.T) {
	t.Parallel()
	o, _ := transcripttest.Start(t, 3, sqlservertest.Options{})
	if !*allChecks {
		o.Only = []string{"mirroring/errors", "groups/statements"}
	}
	report, err := conformance.Run(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	replay := transcripttest.Options{Fake: sqlservertest.Options{Second: o.Second, Ping: o.Second}, Limit: 10}
	for _, d := range replayFile(t, report.Transcript, replay) {
		t.Error(d)
	}
}
