package agentcmd

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/fence"
	"github.com/witnessd/witnessd/agent/state"
	"github.com/witnessd/witnessd/agent/watchdog"
)

func fenceCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "fence", Short: "show or remove this host's fence"}
	cmd.AddCommand(fenceShowCommand(), fenceRemoveCommand(), fenceAtEndCommand(), fenceGuardCommand())
	return cmd
}

func fenceShowCommand() *cobra.Command {
	return withConfig(&cobra.Command{
		Use:   "show",
		Short: "show which clients the kernel fence admits",
	}, func(cmd *cobra.Command, c config.Config) error {
		services, err := fence.ShowTable(c.Fence.Table)
		if err != nil {
			return err
		}
		if len(services) == 0 {
			_, err := fmt.Fprintln(cmd.OutOrStdout(), "no instance is in a pair: nothing is fenced")
			return err
		}
		t := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
		_, _ = fmt.Fprintln(t, "INSTANCE\tPORT\tCLIENTS\tFOR")
		for _, s := range services {
			clients := "none"
			left := "-"
			switch {
			case s.Open && s.Readers:
				clients = "readers of a mirror"
			case s.Open:
				clients = "all"
			}
			switch {
			case s.Open && s.Endless:
				left = "unlimited (standalone)"
			case s.Open:
				left = s.Left.Round(10 * time.Millisecond).String()
			}
			_, _ = fmt.Fprintf(t, "%s\t%d\t%s\t%s\n", s.Instance, s.Port, clients, left)
		}
		return t.Flush()
	})
}

func fenceRemoveCommand() *cobra.Command {
	var yes bool
	cmd := withConfig(&cobra.Command{
		Use:   "remove",
		Short: "remove the kernel fence before uninstalling",
		Long: `Remove the agent's nftables table, which opens the database ports to all clients. First remove the host's
pairs (witnessctl pair remove) and stop the agent, which would restore the fence. If an instance is still in
a pair, clients could reach it without a write lease, so the command refuses unless you pass --yes.`,
	}, func(cmd *cobra.Command, c config.Config) error {
		if err := removeFence(c, yes); err != nil {
			return err
		}
		_, err := fmt.Fprintf(cmd.OutOrStdout(), "removed table %s\n", c.Fence.Table)
		return err
	})
	cmd.Flags().BoolVar(&yes, "yes", false, "remove it even if an instance is still in a pair")
	return cmd
}

// removeFence refuses while an agent is running, because it would restore the fence. Without force, it also refuses
// while an instance is in a pair, because clients could then reach it without a write lease.
func removeFence(c config.Config, force bool) error {
	store := state.In(c.StateDir, c.RunDir)
	lock, err := store.Lock()
	if err != nil {
		return fmt.Errorf("stop the agent first, or it would restore the fence: %w", err)
	}
	defer lock.Close()
	for _, i := range c.Instances {
		file, known, err := store.Epoch(i.Name).Load()
		if err == nil && !known {
			continue
		}
		if err == nil {
			err = fmt.Errorf("instance %s is in pair %s", i.Name, file.Name)
		}
		if !force {
			return errors.Join(err, errors.New("without the fence, clients could reach a database that has no write lease: "+
				"remove the pair first (witnessctl pair remove), or pass --yes"))
		}
	}
	return fence.RemoveTable(c.Fence.Table)
}

func fenceAtEndCommand() *cobra.Command {
	var wait bool
	cmd := withConfig(&cobra.Command{
		Use:   "at-end",
		Short: "fence the databases when a dead agent's lease expires (run by systemd)",
		Long: `Fence this host's databases when the write lease of an exited agent expires, unless an agent is running
again by then. The systemd unit runs this after every exit of the agent (ExecStopPost). It starts a
background process and returns immediately; with --wait it stays in the foreground.`,
	}, func(cmd *cobra.Command, c config.Config) error {
		if !wait {
			return startAtEnd(c.File)
		}
		logs := openDaemonLog(cmd)
		defer logs.Flush(flushTimeout)
		log := logs.Logger(c.Log.Level, c.Log.Format).With("command", "fence at-end")
		return watchdog.AtEnd(cmd.Context(), c, watchdog.KeeperOptions{Logger: log})
	})
	cmd.Flags().BoolVar(&wait, "wait", false, "wait in the foreground")
	return cmd
}

func startAtEnd(config string) error {
	cmd, err := newDetachedCommand(config, "fence", "at-end", "--wait")
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start the background process: %w", err)
	}
	return cmd.Process.Release()
}

// newDetachedCommand returns a command of this program that runs in the root directory and in its own process group, so
// that it survives the unit's main process and signals to the terminal's group.
func newDetachedCommand(config string, words ...string) (*exec.Cmd, error) {
	config, err := filepath.Abs(config)
	if err != nil {
		return nil, fmt.Errorf("find the configuration: %w", err)
	}
	self, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("find this program: %w", err)
	}
	//nolint:noctx // It outlives this process.
	cmd := exec.Command(self, append(words, "--config", config)...)
	cmd.Args[0] = os.Args[0] // In the playground, this name makes witnessctl an agent.
	cmd.Dir = filepath.VolumeName(self) + string(filepath.Separator)
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = detachedProcess()
	return cmd, nil
}
