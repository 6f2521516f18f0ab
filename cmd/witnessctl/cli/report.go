package cli

import (
	"context"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/cmd/witnessctl/output"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) reportCommand() *cobra.Command {
	var quarter string
	var asCSV bool
	cmd := &cobra.Command{
		Use: "report", Short: "report a quarter's drills and outages against RTO and RPO",
		Long: `List the drills of a quarter with their write downtime and data loss, and whether they met the RTO and
RPO in effect at the time. The report also lists the pairs without a completed drill, and the real failovers
and outages. The downtime of a --pull-plug drill counts from the simulated failure.

Each drill refers to its event. -o json includes the event's hash, so that an auditor can check the report
against an export verified with "witnessctl events verify".`,
		Example: `  witnessctl report --quarter 2026Q4
  witnessctl report --quarter 2026Q4 --csv > drills.csv`,
		Args: exactArgs(), ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.RunE = r.runE(func(ctx context.Context, _ []string) error {
		pairs, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ListPairs, &witnessv1.ListPairsRequest{Stale: true})
		if err != nil {
			return err
		}
		from, until, err := view.ParseQuarter(quarter, pairs.GetAsOf().GetAt().AsTime())
		if err != nil {
			return cmdline.UsageErrorf("%v", err)
		}
		events, err := r.readAuditLog(ctx)
		if err != nil {
			return err
		}
		report := view.DrillReportOf(from, until, pairs.GetPairs(), events)
		switch {
		case asCSV:
			return r.reportCSV(report)
		case r.settings.Output == outputTable:
			return r.write(r.newView().DrillReport(report))
		}
		raw, err := json.Marshal(report)
		if err != nil {
			return fmt.Errorf("write JSON: %w", err)
		}
		return r.printDocument(raw)
	})
	cmd.Flags().StringVar(&quarter, "quarter", "", "`quarter` in UTC, such as 2026Q4 (default: the current one)")
	cmd.Flags().BoolVar(&asCSV, "csv", false, "write CSV")
	return cmd
}

// readAuditLog returns all long-term events.
func (r *runner) readAuditLog(ctx context.Context) ([]*witnessv1.Event, error) {
	const page = 1000
	var all []*witnessv1.Event
	for after := uint64(0); ; {
		a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ListEvents,
			&witnessv1.ListEventsRequest{Lasting: true, After: new(after), Limit: page})
		if err != nil {
			return nil, err
		}
		all = append(all, a.GetEvents()...)
		if len(a.GetEvents()) < page {
			return all, nil
		}
		after = all[len(all)-1].GetSequence()
	}
}

// reportCSV writes a row for each drill, undrilled pair and outage. An outage's kind is in the degree column.
func (r *runner) reportCSV(report output.DrillReport) error {
	var b strings.Builder
	w := csv.NewWriter(&b)
	rows := [][]string{{
		"pair", "ended", "degree", "result", "outage_ms", "rto_ms", "rto_met", "rows", "lost", "twice", "loss_ms", "rpo_ms",
		"rpo_met", "by", "event", "detail",
	}}
	number := func(n int64) string { return strconv.FormatInt(n, 10) }
	for _, d := range report.Drills {
		rows = append(rows, []string{
			d.Pair, d.Ended.Format(time.RFC3339), d.Degree, d.Result, number(d.OutageMs), number(d.RTOMs),
			strconv.FormatBool(d.RTOMet), number(d.Rows), number(d.Lost), number(d.Twice), number(d.LossMs), number(d.RPOMs),
			strconv.FormatBool(d.RPOMet), d.By, strconv.FormatUint(d.Event, 10), d.Detail,
		})
	}
	for _, name := range report.NotDrilled {
		rows = append(rows, append([]string{name, "", "", "not drilled"}, make([]string, len(rows[0])-4)...))
	}
	for _, o := range report.Outages {
		row := []string{o.Pair, o.Ended.Format(time.RFC3339), o.Kind, o.Result(), "", "", "", "", "", "", "", "", "", "",
			strconv.FormatUint(o.Event, 10), o.Detail}
		if o.Measured {
			copy(row[4:], []string{number(o.OutageMs), number(o.RTOMs),
				strconv.FormatBool(!o.OutageMore && o.OutageMs <= o.RTOMs), "", "", "",
				number(o.LossMs), number(o.RPOMs), strconv.FormatBool(!o.LossMore && o.LossMs <= o.RPOMs)})
		}
		rows = append(rows, row)
	}
	for _, row := range rows {
		for i := range row {
			row[i] = escapeFormula(row[i])
		}
		if err := w.Write(row); err != nil {
			return fmt.Errorf("write CSV: %w", err)
		}
	}
	w.Flush()
	return r.write(b.String())
}

// escapeFormula prevents CSV injection: a spreadsheet would evaluate user text that starts like a formula.
func escapeFormula(text string) string {
	if text != "" && strings.ContainsRune("=+-@\t\r\n|%", rune(text[0])) {
		return "'" + text
	}
	return text
}
