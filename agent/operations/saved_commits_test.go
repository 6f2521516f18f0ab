package operations

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/hook"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/state"
)

func TestSavedCommitsAfterCrash(t *testing.T) {
	t.Parallel()
	type rejoin struct {
		*divergenceReporter
		saving, diverged func(engine.Divergence)
	}
	unknown, counted := engine.Divergence{Commits: -1, SavedIn: "missing"}, engine.Divergence{Commits: 2}
	waiting := engine.Divergence{Commits: 2, Unacknowledged: true}
	const stored = `[{"pair":"p-0","epoch":9,"detail":"of a removed pair"},{"pair":"p-1","epoch":2,"detail":"stored"}]`
	for name, c := range map[string]struct {
		file string
		run  func(rejoin)
		want string
	}{
		"before the count": {"", func(r rejoin) { r.saving(unknown) }, "saved an unknown number"},
		"after the count":  {"", func(r rejoin) { r.saving(unknown); r.diverged(counted) }, "saved 2 commits"},
		"retried":          {"", func(r rejoin) { r.diverged(counted); r.diverged(counted); r.saving(counted) }, "saved 2"},
		"withdrawn":        {"", func(r rejoin) { r.saving(unknown); r.saving(engine.Divergence{}) }, ""},
		"not proved":       {"", func(r rejoin) { r.saving(unknown); r.saving(engine.Divergence{SavedIn: "/"}) }, ""},
		"never saved":      {"", func(r rejoin) { r.saving(unknown); r.finishOperation() }, ""},
		"unacknowledged":   {"", func(r rejoin) { r.diverged(waiting); r.saving(waiting) }, ""},
		"stored format":    {stored, func(rejoin) {}, "stored"},
		"damaged file":     {stored[:20], func(rejoin) {}, "saved an unknown number"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			if c.file != "" {
				if err := os.WriteFile(filepath.Join(dir, "main.unconfirmed"), []byte(c.file), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			r := rejoin{divergenceReporter: restoreReporter(t, dir)}
			r.saving, r.diverged = r.newCallbacks(&lease.File{Pair: "p-1"})
			c.run(r)
			got := restoreReporter(t, dir).runner.Unconfirmed("main", maxHookResults)
			if len(got) != min(len(c.want), 1) || len(got) > 0 && (got[0].OK || !strings.HasPrefix(got[0].Detail, c.want)) {
				t.Errorf("the next agent reports %+v, want %q", got, c.want)
			}
		})
	}
}

func TestSavedCommitsRetryAFailedWrite(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "missing")
	saving, diverged := restoreReporter(t, dir).newCallbacks(&lease.File{Pair: "p-1"})
	saving(engine.Divergence{Commits: 1})
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	diverged(engine.Divergence{Commits: 1})
	if got := restoreReporter(t, dir).runner.Unconfirmed("main", maxHookResults); len(got) != 1 {
		t.Errorf("the next agent reports %+v", got)
	}
}

func TestSavedCommitsOutlastHookResults(t *testing.T) {
	t.Parallel()
	s := restoreReporter(t, t.TempDir())
	_, diverged := s.newCallbacks(&lease.File{Pair: "p-1"})
	diverged(engine.Divergence{Commits: 1})
	for range 1000 {
		s.runner.Record(hook.Result{Instance: "main", PairID: "p-1"})
	}
	if got := s.runner.Unconfirmed("main", 1); got[0].Event != divergedEvent {
		t.Errorf("the oldest result is %+v", got)
	}
}

func restoreReporter(t *testing.T, dir string) *divergenceReporter {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	s := &divergenceReporter{
		instance: "main", runner: hook.New(t.Context(), hook.Options{Logger: log}), log: log,
		file: state.UnconfirmedFile{Path: filepath.Join(dir, "main.unconfirmed")},
	}
	t.Cleanup(s.runner.Close)
	s.restore("p-1")
	return s
}

func TestDivergenceWithoutASpan(t *testing.T) {
	got := describeDivergence(engine.Divergence{Commits: 1, Bytes: 512, SavedIn: "/kept"})
	if want := "saved 1 commit that the primary lacks (512 bytes) in /kept"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
