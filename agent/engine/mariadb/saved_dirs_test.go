//go:build linux

package mariadb

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/internal/fsutil"
)

// TestPruneNeedsProof: only a complete summary without client transactions allows deleting a saved directory.
func TestPruneNeedsProof(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]struct{ kept, warned bool }{
		`missing`:                               {true, true},
		``:                                      {true, true},
		`{}`:                                    {true, true},
		`{"time":"t","transa`:                   {true, true},
		`{"time":"t","transactions":0}`:         {},
		`{"time":"t","incomplete":"encrypted"}`: {true, true},

		`{"time":"t","transactions":2,"acknowledged":false,"rows":{"shop.t":2}}`:     {true, true},
		`{"time":"t","transactions":2,"rows":{"witness_agent.proof":1}}`:             {true, true},
		`{"time":"t","transactions":2,"rows":{"witness_agent.proof":2}}`:             {},
		`{"time":"t","transactions":2,"client_transactions":0,"acknowledged":true}`:  {},
		`{"time":"t","transactions":2,"client_transactions":1,"acknowledged":true}`:  {true, true},
		`{"time":"t","transactions":2,"client_transactions":1,"acknowledged":false}`: {kept: true},
	} {
		e := &Engine{cfg: Config{DataDir: filepath.Join(t.TempDir(), "data")}, log: slog.New(slog.DiscardHandler)}
		dir := e.siblingDirs().AsideName()
		check(t, os.Mkdir(dir, 0o700))
		if text != "missing" {
			check(t, os.WriteFile(filepath.Join(dir, summaryFile), []byte(text), 0o600))
		}
		check(t, e.pruneSavedDirs())
		notice, err := e.savedDirsNotice()
		check(t, err)
		if fsutil.Exists(dir) != want.kept || (notice != "") != want.warned {
			t.Errorf("%s: kept %v with the notice %q, want %+v", text, fsutil.Exists(dir), notice, want)
		}
	}
}
