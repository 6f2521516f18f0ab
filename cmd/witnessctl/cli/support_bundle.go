package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/cmd/witnessctl/bundle"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/view"
)

const (
	bundleTimeout = 45 * time.Second
	// bundleRequestTimeout leaves time to ask again with --stale.
	bundleRequestTimeout = bundleTimeout / 3
)

const bundleHelp = `Write one archive for a bug report. It has the witness's nodes, pairs, hosts and events, and this
machine's configurations, journals, doctor report and agent status. Run it as root on each machine concerned.

Without quorum it takes one node's last known state, and without a certificate only what this machine has.
It stops collecting after 45 s, and lists what is missing. The exit code is 0 if the archive was written.

The archive has only fields, configuration keys and log attributes that are known to be harmless, such as
names, addresses, paths, numbers and codes. Errors, reasons and the output of other programs are reduced to
known phrases, and the database's log stays out, unless you ask for them. CONTENTS.txt lists what was left
out. Nothing is sent anywhere. See docs/guides/troubleshooting.md.`

func (r *runner) supportBundleCommand() *cobra.Command {
	machine := bundle.Machine{Run: r.runProgram}
	cmd := &cobra.Command{
		Use: "support-bundle [FILE]", Short: "collect diagnostics into an archive without secrets", Long: bundleHelp,
		Example: `  sudo witnessctl support-bundle
  witnessctl support-bundle outage.tar.gz --since 72h`,
		Args: optionalArg, ValidArgsFunction: cobra.FixedCompletions(nil, cobra.ShellCompDirectiveDefault),
	}
	since := cmd.Flags().Duration("since", 24*time.Hour, "how far the journals go back")
	cmd.Flags().StringVar(&machine.AgentConfig, "agent-config", "", "the agent's configuration `file`, if not the default")
	cmd.Flags().StringVar(&machine.NodeConfig, "node-config", "", "the node's configuration `file`, if not the default")
	includeOutput := cmd.Flags().Bool("include-output", false,
		"keep errors, reasons and the output of other programs, which may hold secrets")
	cmd.Flags().BoolVar(&machine.IncludeDatabaseLog, "include-database-log", false,
		"add the end of the database's log, which may hold secrets and rows")
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		if *since <= 0 {
			return cmdline.UsageErrorf("--since %v must be positive", *since)
		}
		dir := "/etc/witnessd"
		if runtime.GOOS == "windows" {
			dir = `C:\ProgramData\witnessd`
		}
		machine.AgentConfig = cmp.Or(machine.AgentConfig, filepath.Join(dir, "witness-agent.yaml"))
		machine.NodeConfig = cmp.Or(machine.NodeConfig, filepath.Join(dir, "witnessd.yaml"))
		machine.Since, machine.Filter = clock.Now().Add(-*since), bundle.NewFilter(*includeOutput)
		r.filterResponse = machine.Filter.Message
		note := "It has only what is known to be harmless; CONTENTS.txt lists what was left out.\n" +
			"--include-output adds errors and the doctor's details, which are now REDACTED and may hold secrets."
		if *includeOutput || machine.IncludeDatabaseLog {
			note = "It has the output of other programs, which may hold secrets: read it before you share it."
		}
		return r.writeBundle(ctx, cmp.Or(args...), machine, note)
	})
	return cmd
}

// writeBundle writes to a new file. If file is empty, it is named after this machine and the time.
func (r *runner) writeBundle(ctx context.Context, file string, machine bundle.Machine, note string) error {
	if file == "-" {
		return &cmdline.UsageError{Text: "a bundle cannot be written to standard output", Remedy: "give a file name"}
	}
	host, _ := os.Hostname() // only a part of the name
	name := "witness-support-" + host + clock.Now().UTC().Format("-20060102T150405Z")
	file = cmp.Or(file, name+".tar.gz")
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return &cmdline.UsageError{Text: err.Error(), Remedy: "name a new file in a directory that you can write to"}
	}
	collecting, cancel := context.WithTimeout(ctx, bundleTimeout)
	defer cancel()
	stop := r.progress.Start(func() string { return "collecting, for at most " + bundleTimeout.String() })
	files := bundle.Collect(collecting, append(r.witnessSources(), machine.Sources()...))
	stop()
	err = bundle.WriteArchive(f, name, clock.Now(), files, machine.Filter.Describe())
	if err := errors.Join(ctx.Err(), err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(file))
	}
	return r.printValue(map[string]any{"file": file, "contents": files}, func(view.View) string {
		return bundle.Summarize(bundle.RevealProblems(files)) + "\nwrote " + file + "\n" + note + "\n"
	})
}

func (r *runner) witnessSources() []bundle.Source {
	return []bundle.Source{
		r.commandSource("version.txt", "version"),
		r.commandSource("witness/status.txt", "status"),
		r.commandSource("witness/status.json", "status"),
		r.commandSource("witness/pairs.txt", "pair list"),
		r.commandSource("witness/pairs.json", "pair list"),
		r.commandSource("witness/clusters.json", "cluster list"),
		r.commandSource("witness/hosts.json", "host list"),
		r.commandSource("witness/campaigns.json", "fleet list"),
		r.commandSource("witness/events.json", "events --limit 1000"),
		r.commandSource("witness/audit.json", "events --limit 1000 --lasting"),
	}
}

// commandSource collects the output of a witnessctl command. Without a leader it repeats the command with --stale.
func (r *runner) commandSource(name, line string) bundle.Source {
	settings := *r.settings
	settings.Output = outputTable
	settings.Timeout = min(settings.Timeout, bundleRequestTimeout)
	if filepath.Ext(name) == ".json" {
		settings.Output = outputJSON
	}
	if r.globals.insecure {
		line += " --insecure"
	}
	return bundle.Source{Name: name, Collect: func(ctx context.Context, w io.Writer) error {
		cmd, err := r.captureCommand(ctx, w, settings, line)
		if err == nil {
			return nil
		}
		e := classifyError(cmd, err)
		if down, ok := errors.AsType[*client.UnavailableError](err); !ok || !down.NoLeader {
			return errors.New(e.Why)
		}
		// status has already printed the view of one node.
		if cmd.Name() != "status" && cmd.Flag("stale") != nil {
			if _, err := r.captureCommand(ctx, w, settings, line+" --stale"); err != nil {
				return fmt.Errorf("the witness has no leader; %s", classifyError(cmd, err).Why)
			}
		}
		return errors.New("the witness has no leader, so only one node's last known state is available")
	}}
}

// captureCommand runs a command line in a runner of its own, with its output in w.
func (r *runner) captureCommand(ctx context.Context, w io.Writer, s Settings, line string) (*cobra.Command, error) {
	sub := &runner{environment: r.environment, settings: &s, filterResponse: r.filterResponse}
	sub.out = w
	sub.err = io.Discard
	sub.outTerminal = false
	sub.errTerminal = false
	sub.getenv = func(name string) string {
		if name == "COLUMNS" {
			return "0" // narrow tables would lose columns
		}
		return r.getenv(name)
	}
	return sub.runCommandLine(ctx, strings.Fields(line))
}
