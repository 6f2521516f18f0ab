//go:build linux

package main

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/e2e/corosync/host"
	"github.com/witnessd/witnessd/test/report"
)

func TestJudgeOverlaps(t *testing.T) {
	for _, c := range []struct {
		rule           overlap
		mode           mode
		overlaps, want int
	}{
		{overlapNever, auto, 0, 0}, {overlapNever, auto, 1, 1},
		{overlapWithStock, stock, 1, 0}, {overlapWithStock, stock, 0, 1}, {overlapWithStock, auto, 1, 1},
		{overlapWithAuto, auto, 1, 0}, {overlapWithAuto, auto, 0, 0}, {overlapWithAuto, manual, 1, 1},
	} {
		if got := judgeOverlaps(c.rule, c.mode, make([]host.Span, c.overlaps)); len(got) != c.want {
			t.Errorf("%+v: got the failures %q", c, got)
		}
	}
}

func TestResumeKeepsFailures(t *testing.T) {
	o := options{rows: []row{{name: randomRow, modes: witnessModes}}, random: 3}
	done := []report.Record{{Name: "random.manual.1", Seed: 7, Result: check.Result{Findings: []check.Finding{{Text: "planted"}}}}}
	for seed, want := range map[uint64]string{7: "[random.auto.2 random.manual.3]", 8: "[random.manual.1 random.auto.2 random.manual.3]"} {
		if o.seed = seed; fmt.Sprint(planJobs(o, done)) != want {
			t.Errorf("seed %d: got the jobs %v, want %s", seed, planJobs(o, done), want)
		}
	}
	for _, want := range []string{"(random.manual.1).\n\n### ", "| **1 of 1 failed** | not measured |  |"} {
		if !strings.Contains(renderMatrix(done), want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}

func TestComparisonWithQnetd(t *testing.T) {
	for ours, want := range map[[comparedRuns]float64]int{{8, 12.5, 8.5, 6, 9}: 0, {6, 9.5, 10, 6, 10}: 1, {6, 13.5, 6, 6, 6}: 1} {
		var runs []report.Record
		for m, times := range map[mode][comparedRuns]float64{auto: ours, stock: {12, 6, 8, 7, 9}} {
			for _, seconds := range times {
				runs = append(runs, report.Record{Name: "node-lost." + m, Figures: map[string]time.Duration{decided: time.Duration(seconds * 1e9)}})
			}
		}
		if got := compareWithStock(runs); len(got) != want {
			t.Errorf("%v: got %v, want %d failures", ours, got, want)
		}
	}
}

func drawManyScripts() (scripts string) {
	for seed := range uint64(100) {
		scripts += drawScript(rand.New(rand.NewPCG(seed, 0)), witnessModes[seed%2]) + ";"
	}
	return scripts
}

func TestScriptsNameActions(t *testing.T) {
	for _, r := range append([]row{{name: randomRow, steps: drawManyScripts()}}, rows...) {
		for _, m := range regexp.MustCompile(`([\w-]+)[^,;:]*(:?)`).FindAllStringSubmatch(r.steps, -1) {
			if m[2] == "" && actions[m[1]] == nil || m[2] == ":" && scopes[m[1]] == nil {
				t.Errorf("%s: unknown step %q", r.name, m[0])
			}
		}
	}
}

func TestEveryClusterRPCHasAction(t *testing.T) {
	for _, method := range witnessv1.AdminService_ServiceDesc.Methods {
		name := method.MethodName
		changes := strings.Contains(name, "Cluster") && !strings.HasPrefix(name, "Get") && !strings.HasPrefix(name, "List")
		if changes && (actions[name] == nil || !strings.Contains(drawManyScripts(), name)) {
			t.Errorf("random runs draw no action for %s", name)
		}
	}
}
