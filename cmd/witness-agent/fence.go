package main

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/deadman"
	"github.com/witnessd/witnessd/agent/fence"
	"github.com/witnessd/witnessd/agent/memory"
	"github.com/witnessd/witnessd/internal/hangup"
)

func fenceCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "fence", Short: "Show or remove this host's fence"}
	cmd.AddCommand(fenceShowCommand(), fenceRemoveCommand(), fenceAtEndCommand(), fenceGuardCommand())
	return cmd
}

func fenceShowCommand() *cobra.Command {
	return configured(&cobra.Command{
		Use:   "show",
		Short: "Print what the kernel lets through now",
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
			clients, left := "none", "-"
			switch {
			case s.Open && s.Readers:
				clients = "readers of a mirror"
			case s.Open:
				clients = "all"
			}
			switch {
			case s.Open && s.Endless:
				left = "no end (sole)"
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
	cmd := configured(&cobra.Command{
		Use:   "remove",
		Short: "Remove the kernel's fence (uninstall)",
		Long: `Remove the nftables table of this host's agent, so that its databases' ports are open to everybody again. First
remove the host's pairs (witnessctl pair remove) and stop the agent, which would restore the fence. A database that is
still in a pair without a right to serve would be opened: this is refused unless you say --yes.`,
	}, func(cmd *cobra.Command, c config.Config) error {
		if err := removeFence(c, yes); err != nil {
			return err
		}
		_, err := fmt.Fprintf(cmd.OutOrStdout(), "table %s is gone\n", c.Fence.Table)
		return err
	})
	cmd.Flags().BoolVar(&yes, "yes", false, "even if a pair's database is opened without a right to serve")
	return cmd
}

// removeFence refuses while an agent runs, which would put its fence back, and while an instance is in a pair, whose
// database would be opened without a right; opened says that this is meant.
func removeFence(c config.Config, opened bool) error {
	remembered := memory.In(c.StateDir, c.RunDir)
	lock, err := remembered.Lock()
	if err != nil {
		return fmt.Errorf("stop the agent first; it would put its fence back: %w", err)
	}
	defer lock.Close()
	for _, i := range c.Instances {
		file, known, err := remembered.Epoch(i.Name).Load()
		if err == nil && !known {
			continue
		}
		if err == nil {
			err = fmt.Errorf("instance %s is in pair %s", i.Name, file.Name)
		}
		if !opened {
			return errors.Join(err, errors.New("without its fence a database that has no right to serve may be opened: "+
				"remove the pair first (witnessctl pair remove), or say --yes"))
		}
	}
	return fence.RemoveTable(c.Fence.Table)
}

func fenceAtEndCommand() *cobra.Command {
	var wait bool
	cmd := configured(&cobra.Command{
		Use:   "at-end",
		Short: "End service when the right of a dead agent runs out (run by systemd)",
		Long: `End the service of this host's databases when the right that an agent has left behind runs out, unless an agent
runs again by then. The unit runs this after each end of the agent (ExecStopPost). It leaves a process behind that
waits, and returns at once; with --wait it waits itself.`,
	}, func(cmd *cobra.Command, c config.Config) error {
		if !wait {
			return leaveBehind(c.File, "fence", "at-end", "--wait") // which has no other directory than the root
		}
		log := newLogger(cmd.ErrOrStderr(), c.Log)
		hangup.Outlive()
		return deadman.AtEnd(cmd.Context(), c, deadman.Options{Logger: log.With(slog.String("command", "fence at-end"))})
	})
	cmd.Flags().BoolVar(&wait, "wait", false, "wait here")
	return cmd
}

func fenceGuardCommand() *cobra.Command {
	return configured(&cobra.Command{
		Use:   "guard",
		Short: "End service whenever a right runs out without being renewed (run by the agent on Windows)",
		Long: `End the service of this host's databases whenever their right has run out and the agent has not ended it
itself: because it was killed, or is frozen. On Windows the agent starts this by itself, beside it; elsewhere the
kernel's fence, or systemd with fence at-end, does better. It ends when for a minute no agent was there.`,
	}, func(cmd *cobra.Command, c config.Config) error {
		log := newLogger(cmd.ErrOrStderr(), c.Log)
		hangup.Outlive()
		return deadman.Guard(cmd.Context(), c, deadman.Options{Logger: log.With(slog.String("command", "fence guard"))})
	})
}

// leaveBehind starts this program with other words, in a group of its own, so that what ends the unit's main process
// and what is sent to a terminal's group does not end it too.
func leaveBehind(config string, words ...string) error {
	config, err := filepath.Abs(config)
	if err != nil {
		return fmt.Errorf("find the configuration: %w", err)
	}
	self, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find this program: %w", err)
	}
	//nolint:noctx // It outlives this process.
	cmd := exec.Command(self, append(words, "--config", config)...)
	cmd.Dir, cmd.Stderr = filepath.VolumeName(self)+string(filepath.Separator), os.Stderr
	cmd.SysProcAttr = apart()
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start a process that ends service when this one cannot: %w", err)
	}
	return cmd.Process.Release()
}
