package agentcmd

import (
	"path/filepath"
	"testing"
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
