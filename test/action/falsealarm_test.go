package action

import (
	"strings"
	"testing"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func TestFindAlarms(t *testing.T) {
	for _, c := range []struct {
		reports, events string // a report is the database's run, and the code of a warning
		want            string
	}{
		{"1:overloaded :lock_wait 1:", "EXPOSED ARMED", ""},
		{"1: 1:disk_slow 1:disk_slow 1:", "", "disk_slow on db1"},
		{":disk_hung", "", "disk_hung on db1"},
		{"1:link_lossy", "", "link_lossy on db1"},
		{"1:cpu_steal", "", "cpu_steal on db1"},
		{"1: : 2: 2:", "", "the database of db1 was restarted"},
		{"1:", "PROMOTED", "PROMOTED"},
		{"1:", "REINSTATED", "REINSTATED"},
		{"1:", "PROCEDURE_STARTED", "PROCEDURE_STARTED"},
	} {
		var samples []sample
		for report := range strings.FieldsSeq(c.reports) {
			run, code, _ := strings.Cut(report, ":")
			engine := &witnessv1.EngineState{Run: run, Warnings: []*witnessv1.Warning{{Code: code}}}
			host := &witnessv1.HostState{Host: "db1", Report: &witnessv1.PairReport{Engine: engine}}
			samples = append(samples, sample{Pair: &witnessv1.Pair{Hosts: []*witnessv1.HostState{host}}})
		}
		var events []*witnessv1.Event
		for kind := range strings.FieldsSeq(c.events) {
			events = append(events, &witnessv1.Event{Kind: kind})
		}
		got := findAlarms(samples, events)
		if len(got) != min(1, len(c.want)) || !strings.Contains(strings.Join(got, ""), c.want) {
			t.Errorf("%q and %q: got %q, want %q", c.reports, c.events, got, c.want)
		}
	}
}
