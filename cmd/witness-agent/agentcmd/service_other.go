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

// startAgent enables and starts the agent if systemd is running.
func startAgent(ctx context.Context, w io.Writer, _ string, start bool) error {
	const command = "systemctl enable --now witness-agent"
	if _, err := os.Stat("/run/systemd/system"); !start || err != nil {
		_, _ = fmt.Fprintf(w, "next: start the agent (%s)\n", command)
		return nil //nolint:nilerr // The administrator starts it.
	}
	if err := enableAgent(ctx, runSystemctl); err != nil {
		return fmt.Errorf("start the agent: %w", err)
	}
	_, _ = fmt.Fprintln(w, "started the agent and enabled it at boot")
	return nil
}

// enableAgent enables and starts the unit, and records how to revert that. After a failed start, systemd would
// otherwise keep starting the agent on a host whose database is no longer prepared.
func enableAgent(ctx context.Context, systemctl func(context.Context, string) (string, error)) error {
	step := func(args string) func(context.Context) error {
		return func(ctx context.Context) error {
			_, err := systemctl(ctx, args)
			return err
		}
	}
	// Debian generates its units from start.conf, which setup may have changed, and may change back.
	reload := step("daemon-reload")
	engine.RecordFinalStep(ctx, reload)
	if err := reload(ctx); err != nil {
		return err
	}
	// The queries also fail for a negative answer. Without an answer, an agent that may have been running is left alone.
	if state, _ := systemctl(ctx, "is-enabled witness-agent"); state == "disabled" {
		engine.RecordUndo(ctx, step("disable witness-agent"))
	}
	if state, _ := systemctl(ctx, "is-active witness-agent"); state == "inactive" || state == "failed" {
		engine.RecordUndo(ctx, step("stop witness-agent"))
	}
	return step("enable --now witness-agent")(ctx)
}

// runSystemctl returns systemctl's output, also if it fails.
func runSystemctl(ctx context.Context, args string) (string, error) {
	out, err := exec.CommandContext(ctx, "systemctl", strings.Fields(args)...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("systemctl %s: %w: %s", args, err, engine.OneLine(string(out)))
	}
	return strings.TrimSpace(string(out)), err
}
