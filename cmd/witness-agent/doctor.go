package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/doctor"
	"github.com/witnessd/witnessd/internal/hangup"
)

type doctorFlags struct {
	output      string
	json        bool
	partners    []string
	fix, dryRun bool
}

func doctorCommand() *cobra.Command {
	var flags doctorFlags
	cmd := configured(&cobra.Command{
		Use:   "doctor",
		Short: "Check the agent, its databases and the fence on this host",
		Long: `Check whether the agent works on this host with this configuration: its directories, certificate and files, the
kernel's fence (tried for a second on a spare port), gates, the watchdog, and whether the witness's nodes and the
partners answer and accept this host's certificate. Also check whether each instance of PostgreSQL, MariaDB and SQL
Server has what a pair needs, on this host and on its partner (--partner, or the one in the epoch file). Nothing that an
agent or a database uses is changed. You may run it beside a running agent, as the same user.

With --fix it first repairs what it safely can, and prints each change: the replication role, its rights and its
password file, lines at the end of pg_hba.conf, settings in a file of its own that the configuration includes, Debian's
start.conf, missing directories; for MariaDB a condition that keeps its package's unit from starting it beside the
agent; for SQL Server the password file's mode and, if the agent's login is sysadmin, PARTNER TIMEOUT and the probe
table. It may reload a server but never restarts one. --fix --dry-run prints what it would do.

Exit codes: 0 all good or weak, 1 something is bad, 2 wrong usage or configuration.`,
	}, func(cmd *cobra.Command, c config.Config) error {
		return flags.report(hangup.Within(cmd.Context()), cmd.OutOrStdout(), c)
	})
	cmd.Flags().StringVarP(&flags.output, "output", "o", "table", "table or json")
	cmd.Flags().BoolVar(&flags.json, "json", false, "the same as --output json")
	cmd.Flags().StringArrayVar(&flags.partners, "partner", nil,
		"address of the partner's database, host:port; INSTANCE=host:port where there are several instances")
	cmd.Flags().BoolVar(&flags.fix, "fix", false, "repair what can be repaired safely, and print each change")
	cmd.Flags().BoolVar(&flags.dryRun, "dry-run", false, "with --fix: only print what it would do")
	return cmd
}

// options checks what was given on the command line.
func (f doctorFlags) options(c config.Config) (doctor.Options, error) {
	options := doctor.Options{Partners: map[string]string{}, Fix: f.fix, DryRun: f.dryRun}
	if f.dryRun && !f.fix {
		return options, errors.New("--dry-run goes with --fix")
	}
	known := map[string]bool{"": true}
	for _, i := range c.Instances {
		known[i.Name] = true
	}
	for _, p := range f.partners {
		instance, address, named := strings.Cut(p, "=")
		if !named {
			instance, address = "", p
		}
		if !known[instance] {
			return options, fmt.Errorf("--partner %s: there is no instance %q", p, instance)
		}
		if !named && len(c.Instances) > 1 {
			return options, fmt.Errorf("--partner %s: there are several instances; say INSTANCE=host:port", p)
		}
		if host, port, err := net.SplitHostPort(address); err != nil || host == "" || port == "" {
			return options, fmt.Errorf("--partner %s: %q must be host:port", p, address)
		}
		options.Partners[instance] = address
	}
	return options, nil
}

func (f doctorFlags) report(ctx context.Context, w io.Writer, c config.Config) error {
	if f.json {
		f.output = "json"
	}
	if f.output != "table" && f.output != "json" {
		return &configError{fmt.Errorf("--output (%q) must be table or json", f.output)}
	}
	options, err := f.options(c)
	if err != nil {
		return &configError{err}
	}
	found := doctor.Examine(ctx, c, options)
	show := printTable
	if f.output == "json" {
		show = printJSON
	}
	if err := show(w, found); err != nil {
		return err
	}
	for _, f := range found {
		if f.Result == doctor.Bad {
			return errors.New("the agent cannot work like this; see what is marked BAD")
		}
	}
	return nil
}

func printTable(w io.Writer, found []doctor.Finding) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, f := range found {
		_, _ = fmt.Fprintf(t, "%s\t%s\t%s\n", f.Check, strings.ToUpper(string(f.Result)), f.Detail)
		for line := range strings.Lines(f.Do) {
			_, _ = fmt.Fprintf(t, "\t\t-> %s\n", strings.TrimSuffix(line, "\n"))
		}
	}
	return t.Flush()
}

func printJSON(w io.Writer, found []doctor.Finding) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(found)
}
