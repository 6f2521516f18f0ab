package report

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/need"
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

func TestIdentifyCheckout(t *testing.T) {
	need.Program(t, "git")
	t.Chdir(t.TempDir())
	seen := map[string]bool{unknownCheckout: true}
	for _, step := range []struct {
		script string
		isNew  bool
	}{
		{"git init; mkdir -p docs/reference; touch a.go docs/reference/results.md", false},
		{"git add .; git -c user.name=a -c user.email=a@example.com commit --no-gpg-sign -m a", true},
		{"echo 1 | tee results.jsonl docs/reference/results.md", false},
		{"echo 1 >a.go", true},
		{"echo 2 >a.go", true},
		{"echo 1 >b.go", true},
		{"echo 2 >b.go", true},
	} {
		out, err := exec.Command("sh", "-ec", step.script).CombinedOutput()
		key := identifyCheckout()
		if err != nil || seen[key] == step.isNew {
			t.Fatalf("%s: got %s after %v: %v: %s", step.script, key, seen, err, out)
		}
		seen[key] = true
	}
}

func TestForeignFileIsKept(t *testing.T) {
	path := filepath.Join(t.TempDir(), "notes")
	if err := os.WriteFile(path, []byte("notes"), 0o644); err != nil {
		t.Fatal(err)
	}
	_, err := Open(path)
	if left, _ := os.ReadFile(path); err == nil || string(left) != "notes" {
		t.Errorf("error %v, and the file has %q", err, left)
	}
}
