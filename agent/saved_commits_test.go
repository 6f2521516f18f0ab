package agent

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/hook"
	"github.com/witnessd/witnessd/agent/state"
	"github.com/witnessd/witnessd/internal/hoststatus"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// A rejoin fails after it has saved commits. Every agent process reports them until the witness has recorded that.
func TestSavedCommitsSurviveRestarts(t *testing.T) {
	t.Parallel()
	inSafeBubble(t, 1, func(t *testing.T, w *world) {
		w.startCopy("db1")
		b, dir := w.startCopy("db2"), t.TempDir()
		var once sync.Once
		b.engine.set(func() {
			b.db.onFollow = func(context.Context) error {
				once.Do(func() { b.engine.copyCalls().peer.OnSaving(engine.Divergence{Commits: 3, SavedIn: dir}) })
				return errors.New("the disk has failed")
			}
		})
		w.recordEpoch("db1", "db2")
		expect := func(when string, want int) {
			t.Helper()
			time.Sleep(7 * time.Second)
			got := b.lastReport().GetHooks()
			if len(got) != want || want > 0 && (got[0].GetOk() || !strings.HasPrefix(got[0].GetDetail(), "saved 3 commits")) {
				t.Fatalf("%s: reported %v, want %d corrections", when, got, want)
			}
		}
		expect("after the failure", 1)
		b.stop()
		b.start()
		expect("after a restart", 1)
		w.set(func() { w.pairs[0].HooksRecorded = 1 })
		expect("once it is recorded", 0)
		b.stop()
		w.set(func() { w.pairs[0].HooksRecorded = 0 })
		b.start()
		expect("after another restart", 0)
	})
}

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
			r.saving, r.diverged = r.newCallbacks(&hold.File{Pair: "p-1"})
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
	saving, diverged := restoreReporter(t, dir).newCallbacks(&hold.File{Pair: "p-1"})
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
	_, diverged := s.newCallbacks(&hold.File{Pair: "p-1"})
	diverged(engine.Divergence{Commits: 1})
	for range 1000 {
		s.runner.Record(hook.Result{Instance: "main", PairID: "p-1"})
	}
	if got := s.runner.Unconfirmed("main", 1); got[0].Event != divergedEvent {
		t.Errorf("the oldest result is %+v", got)
	}
}

// A former primary may rejoin as a replica, so only the engine can tell that the saved commits are harmless.
func TestSavedCommitsOfAReplica(t *testing.T) {
	t.Parallel()
	withReplica(t, func(t *testing.T, _ *world, _, _, c copyHost) {
		report := c.engine.copyCalls().peer.OnDiverged
		report(engine.Divergence{Commits: 1})
		report(engine.Divergence{Commits: 2, Replicated: true})
		time.Sleep(3 * time.Second)
		if got := c.lastReport().GetHooks(); len(got) != 2 || got[0].GetOk() || !got[1].GetOk() {
			t.Errorf("reported %v, want a correction and a harmless report", got)
		}
	})
}

func restoreReporter(t *testing.T, dir string) *divergenceReporter {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	s := &divergenceReporter{
		instance: "main", runner: openHooks(t.Context(), nil, log, nil), log: log,
		file: state.UnconfirmedFile{Path: filepath.Join(dir, "main.unconfirmed")},
	}
	t.Cleanup(s.runner.Close)
	s.restore("p-1")
	return s
}

func TestSavedCommitsLeaveHostHealthy(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		w.pairs = []*witnessv1.PairAnswer{leasedAnswer()}
		h := w.newHost("db2")
		h.db.st.Warnings = []engine.Warning{{Code: "saved_data", Severity: engine.SeverityCritical, Text: "lost"}}
		h.start()
		defer h.stop()
		time.Sleep(5 * time.Second)
		reply := make(chan hoststatus.Report, 1)
		h.agent.post(statusEvent{reply})
		if s := (<-reply).Instances[0]; s.Blocker == "lost" || s.Warning == "lost" {
			t.Errorf("witness-agent status would fail: %+v", s)
		}
	})
}
