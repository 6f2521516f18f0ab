package main

import (
	"errors"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/report"
)

const emptyPage = "<!-- make results: apps -->\nold\n<!-- end -->\nprose\n<!-- make results: jobs -->\n<!-- end -->\n"

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestPublishedPagesAreCurrent(t *testing.T) {
	page := readFile(t, "../../../"+summaryPath) + readFile(t, "../../../"+appendixPath)
	chart, err := drawChart(page)
	if updatePage(page, nightlyJobs, nil) != page || chart != readFile(t, "../../../"+chartPath) {
		t.Errorf("the table of jobs or the chart is stale (%v): run make results", err)
	}
	if updatePage(page, nil, nil) == page {
		t.Error("the table of jobs has lost its markers")
	}
	for _, m := range regexp.MustCompile(`<!-- make results: (.*) -->`).FindAllStringSubmatch(page, -1) {
		if m[1] != "jobs" && !slices.Contains(listRunNames(nightlyJobs), strings.TrimSuffix(m[1], detailsSuffix)) {
			t.Errorf("no nightly job writes the section %s", m[1])
		}
	}
}

// TestUpdatePage gives each step a history of its own, as if it had run in another checkout.
func TestUpdatePage(t *testing.T) {
	page, jobs := emptyPage, []job{{name: "apps", engines: once}, {name: "other", engines: postgres}}
	failure := []check.Finding{{Class: check.Safety}}
	for _, step := range []struct {
		second            int64
		commit, table     string
		findings          []check.Finding
		wantRow, wantText string
	}{
		{2, "a", "", failure, "**failed** | a", "\nold\n"},
		{3, "a", "one", nil, "**failed**, then passed on the same commit | a", "on the same commit.\n\none\n"},
		{4, "b", "two", nil, "passed | b", "Commit b, `make`, VM: passed.\n\ntwo\n"},
		{1, "c", "stale", failure, "passed | b", "\ntwo\n"},
		{5, "d", "", []check.Finding{{Class: check.Inconclusive}}, "**inconclusive** | d", "Commit b, "},
	} {
		r := report.Record{Name: "apps", Commit: step.commit, At: time.Unix(step.second, 0)}
		r.Findings = step.findings
		page = updatePage(page, jobs, []result{{r, "make", "VM", step.table}})
		for _, want := range []string{"| apps | " + step.wantRow, step.wantText, "\nprose\n", "| other.postgres | not run |"} {
			if !strings.Contains(page, want) {
				t.Fatalf("after %+v, the page lacks %q:\n%s", step, want, page)
			}
		}
	}
}

func TestTableReachesPages(t *testing.T) {
	summary, appendix := readFile(t, "../../../"+summaryPath), readFile(t, "../../../"+appendixPath)
	t.Chdir(t.TempDir())
	const table = `| event | VIP, default settings | tuned Patroni |\n| switchover | $SEED.5 s, 1 failed | 2 s |\n` +
		`| crash | 1 s | 2 s |\n| lost host (3) | 1 s | 2 s |\n\n### details\n`
	jobs := []job{{"apps", minute, once, `printf "` + table + `" >$` + report.TableVariable}}
	_, err := options{nightly: true, dir: "bin/night", seed: 7}.runJobs(t.Context(), jobs, io.Discard)
	appendix = replaceSection(appendix, "jobs", "") // The published dates may be later than this machine's clock.
	if err := errors.Join(err, os.MkdirAll("docs/reference", 0o755), os.MkdirAll("docs/images", 0o755),
		os.WriteFile(summaryPath, []byte(summary), 0o644), os.WriteFile(appendixPath, []byte(appendix), 0o644),
		publishResults(jobs)); err != nil {
		t.Fatal(err)
	}
	const origin = "Commit \\S+, `make nightly RUN=apps SEED=7`, \\d+ cores .*: passed.\n\n"
	for path, want := range map[string]string{
		summaryPath: origin + `(\|.*\n){4}\n<!-- end`, appendixPath: origin + "### details\n\n<!-- end",
		chartPath: `width="105" .*>7.5 s<`,
	} {
		if got := readFile(t, path); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("%s lacks %q", path, want)
		}
	}
}
