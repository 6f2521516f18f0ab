package view

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// ParseQuarter parses a quarter such as 2026Q4; "" means the quarter of now. The bounds are in UTC, and until is
// exclusive.
func ParseQuarter(text string, now time.Time) (from, until time.Time, err error) {
	year := now.UTC().Year()
	quarter := (int(now.UTC().Month()) + 2) / 3
	if text != "" {
		n, err := fmt.Sscanf(strings.ToUpper(text), "%4dQ%1d", &year, &quarter)
		if err != nil || n != 2 || len(text) != len("2026Q4") || year < 1970 || quarter < 1 || quarter > 4 {
			return from, until, fmt.Errorf("%q is not a quarter: use the form 2026Q4", text)
		}
	}
	from = time.Date(year, time.Month(3*quarter-2), 1, 0, 0, 0, 0, time.UTC)
	return from, from.AddDate(0, 3, 0), nil
}

// DrillReportOf builds the report of a period from the history. Pairs created later do not count as undrilled.
func DrillReportOf(from, until time.Time, pairs []*witnessv1.Pair, events []*witnessv1.Event) DrillReport {
	r := DrillReport{From: from, Until: until, Drills: []DrillResult{}, NotDrilled: []string{}}
	tried := map[string]bool{}
	later := map[string]bool{}
	for _, e := range events {
		at := e.GetAt().AsTime()
		switch {
		case e.GetKind() == "CREATED" && !at.Before(until):
			later[e.GetPair()] = true
		case EndsDrill(e) && !at.Before(from) && at.Before(until):
			r.Drills = append(r.Drills, parseDrillResult(e))
			tried[e.GetPair()] = tried[e.GetPair()] || DrillDone(e)
		}
	}
	for _, p := range pairs {
		if !tried[p.GetId()] && !later[p.GetId()] {
			r.NotDrilled = append(r.NotDrilled, p.GetName())
		}
	}
	slices.Sort(r.NotDrilled)
	r.Outages = slices.DeleteFunc(IncidentsOf(events), func(i Incident) bool {
		return i.Kind == Drill || i.Ended.Before(from) || !i.Ended.Before(until)
	})
	return r
}

func parseDrillResult(e *witnessv1.Event) DrillResult {
	var d DrillResult
	_ = json.Unmarshal([]byte(e.GetRequest()), &d) // there are no figures if the pair was removed
	d.Pair, d.Ended, d.By, d.Detail = e.GetPairName(), e.GetAt().AsTime(), e.GetBy(), e.GetCause()
	d.Event = e.GetSequence()
	d.Hash = hex.EncodeToString(e.GetHash())
	done := DrillDone(e)
	d.RTOMet = done && d.OutageMs <= d.RTOMs
	d.RPOMet = done && d.LossMs <= d.RPOMs
	switch {
	case d.Lost > 0 || d.Twice > 0:
		d.Result = "rows lost"
	case !done:
		d.Result = "not finished"
	case d.RTOMet && d.RPOMet:
		d.Result = "met"
	default:
		d.Result = "missed"
	}
	return d
}

// DrillReport renders the report as text.
func (v View) DrillReport(r DrillReport) string {
	var b strings.Builder
	fmt.Fprintf(&b, "drills from %s to %s (UTC)\n\n", r.From.Format(time.DateOnly),
		r.Until.AddDate(0, 0, -1).Format(time.DateOnly))
	t := table.Table{Columns: []table.Column{
		{Title: "PAIR", Min: 12}, {Title: "ENDED"}, {Title: "DEGREE"}, {Title: "RESULT"}, {Title: "OUTAGE", Right: true},
		{Title: "RTO", Right: true}, {Title: "LOST", Right: true}, {Title: "RPO", Right: true}, {Title: "EVENT", Right: true},
	}}
	ms := func(n int64) table.Cell { return table.Cell{Text: Duration(time.Duration(n) * time.Millisecond)} }
	for _, d := range r.Drills {
		result := table.Cell{Text: d.Result, Style: table.Good}
		outage := table.Cell{Text: exactDuration(d.OutageMs)}
		lost := ms(d.LossMs)
		if d.Result != "met" {
			result.Style = table.Bad
		}
		if d.OutageMs == 0 {
			outage = table.Cell{Text: "-"}
			lost = table.Cell{Text: "-"}
		}
		t.Rows = append(t.Rows, []table.Cell{{Text: d.Pair}, {Text: d.Ended.In(v.Zone).Format("2006-01-02 15:04")},
			{Text: d.Degree}, result, outage, ms(d.RTOMs), lost, ms(d.RPOMs), {Text: fmt.Sprint("#", d.Event)}})
	}
	if len(r.Drills) == 0 {
		b.WriteString("no drills\n")
	} else {
		b.WriteString(t.Render(v.Screen))
	}
	rest := "every pair was drilled"
	switch {
	case len(r.Drills)+len(r.NotDrilled) == 0:
		rest = "there are no pairs"
	case len(r.NotDrilled) > 0:
		rest = fmt.Sprintf("without a finished drill (%d): %s", len(r.NotDrilled), strings.Join(r.NotDrilled, ", "))
	}
	return b.String() + "\n" + v.renderParagraph(rest, "  ", table.Plain) + "\n" + v.renderOutages(r.Outages)
}

// renderOutages renders the report's unplanned outages.
func (v View) renderOutages(list []Incident) string {
	if len(list) == 0 {
		return "no failover or outage was recorded\n"
	}
	t := table.Table{Columns: []table.Column{
		{Title: "PAIR", Min: 12}, {Title: "ENDED"}, {Title: "KIND"}, {Title: "RESULT"}, {Title: "OUTAGE", Right: true},
		{Title: "RTO", Right: true}, {Title: "LOST", Right: true}, {Title: "RPO", Right: true}, {Title: "EVENT", Right: true},
	}}
	var total int64
	least := ""
	for _, i := range list {
		ms := func(n int64, more bool) table.Cell {
			if !i.Measured || (more && n == 0) {
				return table.Cell{Text: "-"}
			}
			return table.Cell{Text: Duration(time.Duration(n) * time.Millisecond)}
		}
		result := table.Cell{Text: i.Result(), Style: table.Good}
		if result.Text != "met" {
			result.Style = table.Bad
		}
		lost := ms(i.LossMs, i.LossMore)
		switch more := i.LossMore || i.Kind == ForcedPromotion; {
		case i.Kind == BreakGlass, more && i.LossMs == 0:
			lost.Text = "not known"
		case i.Unexamined:
			lost.Text = "none known"
		case more:
			lost.Text = "at least " + lost.Text
		case i.Kind == SiteFailover && i.Measured:
			lost.Text = "at most " + lost.Text
		}
		if total += i.OutageMs; !i.Measured || i.OutageMore {
			least = "at least "
		}
		t.Rows = append(t.Rows, []table.Cell{{Text: i.Pair}, {Text: i.Ended.In(v.Zone).Format("2006-01-02 15:04")},
			{Text: i.Kind}, result, {Text: IncidentDowntime(i)}, ms(i.RTOMs, false), lost, ms(i.RPOMs, false),
			{Text: fmt.Sprint("#", i.Event)}})
	}
	sum := least + exactDuration(total)
	if total == 0 {
		sum = "an unknown time"
	}
	return fmt.Sprintf("failovers and outages: %d, without a primary for %s in total\n\n", len(list), sum) +
		t.Render(v.Screen)
}
