package agentcmd

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/deploy"
)

// TestUsageExitCodes pins the released exit codes, which docs/operations.md lists.
func TestUsageExitCodes(t *testing.T) {
	for _, test := range []struct {
		args []string
		want int
	}{
		{[]string{"unknown"}, 1},
		{[]string{"run", "--unknown"}, 1},
		{[]string{"doctor", "--unknown"}, 1},
		{[]string{"conformance", "--unknown"}, 2},
		{[]string{"config", "check", "--config", filepath.Join(t.TempDir(), "missing.yaml")}, 2},
	} {
		if got := Run(t.Context(), test.args); got != test.want {
			t.Errorf("%v: exit code %d, want %d", test.args, got, test.want)
		}
	}
}

// TestConfigCheckStderr: the package's upgrade script shows only stderr, which must not announce what is on stdout.
func TestConfigCheckStderr(t *testing.T) {
	path := filepath.Join(t.TempDir(), "witness-agent.yaml")
	if err := os.WriteFile(path, []byte(deploy.AgentConfig), 0o600); err != nil {
		t.Fatal(err)
	}
	var stderr strings.Builder
	cmd := configCommand()
	cmd.SetArgs([]string{"check", "--config", path})
	cmd.SetOut(io.Discard)
	cmd.SetErr(&stderr)
	if err := cmd.ExecuteContext(t.Context()); err != nil || stderr.String() != path+" is valid\n" {
		t.Errorf("error %v, stderr %q", err, &stderr)
	}
}

func TestDoctorBesideAStoppedContainer(t *testing.T) {
	t.Setenv("WITNESS_CONTAINER", "1")
	cmd := Command()
	cmd.SetArgs([]string{"doctor", "--config", filepath.Join(t.TempDir(), "missing.yaml")})
	if err := cmd.ExecuteContext(t.Context()); err == nil || !strings.Contains(err.Error(), "docker compose logs") {
		t.Errorf("got %v", err)
	}
}
