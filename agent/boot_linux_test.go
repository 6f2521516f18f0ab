package agent

import (
	"log/slog"
	"os"
	"os/exec"
	"regexp"
	"testing"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/test/need"
)

// TestUnknownBootIsLogged starts an agent in a PID namespace that has no /proc of its own.
func TestUnknownBootIsLogged(t *testing.T) {
	need.Root(t, "namespaces")
	if dir := os.Getenv("AGENT_TEST_DIR"); dir != "" {
		c := config.Config{StateDir: dir, RunDir: dir, Insecure: true}
		if _, err := New(c, Options{Logger: slog.New(slog.NewTextHandler(os.Stdout, nil))}); err != nil {
			t.Fatal(err)
		}
		return
	}
	need.Program(t, "unshare")
	cmd := exec.CommandContext(t.Context(), "unshare", "-pf", os.Args[0], "-test.run=^TestUnknownBootIsLogged$")
	cmd.Env = append(os.Environ(), "AGENT_TEST_DIR="+t.TempDir())
	want := regexp.MustCompile(`WARN.*cannot identify this boot.*mount the container's own`)
	if out, err := cmd.CombinedOutput(); err != nil || !want.Match(out) {
		t.Errorf("logged %s (%v), want %s", out, err, want)
	}
}
