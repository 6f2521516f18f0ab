package agentcmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/doctor"
	"github.com/witnessd/witnessd/cmd/witness-agent/cluster"
	"github.com/witnessd/witnessd/cmd/witness-agent/setup"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

type doctorFlags struct {
	output      string
	json        bool
	partners    []string
	fix, dryRun bool
}

func doctorCommand() *cobra.Command {
	var flags doctorFlags
	cmd := withConfig(&cobra.Command{
		Use:   "doctor",
		Short: "check the agent, its databases and the fence on this host",
		Long: `Check whether the agent can work on this host: its directories, certificate and files, the kernel fence
(tested for a second on a spare port), gates, the watchdog, and its connections to the witness nodes and
partners. Also check that each PostgreSQL, MariaDB and SQL Server instance meets a pair's requirements, here
and on the partner (from --partner or the epoch file). The checks change nothing that an agent or a database
uses. You can run them beside a running agent, as the same user. On a cluster node, doctor also checks
corosync, SBD and the vote.

With --fix, doctor first applies safe fixes and prints each change:
  - PostgreSQL: the replication role, its privileges and password file, rules at the end of pg_hba.conf,
    settings in an included file, Debian's start.conf, missing directories
  - MariaDB: a condition that keeps the packaged systemd unit from starting a paired server
  - SQL Server: the password file's mode and, if the agent's login is sysadmin, PARTNER TIMEOUT and the
    probe table

It may reload a server but never restarts one. --fix --dry-run only prints the changes.

Exit codes: 0 no errors (warnings are allowed), 1 a check found an error or a flag is unknown,
2 wrong configuration or other wrong usage.`,
	}, func(cmd *cobra.Command, c config.Config) error {
		return flags.runChecks(proc.CancelOnHangup(cmd.Context()), cmd.OutOrStdout(), c)
	})
	cmd.Flags().StringVarP(&flags.output, "output", "o", "table", "output `format`: table or json")
	cmd.Flags().BoolVar(&flags.json, "json", false, "same as --output json")
	cmd.Flags().StringArrayVar(&flags.partners, "partner", nil,
		"`host:port` of the partner's database; INSTANCE=host:port if there are several instances")
	cmd.Flags().BoolVar(&flags.fix, "fix", false, "apply safe fixes and print each change")
	cmd.Flags().BoolVar(&flags.dryRun, "dry-run", false, "with --fix: only print what it would do")
	return cmd
}

// toOptions validates the flags and converts them to options.
func (f doctorFlags) toOptions(c config.Config) (doctor.Options, error) {
	options := doctor.Options{Partners: map[string]string{}, Fix: f.fix, DryRun: f.dryRun}
	if f.dryRun && !f.fix {
		return options, errors.New("--dry-run requires --fix")
	}
	known := map[string]bool{"": true}
	for _, i := range c.Instances {
		known[i.Name] = true
	}
	for _, p := range f.partners {
		instance, address, named := strings.Cut(p, "=")
		if !named {
			instance = ""
			address = p
		}
		if !known[instance] {
			return options, fmt.Errorf("--partner %s: there is no instance %q", p, instance)
		}
		if !named && len(c.Instances) > 1 {
			return options, fmt.Errorf("--partner %s: there are several instances; use INSTANCE=host:port", p)
		}
		if host, port, err := net.SplitHostPort(address); err != nil || host == "" || port == "" {
			return options, fmt.Errorf("--partner %s: %q must be host:port", p, address)
		}
		options.Partners[instance] = address
	}
	return options, nil
}

func (f doctorFlags) runChecks(ctx context.Context, w io.Writer, c config.Config) error {
	if f.json {
		f.output = "json"
	}
	if f.output != "table" && f.output != "json" {
		return cmdline.UsageErrorf("--output (%q) must be table or json", f.output)
	}
	options, err := f.toOptions(c)
	if err != nil {
		return cmdline.WrapUsage(err)
	}
	found := append(doctor.Examine(ctx, c, options), cluster.Examine(ctx, c)...)
	show := setup.PrintFindings
	if f.output == "json" {
		show = printJSON
	}
	if err := show(w, found); err != nil {
		return err
	}
	for _, f := range found {
		if f.Result == doctor.Bad {
			return errors.New("this host is not ready; fix the checks marked \"error\"")
		}
	}
	return nil
}

func printJSON(w io.Writer, found []doctor.Finding) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(found)
}
