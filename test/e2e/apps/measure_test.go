package main

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/report"
	"github.com/witnessd/witnessd/test/workload"
)

// One request fails after some seconds, and the next commits a second later.
func TestLimits(t *testing.T) {
	for _, tt := range []struct {
		event, route string
		seconds      int64
		cell         string
		findings     int
	}{
		{lostHost, viaVIP, 2, "3.00 s, 1 failed", 0},
		{lostHostLAN, viaVIP, 2, "3.00 s, 1 failed", 1},
		{lostHost, viaGates, 6, "7.00 s, 1 failed", 0},
		{lostHost, viaGates, 11, "12.00 s, 1 failed", 1},
		{switchover, viaPoolerGates, 1, "2.00 s, 1 failed", 1},
		{planned, viaPooler, 1, "2.00 s, 1 failed", 1},
	} {
		r := listRows(postgres)[slices.IndexFunc(listRows(postgres), func(r row) bool { return r.name == tt.event })]
		began, failed := time.Unix(0, 0), time.Unix(tt.seconds, 0)
		d := &load{workers: []*worker{{pool: pool{name: clientName("pgx", tt.route)}, ops: []workload.Op{
			{Kind: workload.Insert, Start: began, End: failed, Outcome: workload.Unknown},
			{Kind: workload.Insert, Start: failed, End: failed.Add(time.Second), Outcome: workload.OK},
		}}}}
		record := report.Record{Name: r.String(), Figures: map[string]time.Duration{}, Counts: map[string]int{}}
		d.recordFigures(&record, began)
		var h check.History
		options{}.checkLimits(r, record, d, began, &h)
		page := renderTables([]report.Record{record})
		if len(h.Findings) != tt.findings || !strings.Contains(page, "| "+tt.cell+" |") {
			t.Errorf("%+v: got %v and %s", tt, h.Findings, page)
		}
	}
}

func TestRefusedReconnectsFailARun(t *testing.T) {
	name := clientName("pgx", viaHAProxy)
	record := report.Record{Figures: map[string]time.Duration{name: time.Second}, Counts: map[string]int{name: 5}}
	for system, want := range map[string]int{postgres: 1, underPatroni: 0} {
		var h check.History
		options{}.checkLimits(row{system, event{name: crash}}, record, &load{}, time.Time{}, &h)
		if len(h.Findings) != want {
			t.Errorf("%s: got %v", system, h.Findings)
		}
	}
}
