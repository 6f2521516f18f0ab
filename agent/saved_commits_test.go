package agent

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/agentfile"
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

func TestSavedCommitsLeaveHostHealthy(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		w.pairs = []*witnessv1.PairAnswer{leasedAnswer()}
		h := w.newHost("db2")
		h.db.st.Warnings = []engine.Warning{{Code: "saved_data", Severity: engine.SeverityCritical, Text: "lost"}}
		h.start()
		defer h.stop()
		time.Sleep(5 * time.Second)
		reply := make(chan agentfile.StatusReport, 1)
		h.agent.post(statusEvent{reply})
		if s := (<-reply).Instances[0]; s.Blocker == "lost" || s.Warning == "lost" {
			t.Errorf("witness-agent status would fail: %+v", s)
		}
	})
}
