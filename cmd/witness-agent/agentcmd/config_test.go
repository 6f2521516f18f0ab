package agentcmd

import (
	"bytes"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/config"
)

// commandOutput runs a command line and returns its output.
func commandOutput(t *testing.T, args ...string) string {
	t.Helper()
	var out bytes.Buffer
	cmd := Command()
	cmd.SetArgs(args)
	cmd.SetOut(&out)
	if err := cmd.ExecuteContext(t.Context()); err != nil {
		t.Fatalf("%s: %v", strings.Join(args, " "), err)
	}
	return out.String()
}

// TestFilesPrinted: an installation needs no checkout.
func TestFilesPrinted(t *testing.T) {
	for engine, want := range map[string]string{
		"postgres": config.EnginePostgres, "mariadb": config.EngineMariaDB, "sqlserver": config.EngineMirroring,
	} {
		c, err := config.Parse([]byte(commandOutput(t, "config", "example", "--engine", engine)))
		if err != nil || c.Instances[0].Engine != want {
			t.Errorf("%s: %v, %+v", engine, err, c.Instances)
		}
	}
	if text := commandOutput(t, "config", "unit"); !strings.Contains(text, "ExecStart=/usr/bin/witness-agent run") {
		t.Errorf("the unit is\n%s", text)
	}
}
