package conformance

import (
	"fmt"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

// Verdict is the outcome of a check.
type Verdict string

// The verdicts. A check that could not run proves nothing and never counts as passed.
const (
	Pass   Verdict = "PASS"
	Fail   Verdict = "FAIL"
	NotRun Verdict = "NOT RUN"
)

const fakeNotice = "NOT A REAL SQL SERVER: this is witnessd's fake. The results prove nothing about SQL Server."

// Result is the outcome of one check.
type Result struct {
	Check   string
	Verdict Verdict
	// Detail is the answer that was found, or why the check failed or did not run.
	Detail string
	Took   time.Duration
}

// Report is the outcome of a run.
type Report struct {
	Results []Result
	// Fake is true unless every instance identifies itself as Microsoft SQL Server.
	Fake bool
	// Transcript is the path of the file that was written.
	Transcript string
}

// Count returns how many checks have the verdict.
func (r Report) Count(v Verdict) (n int) {
	for _, result := range r.Results {
		if result.Verdict == v {
			n++
		}
	}
	return n
}

func newResult(check string, answers []string, err error, interrupted bool) Result {
	found := strings.Join(answers, "; ")
	switch {
	case err == nil:
		return Result{Check: check, Verdict: Pass, Detail: found}
	case interrupted:
		return Result{Check: check, Verdict: NotRun, Detail: "interrupted"}
	case found != "":
		err = fmt.Errorf("%w (found before that: %s)", err, found)
	}
	return Result{Check: check, Verdict: Fail, Detail: engine.OneLine(err.Error())}
}

// printf ignores errors: a closed terminal must not prevent the cleanup.
func (r *run) printf(format string, args ...any) {
	r.printing.Lock()
	defer r.printing.Unlock()
	_, _ = fmt.Fprintf(r.Output, format+"\n", args...)
}

func (r *run) printProgress(format string, args ...any) {
	r.printf("...      %s", engine.OneLine(fmt.Sprintf(format, args...)))
}

func (r *run) printServers(fake bool) {
	if fake {
		r.printf("%s", fakeNotice)
	}
	for i, s := range r.servers {
		r.printf("server %d: %s at %s, endpoint %s: %s (%s, %s)", i+1, s.name, s.Address, s.Endpoint, s.banner,
			s.version, s.edition)
	}
}

func (r *run) printResult(result Result) {
	if result.Verdict == NotRun {
		r.printf("%-8s %s: %s", result.Verdict, result.Check, result.Detail)
		return
	}
	r.printf("%-8s %s (%.1fs): %s", result.Verdict, result.Check, result.Took.Seconds(), result.Detail)
}

func (r *run) printSummary(report Report, took time.Duration) {
	r.printf("\n%d passed, %d failed, %d not run, %d not selected, in %v", report.Count(Pass), report.Count(Fail),
		report.Count(NotRun), len(allChecks())-len(report.Results), took.Round(time.Second))
	if report.Transcript != "" {
		r.printf("transcript: %s", report.Transcript)
	}
	if report.Fake {
		r.printf("%s", fakeNotice)
	}
}
