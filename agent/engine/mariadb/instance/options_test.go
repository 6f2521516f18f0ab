//go:build linux

package instance

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
)

// canceledAtExit is a context that ends too late to kill a program.
type canceledAtExit struct{ context.Context }

func (canceledAtExit) Err() error { return context.Canceled }

// TestCanceledReadIsNotCached: a new epoch cancels the running operation. The next one must not inherit its error.
func TestCanceledReadIsNotCached(t *testing.T) {
	in := &Instance{cfg: conf.Config{BinDir: t.TempDir()}}
	const failsOnce = "#!/bin/sh\nmkdir \"$0.ran\" && exit 1\necho --port=1\n"
	if err := os.WriteFile(filepath.Join(in.cfg.BinDir, OptionsProgram), []byte(failsOnce), 0o755); err != nil {
		t.Fatal(err)
	}
	if _, err := in.ReadOptions(canceledAtExit{t.Context()}); err == nil {
		t.Fatal("the first read succeeded")
	}
	if got, err := in.ReadOptions(t.Context()); err != nil || got["port"] != "1" {
		t.Errorf("the second read returned %v, %v", got, err)
	}
}
