package main

import (
	"errors"
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/test/report"
)

const sample = `package sample
import ("os"; "testing"; "github.com/witnessd/witnessd/need")
func start(t *testing.T) { need.Program(t, "go") }
var hidden = need.E2E
func TestGoodPlain(t *testing.T) {}
func TestGoodServer(t *testing.T) { start(t) }
func TestSlow(t *testing.T) { need.Time(t) }
func TestMissing(t *testing.T) { need.Program(t, "no-such-program") }
func TestSkips(t *testing.T) { t.Skip("not today") }
func TestHidden(t *testing.T) { hidden(t) }
func TestFails(t *testing.T) { t.Fail() }
func TestExits(t *testing.T) { t.Log("last words"); os.Exit(1) }
`

// TestTiers runs the tiers of a small module that has a copy of package need.
func TestTiers(t *testing.T) {
	need.Time(t)
	source, err := os.ReadFile("../../../test/need/need.go")
	slow, errSlow := os.ReadFile("../../../test/need/time.go")
	err = errors.Join(err, errSlow)
	if t.Chdir(t.TempDir()); err == nil {
		err = os.CopyFS(".", fstest.MapFS{
			"go.mod":       {Data: []byte("module github.com/witnessd/witnessd\ngo 1.27")},
			"need/need.go": {Data: source},
			"need/time.go": {Data: slow},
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
		{"test", "Good|Missing|Slow", "true", report.Passed,
			"1 tests passed in tier test; 2 left to make e2e; 1 left to make check; 8 left to make nightly"},
		{"full", "Slow", "true", report.Passed, "1 tests passed"},
		{"e2e", "Good", "true", report.Passed, "1 tests passed in tier e2e; 8 left"},
		{"long", "Good", "true", report.Passed, "2 tests passed in tier long"},
		{"e2e", "", "", report.Inconclusive, "the program no-such-program"},
		{"e2e", "", "true", report.Failed, "CI must not skip"},
		{"e2e", "Missing", "true", report.Failed, "TestMissing\n    a_test.go:8: "},
		{"test", "Good|Skips", "true", report.Failed, "not today"},
		{"test", "Hidden", "", report.Failed, "TestHidden: no tier runs it"},
		{"test", "Fails", "", report.Failed, "repeat: make test PKG=./a/ RUN='^TestFails$'"},
		{"test", "Exits", "", report.Failed, "last words"},
		{"test", "Misspelled", "", report.Inconclusive, "no test matches"},
	} {
		t.Setenv("CI", tt.ci)
		var out strings.Builder
		verdict, err := options{tier: tt.tier, run: tt.run, patterns: []string{"./..."}}.runTier(&out)
		if err != nil || verdict != tt.verdict || !strings.Contains(out.String(), tt.want) {
			t.Errorf("%+v: got %v, %v:\n%s", tt, verdict, err, &out)
		}
	}
}

func TestOnlyTrackedInputsAreReused(t *testing.T) {
	imports := map[string][]string{"m/engine": {"os/exec"}, "m/test/lab": {"m/enginetest"}, "m/enginetest": {"os/exec"}}
	const lookup = module + "test/need"
	imports[lookup] = []string{"os/exec"}
	for pkg, want := range map[string]bool{"os/exec": true, "m/test/lab": true, "m/engine": false, lookup: false} {
		if got := importsExec([]string{pkg}, imports); got != want {
			t.Errorf("%s: %t", pkg, got)
		}
	}
}
