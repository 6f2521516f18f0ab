package agent

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// reportedEngine is the engine's state in the last heartbeat that the first node has received.
func (w *world) reportedEngine() *witnessv1.EngineState {
	return w.nodes[0].lastReport(func(*witnessv1.PairReport) bool { return true }).GetEngine()
}

// wantNotReady waits five seconds. Then the host must report a failed check with this text, or none if it is empty.
func (w *world) wantNotReady(code, text string) {
	w.t.Helper()
	time.Sleep(5 * time.Second)
	var first *witnessv1.Warning
	if list := w.reportedEngine().GetWarnings(); len(list) > 0 {
		first = list[0]
	}
	if first.GetCode() != code || first.GetNotReady() != (code != "") || !strings.Contains(first.GetText(), text) ||
		!strings.Contains(w.reportedEngine().GetWarning(), text) {
		w.t.Errorf("reported %v, want code %q and text %q", w.reportedEngine(), code, text)
	}
}

func TestFailedHealthCheckIsNotReady(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		w.pairs = []*witnessv1.PairAnswer{leasedAnswer()}
		h := w.newHost("db2")
		h.start()
		defer h.stop()
		w.wantNotReady("", "")
		h.db.failHealthChecks(errors.New("pg_control: permission denied"))
		w.wantNotReady("health_check_failed", "pg_control: permission denied")
		if !w.reportedEngine().GetPromotable() {
			t.Error("a failed health check forbids the attempt to promote")
		}
		h.db.failHealthChecks(nil)
		w.wantNotReady("", "")
	})
}

func TestUnwritableStateDirIsNotReady(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		w.pairs = []*witnessv1.PairAnswer{leasedAnswer()}
		h := w.newHost("db2")
		h.start()
		defer h.stop()
		w.wantNotReady("", "")
		time.Sleep(time.Millisecond) // no check is writing its file now
		blockWrites(t, h.state, "main.epoch.check")
		w.wantNotReady("state_dir_unwritable", h.state)
		if err := os.Remove(filepath.Join(h.state, "main.epoch.check.new")); err != nil {
			t.Fatal(err)
		}
		w.wantNotReady("", "")
	})
}

func TestWarningsAreSorted(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		w.pairs = []*witnessv1.PairAnswer{leasedAnswer()}
		h := w.newHost("db2")
		h.db.st.Warning = "a plain\ntext"
		h.db.st.Warnings = []engine.Warning{
			{Code: "saved_data", Severity: engine.SeverityNotice, Text: "old data"},
			{Code: "locked_out", Severity: engine.SeverityCritical, Text: "no rule", Remedy: "add one", Command: "c",
				CommandHost: "db2"},
		}
		h.start()
		defer h.stop()
		time.Sleep(5 * time.Second)
		const want = "no rule; add one (mend: on db2: c); a plain text; old data"
		if e := w.reportedEngine(); e.GetWarning() != want || len(e.GetWarnings()) != 3 || e.GetOnlyKept() {
			t.Errorf("reported %v, want %q", e, want)
		}
	})
}
