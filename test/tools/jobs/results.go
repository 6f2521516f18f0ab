package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/test/report"
)

const (
	historyPath  = "bin/results.jsonl" // every finished nightly job, of any selection and commit
	summaryPath  = "docs/reference/results.md"
	appendixPath = "docs/reference/all-results.md"
	chartPath    = "docs/images/comparison.svg"
	// pageBreak joins the two pages, so that a section may be on either.
	pageBreak = "\f"
)

// result is a finished nightly job, with the Markdown that it has passed to [report.SaveTable].
type result struct {
	report.Record
	Command  string `json:"command"`
	Hardware string `json:"hardware"`
	Table    string `json:"table,omitempty"`
}

// appendHistory saves a finished job for `make results`.
func (o options) appendHistory(j job, r report.Record, tablePath string) error {
	command := "make nightly RUN=" + j.name
	if o.engine != "" {
		command += " ENGINE=" + o.engine
	}
	if r.Seed != 0 {
		command += fmt.Sprint(" SEED=", r.Seed)
	}
	if strings.Contains(j.script, "$SLACK") {
		command += fmt.Sprint(" SLACK=", r.Slack)
	}
	table, _ := os.ReadFile(tablePath) // most jobs have none
	f, err := os.OpenFile(historyPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(json.NewEncoder(f).Encode(result{r, command, describeHardware(), string(table)}), f.Close())
}

func describeHardware() string {
	model := runtime.GOARCH
	cpus, _ := os.ReadFile("/proc/cpuinfo") // not every system names its model
	if m := regexp.MustCompile(`model name\s*: (.+)`).FindSubmatch(cpus); m != nil {
		model = string(m[1])
	}
	return fmt.Sprintf("%d cores (%s)", runtime.NumCPU(), model)
}

// publishResults updates the pages from the history, and the chart from the pages.
func publishResults(jobs []job) error {
	raw, err := os.ReadFile(historyPath)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	var history []result
	for line := range bytes.Lines(raw) {
		var r result
		if err := json.Unmarshal(line, &r); err != nil {
			return fmt.Errorf("read line %d of %s: %w; delete that line", len(history)+1, historyPath, err)
		}
		history = append(history, r)
	}
	summary, errSummary := os.ReadFile(summaryPath)
	appendix, errAppendix := os.ReadFile(appendixPath)
	if err := errors.Join(errSummary, errAppendix); err != nil {
		return err
	}
	first, second, _ := strings.Cut(updatePage(string(summary)+pageBreak+string(appendix), jobs, history), pageBreak)
	err = errors.Join(os.WriteFile(summaryPath, []byte(first), 0o644), os.WriteFile(appendixPath, []byte(second), 0o644))
	chart, errChart := drawChart(first)
	if err := errors.Join(err, errChart); err != nil {
		return err
	}
	return os.WriteFile(chartPath, []byte(chart), 0o644)
}

// updatePage writes each job's latest verdict and table. What the page has stays unless the history has something
// newer, because jobs may have run in other checkouts. A pass does not hide a failure on the same commit.
func updatePage(page string, jobs []job, history []result) string {
	_, published, _ := cutSection(page, "jobs")
	rows := []string{"| job | verdict | commit | started (UTC) | hardware |\n|---|---|---|---|---|"}
	for _, name := range listRunNames(jobs) {
		verdict, commit, date, hardware := "not run", "", "", ""
		pattern := `(?m)^\| ` + regexp.QuoteMeta(name) + strings.Repeat(` \| (.*)`, 4) + ` \|$`
		if m := regexp.MustCompile(pattern).FindStringSubmatch(published); m != nil {
			verdict, commit, date, hardware = m[1], m[2], m[3], m[4]
		}
		for _, r := range history {
			started := r.At.UTC().Format(time.DateTime)
			if r.Name != name || started <= date {
				continue
			}
			verdict = formatVerdict(report.VerdictOf(r.Record), commit == r.Commit && strings.Contains(verdict, "failed"))
			if commit, date, hardware = r.Commit, started, r.Hardware; r.Table != "" {
				origin := fmt.Sprintf("Commit %s, `%s`, %s: %s.\n\n", commit, r.Command, hardware, verdict)
				page = replaceTable(page, name, origin, r.Table)
			}
		}
		rows = append(rows, fmt.Sprintf("| %s | %s | %s | %s | %s |", name, verdict, commit, date, hardware))
	}
	return replaceSection(page, "jobs", strings.Join(rows, "\n"))
}

func formatVerdict(v report.Verdict, failedBefore bool) string {
	switch {
	case failedBefore && v != report.Failed:
		return fmt.Sprintf("**failed**, then %v on the same commit", v)
	case v != report.Passed:
		return fmt.Sprintf("**%v**", v)
	}
	return v.String()
}

func listRunNames(jobs []job) (names []string) {
	for _, j := range jobs {
		for _, engine := range slices.Concat(j.engines...) {
			names = append(names, j.runName(engine))
		}
	}
	return names
}

// detailsSuffix names a section that takes a job's table from its first heading on.
const detailsSuffix = " in detail"

func replaceTable(page, name, origin, table string) string {
	if _, _, after := cutSection(page, name+detailsSuffix); after != "" {
		var details string
		table, details, _ = strings.Cut(table, "\n#")
		page = replaceSection(page, name+detailsSuffix, origin+"#"+details)
	}
	return replaceSection(page, name, origin+table)
}

// cutSection splits a page around the text between a section's markers. Without them, after is empty.
func cutSection(page, name string) (before, text, after string) {
	begin, end := "<!-- make results: "+name+" -->\n", "<!-- end -->\n"
	before, rest, _ := strings.Cut(page, begin)
	text, after, found := strings.Cut(rest, end)
	if !found {
		return page, "", ""
	}
	return before + begin, text, end + after
}

// replaceSection leaves a page without that section as it is: the page chooses the jobs whose tables it shows.
func replaceSection(page, name, text string) string {
	before, _, after := cutSection(page, name)
	if after == "" {
		return page
	}
	return before + "\n" + strings.TrimSpace(text) + "\n\n" + after
}
