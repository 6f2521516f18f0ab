//go:build linux

package process

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"
)

func TestSaturation(t *testing.T) {
	stat := func(state string) []string {
		name := filepath.Join(t.TempDir(), "stat")
		if err := os.WriteFile(name, []byte("7 (a) R (b) "+state+" 1 7"), 0o600); err != nil {
			t.Fatal(err)
		}
		return []string{name}
	}
	limit := max(minSaturation, saturationPerCPU*runtime.NumCPU())
	others := slices.Concat(slices.Repeat(stat("S"), limit), slices.Repeat(stat("D"), limit), []string{"/gone"})
	for runnable, want := range map[int]bool{1: false, limit - 1: false, limit: true} {
		if got := areSaturated(slices.Concat(others, slices.Repeat(stat("R"), runnable))); got != want {
			t.Errorf("%d runnable tasks: saturated is %v, want %v", runnable, got, want)
		}
	}
}

func TestOneSpinningProcessIsNoOverload(t *testing.T) {
	spin := exec.CommandContext(t.Context(), "sh", "-c", "while :; do :; done")
	if err := spin.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = spin.Wait() })
	var a Acceptor
	a.Begin(spin.Process.Pid)
	if IsSaturated(spin.Process.Pid) || a.Excuses(spin.Process.Pid, time.Second) {
		t.Error("its CPU time excuses it")
	}
}
