package agentcmd

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/deploy"
)

// TestFreeAfterUpgrade: the agent manages the new directory, and a backup restored to the old one is only a copy.
func TestFreeAfterUpgrade(t *testing.T) {
	root := t.TempDir()
	old, moved := root+"/postgresql/15/main", root+"/postgresql/17/main"
	record := fmt.Appendf(nil, `{"phase": "finished", "from": 15, "to": 17, "configured": %q}`, old)
	text, err := deploy.Fill(deploy.AgentConfig, map[string]string{
		"instances.postgres.data_dir": old, "state_dir": root + "/state",
	})
	path := root + "/agent.yaml"
	if err := errors.Join(err, os.WriteFile(path, []byte(text), 0o600), os.MkdirAll(old, 0o700), os.MkdirAll(moved, 0o700),
		os.WriteFile(moved+".upgrade-to-17.json", record, 0o600)); err != nil {
		t.Fatal(err)
	}
	for dir, want := range map[string]string{old: "is not a PostgreSQL data directory", moved: "belongs to instance"} {
		if err := freeCopy(t.Context(), path, dir, "", func(string) {}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", dir, err, want)
		}
	}
}
