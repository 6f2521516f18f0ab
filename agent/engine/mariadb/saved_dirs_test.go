//go:build linux

package mariadb

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/lease"
)

// TestPruneNeedsProof: only a verified, complete summary without client transactions allows deleting a directory.
func TestPruneNeedsProof(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]datadir.Verdict{
		``:                    datadir.SaveAndWarn,
		`{}`:                  datadir.SaveAndWarn,
		`{"verified":true}`:   datadir.SaveAndWarn,
		`{"time":"t","transa`: datadir.SaveAndWarn,

		// As releases before 0.4.0 wrote them.
		`{"time":"t","transactions":0}`:                                          datadir.SaveAndNotify,
		`{"time":"t","incomplete":"encrypted"}`:                                  datadir.SaveAndWarn,
		`{"time":"t","transactions":2,"acknowledged":false,"rows":{"shop.t":2}}`: datadir.SaveAndWarn,
		`{"time":"t","transactions":2,"rows":{"witness_agent.proof":1}}`:         datadir.SaveAndWarn,
		`{"time":"t","transactions":2,"rows":{"witness_agent.proof":2}}`:         datadir.SaveAndNotify,

		// As 0.4.0 wrote them.
		`{"time":"t","transactions":2,"client_transactions":0,"acknowledged":false}`:         datadir.SaveAndNotify,
		`{"time":"t","transactions":2,"client_transactions":1,"acknowledged":true}`:          datadir.SaveAndWarn,
		`{"time":"t","transactions":2,"client_transactions":1,"acknowledged":false}`:         datadir.Save,
		`{"time":"t","client_transactions":0,"acknowledged":false,"incomplete":"encrypted"}`: datadir.Save,

		`{"time":"t","transactions":2,"client_transactions":0,"verified":true}`:                     datadir.Delete,
		`{"time":"t","client_transactions":0,"acknowledged":true,"incomplete":"x","verified":true}`: datadir.SaveAndWarn,
		`{"time":"t","client_transactions":1,"acknowledged":true,"verified":true}`:                  datadir.SaveAndWarn,
		`{"time":"t","client_transactions":1,"acknowledged":true,"replicated":true}`:                datadir.SaveAndNotify,
	} {
		if got := parseSummary([]byte(text)).Evidence.Verdict(); got != want {
			t.Errorf("%s: verdict %d, want %d", text, got, want)
		}
	}
}

func TestSummaryOfAnotherDirectory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for writtenFor, want := range map[string]bool{dir: true, dir + "-before": false, "": false} {
		text := summary{Time: "t", Directory: writtenFor}.forStore(summary{}).Summary
		check(t, os.WriteFile(filepath.Join(dir, datadir.SummaryFile), text, 0o600))
		if got := readSavedDir(dir); got.known != want {
			t.Errorf("written for %q: %+v", writtenFor, got)
		}
	}
}

// TestUnloggedRowIsKept: a mirror that cannot apply a transaction may have rows of which its GTIDs show nothing.
func TestUnloggedRowIsKept(t *testing.T) {
	t.Parallel()
	a, b := newPair(t, func(c *Config) { c.Rejoin.KeepDiverged = 0 })
	a.mustRelease()
	awaitSameRows(t, a, b)
	b.mustExec("set statement sql_log_bin = 0 for insert into shop.t values (1, 'only copy')")
	a.mustExec("insert into shop.t values (1, 'conflicts')")
	b.awaitState("has stopped", func(s engine.State) bool { return !s.Following })
	b.becomeMirror(a)
	check(t, b.reclone(a))
	kept, err := b.listSavedDirs()
	if err != nil || len(kept) != 1 {
		t.Fatalf("kept %+v, want only the directory with the row: %v", kept, err)
	}
	b.awaitSaved(kept[0].path, engine.SeverityNotice)
}

// awaitSaved checks the warning about a saved directory.
func (h *host) awaitSaved(words string, want engine.Severity) {
	h.t.Helper()
	if w := h.awaitWarning("diverged_data_kept", words); w.Severity != want {
		h.t.Errorf("got %+v, want the severity %v", w, want)
	}
}

// savedDirsNotice returns the warnings about saved directories as one line.
func (h *host) savedDirsNotice() (string, error) {
	list, err := h.savedDirWarnings(h.t.Context(), savedSizeLimit)
	return lease.JoinWarnings(list), err
}

func (h *host) pruneSavedDirs() error { return h.savedStore().Prune() }
