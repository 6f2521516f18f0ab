package main

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/witnessd/witnessd/test/internal/report"
)

const sample = `package sample
import ("os"; "testing"; "github.com/witnessd/witnessd/need")
func start(t *testing.T) { need.Program(t, "go") }
var hidden = need.E2E
func TestGoodPlain(t *testing.T) {}
func TestGoodServer(t *testing.T) { start(t) }
func TestMissing(t *testing.T) { need.Program(t, "no-such-program") }
func TestSkips(t *testing.T) { t.Skip("not today") }
func TestHidden(t *testing.T) { hidden(t) }
func TestExits(t *testing.T) { t.Log("last words"); os.Exit(1) }
`

// TestTiers runs the tiers of a small module that has a copy of package need.
func TestTiers(t *testing.T) {
	source, err := os.ReadFile("../../../internal/test/need/need.go")
	if t.Chdir(t.TempDir()); err == nil {
		err = os.CopyFS(".", fstest.MapFS{
			"go.mod":       {Data: []byte("module github.com/witnessd/witnessd\ngo 1.26")},
			"need/need.go": {Data: source},
			"a/a_test.go":  {Data: []byte(sample)},
			"b/b_test.go":  {Data: []byte("//go:build long\n\n" + sample)},
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		tier, run, ci string
		verdict       report.Verdict
		want          string
	}{
		{"test", "Good|Missing", "true", report.Passed, "1 tests passed, 0 skipped; 2 are left to make e2e, and 6 belong"},
		{"e2e", "Good", "true", report.Passed, "1 tests passed, 0 skipped; 0 are left"},
		{"long", "Good", "true", report.Passed, "2 tests passed, 0 skipped; 0 are left"},
		{"e2e", "", "", report.Inconclusive, "the program no-such-program"},
		{"e2e", "", "true", report.Failed, "CI must not skip"},
		{"e2e", "Missing", "true", report.Failed, "TestMissing\n    a_test.go:7: "},
		{"test", "Good|Skips", "true", report.Failed, "not today"},
		{"test", "Hidden", "", report.Failed, "TestHidden: no tier runs it"},
		{"test", "Exits", "", report.Failed, "last words"},
		{"test", "Misspelled", "", report.Inconclusive, "0 tests passed"},
	} {
		t.Setenv("CI", tt.ci)
		var out strings.Builder
		verdict, err := options{tier: tt.tier, run: tt.run, patterns: []string{"./..."}}.runTier(&out)
		if err != nil || verdict != tt.verdict || !strings.Contains(out.String(), tt.want) {
			t.Errorf("%+v: got %v, %v:\n%s", tt, verdict, err, &out)
		}
	}
}
