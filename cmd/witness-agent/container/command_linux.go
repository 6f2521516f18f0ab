package container

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/cmdline"
)

const help = `Run a PostgreSQL or MariaDB host as a container's first process; see docs/guides/containers.md.

At the first start the host enrolls, unless its volume has a certificate. With --mirror it then waits for its clone.
Without, it initializes a database from the official image's variables and scripts, but only if the witness and the
partner confirm that the pair does not exist yet.

The agent is restarted if it exits or hangs, while the database keeps running. On SIGTERM or SIGINT a primary is
switched over, and the database is stopped, within 90 s.

The configuration is written at each start. If you mount your own, only --partner, --mirror and --token-file apply.`

// options are the command's flags.
type options struct {
	config, host, address, partner, tokenFile, fence string
	witness                                          []string
	mirror                                           bool
}

// prepareFlag makes the command the supervisor's child for the first start.
const prepareFlag = "prepare"

// Commands returns the container command. defaultConfig is the default of --config.
func Commands(defaultConfig string) []*cobra.Command {
	var o options
	var prepares bool
	cmd := &cobra.Command{
		Use: "container", Short: "run a database host as a container's first process", Long: help, Args: cobra.NoArgs,
		Example: "  witness-agent container --witness w1,w2,w3 --partner db1 --mirror --token-file /run/secrets/token",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if prepares {
				return prepareHost(cmd.Context(), o, cmd.ErrOrStderr())
			}
			return supervise(cmd.Context(), append(os.Args[1:], "--"+prepareFlag), o, cmd.ErrOrStderr())
		},
	}
	cmd.PersistentFlags().StringVar(&o.config, "config", defaultConfig, "configuration `file`")
	flags := cmd.Flags()
	flags.StringSliceVar(&o.witness, "witness", nil, "comma-separated witness `nodes` (default port 7401)")
	flags.StringVar(&o.partner, "partner", "", "the other host's `name` or address, as in its --address")
	flags.BoolVar(&o.mirror, "mirror", false, "begin as the mirror or a replica, and never initialize a database")
	flags.StringVar(&o.host, "host", "", "this host's `name` in pairs (default: its host name)")
	flags.StringVar(&o.address, "address", "", "`name` or address by which the partner reaches this host "+
		"(default: as --host)")
	flags.StringVar(&o.tokenFile, "token-file", "", "`file` with a token, read only while there is no certificate")
	flags.StringVar(&o.fence, "fence", config.FenceKernel, "fence `level`: kernel, or watchdog to run without "+
		"the capability NET_ADMIN and accept a weaker fence")
	flags.BoolVar(&prepares, prepareFlag, false, "")
	flags.Lookup(prepareFlag).Hidden = true
	cmd.AddCommand(&cobra.Command{
		Use: "health", Short: "exit with 0 if the database accepts writes or replicates", Args: cobra.NoArgs,
		Long: `Exit with 0 if the agent has just observed that the database accepts writes, or replicates as a standby. A
primary without its mirror is healthy here, and so is a database that accepts connections after its pair was
removed. "witness-agent status" reports more.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return checkHealth(cmd.Context(), o.config, cmd.OutOrStdout())
		},
	})
	return []*cobra.Command{cmd}
}

const healthTimeout = 3 * time.Second

func checkHealth(ctx context.Context, path string, out io.Writer) error {
	c, err := config.Load(path)
	if err != nil {
		return fmt.Errorf("the container has not started yet: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	report, err := agentfile.QueryStatus(ctx, c.RunDir)
	if err != nil {
		return fmt.Errorf("the agent does not respond; see the container's log: %w", err)
	}
	if len(report.Instances) == 0 {
		return cmdline.UsageErrorf("the agent manages no database")
	}
	if db, err := openDatabase(c); err == nil && db.isUnmanaged() {
		if err := db.ping(ctx); err != nil {
			return fmt.Errorf("the database is in no pair, and accepts no connection; see the container's log: %w", err)
		}
		_, err := fmt.Fprintln(out, "in no pair")
		return err
	}
	for _, s := range report.Instances {
		works := s.Writable || (s.Replicating && s.Role != agentfile.StatusPrimary)
		if !works || !s.Responsive {
			return errors.New("the database neither accepts writes nor replicates; run witness-agent status")
		}
		if _, err := fmt.Fprintf(out, "%s of %s\n", s.Role, s.Pair); err != nil {
			return err
		}
	}
	return nil
}
