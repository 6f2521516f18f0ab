//go:build linux

package postmaster

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine/process"
)

// TestReusedPID starts a server with the PID of the one that has crashed.
func TestReusedPID(t *testing.T) {
	dir := t.TempDir()
	write := func(state string, at time.Time) {
		t.Helper()
		name, text := filepath.Join(dir, "postmaster.pid"), "38\n/d\n1\n5432\n/s\n*\n1 0\n"+state+"\n"
		if err := errors.Join(os.RemoveAll(name), os.WriteFile(name, []byte(text), 0o600), os.Chtimes(name, at, at)); err != nil {
			t.Fatal(err)
		}
	}
	write("ready", time.Unix(1000, 0))
	r := &Run{Run: &process.Run{Handle: new(process.Handle)}, Former: ReadFormerPidFile(dir)}
	r.PID = 38
	watch := StartWatch{Run: r, DataDir: dir}
	defer watch.Close()
	if _, isOwn, _ := r.OwnPidFile(dir); isOwn || watch.Poll() != "" || r.BeganRecovery.Load() {
		t.Error("the former server's file passes for the new one's")
	}
	write("starting", time.Unix(900, 0)) // The clock may be behind after a boot.
	if _, isOwn, _ := r.OwnPidFile(dir); !isOwn || watch.Poll() != "starting" {
		t.Error("the new server's file is ignored")
	}
}
