package report

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/witnessd/witnessd/test/internal/check"
)

// TestResume: a suite continues after a torn line, with its earlier failures and without another commit's results.
func TestResume(t *testing.T) {
	path := filepath.Join(t.TempDir(), "results.jsonl")
	if err := os.WriteFile(path, []byte(`{"name":"old","commit":"other"}`+"\n"+`{"na`), 0o644); err != nil {
		t.Fatal(err)
	}
	for i, step := range []struct {
		before Verdict
		add    []check.Finding
	}{
		{Inconclusive, nil},
		{Passed, []check.Finding{{Class: check.Inconclusive}}},
		{Inconclusive, []check.Finding{{Class: check.Timing}}},
		{Failed, nil},
	} {
		s, err := Open(path)
		if err != nil {
			t.Fatal(err)
		}
		if got := VerdictOf(s.All()...); got != step.before || len(s.Named("row")) != i {
			t.Errorf("run %d: %v, want %v; records %+v", i, got, step.before, s.All())
		}
		if err := s.Add(Record{Name: "row", Result: check.Result{Findings: step.add}}); err != nil {
			t.Fatal(err)
		}
	}
}
