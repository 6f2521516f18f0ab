//go:build !windows

package agentcmd

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/agent/engine"
)

// defaultConfig is where packages install the configuration.
const defaultConfig = "/etc/witnessd/witness-agent.yaml"

// serviceCommands returns nothing: services exist only on Windows.
func serviceCommands() []*cobra.Command { return nil }

// guardStarter returns nil: only Windows needs a watchdog process. Elsewhere the kernel or the supervisor fences.
func guardStarter(string) func() error { return nil }

// startAgent enables and starts the agent if systemd is running.
func startAgent(ctx context.Context, w io.Writer, _ string, start bool) error {
	const command = "systemctl enable --now witness-agent"
	if _, err := os.Stat("/run/systemd/system"); !start || err != nil {
		_, _ = fmt.Fprintf(w, "next: start the agent (%s)\n", command)
		return nil //nolint:nilerr // The administrator starts it.
	}
	// Debian generates its units from start.conf, which may have changed.
	for _, line := range []string{"systemctl daemon-reload", command} {
		words := strings.Fields(line)
		if out, err := exec.CommandContext(ctx, words[0], words[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("start the agent: %s: %w: %s", line, err, engine.OneLine(string(out)))
		}
	}
	_, _ = fmt.Fprintln(w, "started the agent and enabled it at boot")
	return nil
}
