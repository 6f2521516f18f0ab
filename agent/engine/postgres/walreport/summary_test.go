//go:build linux

package walreport

import (
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/datadir"
)

func TestTextWithoutDivergence(t *testing.T) {
	var s Summary
	if text := s.Text(WholeText); strings.Contains(text, "ACKNOWLEDGED") {
		t.Errorf("nothing was discarded, but the text is:\n%s", text)
	}
	s.MarkIncomplete("unreadable")
	if text := s.Text(WholeText); !strings.Contains(text, "NOT COMPARED") || strings.Contains(text, "may delete it") {
		t.Errorf("the WAL is unknown, but the text is:\n%s", text)
	}
}

func TestTextOfUnverifiedCommits(t *testing.T) {
	s := Summary{Discarded: Discarded{Bytes: 100, Committed: 1, Unacknowledged: true, NoSignOfLoss: true}}
	text := s.Text(WholeText)
	if !strings.Contains(text, "NOT COMPARED") || strings.Contains(text, "NOT ACKNOWLEDGED") {
		t.Errorf("earlier commits are unknown, but the text is:\n%s", text)
	}
	if !strings.Contains(text, "synchronous_commit") {
		t.Errorf("the text omits that a session can commit without waiting:\n%s", text)
	}
}

func TestOnlyAReplicasCommitsAreReplicated(t *testing.T) {
	for d, want := range map[Discarded]bool{
		{Committed: 1}:                                           false,
		{Committed: 1, NoSignOfLoss: true}:                       true,
		{Committed: 1, NoSignOfLoss: true, Unacknowledged: true}: false,
	} {
		if got := (Summary{Discarded: d}).Divergence(); got.Replicated != want {
			t.Errorf("%+v: reports %+v", d, got)
		}
	}
}

func TestParse(t *testing.T) {
	const head = `{"time":"2026-01-01T00:00:00Z","from":"0/3000148","to":"0/3000148","timeline":1,"primary":"a",`
	for text, want := range map[string]datadir.Verdict{
		``:                        datadir.SaveAndWarn,
		`{}`:                      datadir.SaveAndWarn,
		`{"verified":true}`:       datadir.SaveAndWarn,
		head + `"verified":true,`: datadir.SaveAndWarn,

		// As 0.4.0 wrote them. It called a directory empty without comparing the WAL.
		head + `"bytes":0,"committed":0,"unfinished":0,"unacknowledged":false,"records":0,"transactions":null}`: datadir.SaveAndNotify,
		head + `"bytes":0,"committed":0,"incomplete":"not compared","unacknowledged":false}`:                    datadir.SaveAndNotify,
		head + `"bytes":9,"committed":0,"unacknowledged":true}`:                                                 datadir.SaveAndNotify,
		head + `"bytes":9,"committed":0,"incomplete":"not read","unacknowledged":false}`:                        datadir.SaveAndWarn,
		head + `"bytes":9,"committed":1,"unacknowledged":true}`:                                                 datadir.Save,
		head + `"bytes":9,"committed":1,"incomplete":"not compared","unacknowledged":true}`:                     datadir.SaveAndNotify,
		head + `"bytes":9,"committed":1,"unacknowledged":false,"canceled_waits":1}`:                             datadir.SaveAndWarn,

		head + `"verified":true,"no_sign_of_loss":true}`:                            datadir.Delete,
		head + `"verified":true,"bytes":9,"unfinished":1}`:                          datadir.Delete,
		head + `"verified":true,"bytes":9,"committed":1}`:                           datadir.SaveAndWarn,
		head + `"verified":true,"bytes":9,"incomplete":"not read"}`:                 datadir.SaveAndWarn,
		head + `"verified":true,"bytes":9,"transactions":[{"outcome":"prepared"}]}`: datadir.SaveAndWarn,
		head + `"verified":true,"bytes":9,"committed":1,"no_sign_of_loss":true}`:    datadir.SaveAndNotify,
		head + `"bytes":9,"incomplete":"not compared","no_sign_of_loss":true}`:      datadir.SaveAndNotify,
	} {
		if got := Parse([]byte(text)).Evidence.Verdict(); got != want {
			t.Errorf("%s: verdict %d, want %d", text, got, want)
		}
	}
}
