package cli

import (
	"context"
	"encoding/json"
	"io"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/cmd/witnessctl/install"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
)

func (r *runner) witnessCommand() *cobra.Command {
	return groupCommand("witness", "set up a new witness",
		"A witness is a Raft cluster of three or five nodes that decides which host of each pair is primary.",
		r.witnessInit(), r.witnessProvision())
}

const initHelp = `Generate the configuration and certificates of a new witness: one directory per node, to be copied to
/etc on that node. The output lists the commands to run. --copy runs them, with scp and ssh; without it nothing
is sent over the network. With --sudo they log in as you, or as the User in ~/.ssh/config, and call sudo, which
may ask for your password. Otherwise they log in as root.

NODE is the DNS name under which the other nodes, the database hosts and you reach the node, or NAME=ADDRESS.
List three or five nodes. Each node's certificate is valid for its name and its address.

A node may run on a database host (docs/guides/three-machines.md). If the agent was installed first, use
--copy, which leaves its files alone and puts the node's certificate in /etc/witnessd/node-tls.

With --join, list only new nodes for the running witness whose CA is in --dir. They wait for witnessctl node add.

The nodes also get the CA key, so that database hosts can enroll (witnessctl token create) and renew their
certificates automatically. Anyone with that key can impersonate any node, host or user. With --tokens=false
it stays here, and you issue and renew host certificates with witnessctl certs host.

You become the first admin: your certificate and the nodes' addresses are written to ~/.config, unless such
files already exist.

You can edit all generated files. Repeating the command adds missing files and keeps existing
configurations.

--copy first inspects all nodes. It writes nothing, here or there, if one cannot be inspected, or has another
CA, another identity or a newer certificate. So repeat the command only with the same --dir. Without --join,
it then waits up to 30 s for a leader, and warns if there is none.`

func (r *runner) witnessInit() *cobra.Command {
	var i install.Installer
	copies := false
	inspected := false
	cmd := &cobra.Command{
		Use: "init NODE NODE NODE", Short: "generate the configuration and certificates of a new witness",
		Long: initHelp,
		Example: `  witnessctl witness init db1 db2 witness1 --copy --sudo
  witnessctl witness init witness2 --join --copy --sudo
  witnessctl witness init n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3 --witness garden`,
		Args: cobra.ArbitraryArgs, ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.Flags().StringVar((*string)(&i.Dir), "dir", defaultCADir, "output `directory`")
	cmd.Flags().StringVar(&i.Witness, "witness", "", "`name` of the witness, included in every certificate (default "+
		"house)")
	cmd.Flags().StringVar(&i.Admin, "admin", "", "`name` of the first admin (default: your user name)")
	cmd.Flags().BoolVar(&i.Tokens, "tokens", true, "give the nodes the CA key, so that hosts can enroll")
	cmd.Flags().BoolVar(&i.Join, "join", false, "prepare new nodes for a running witness")
	cmd.Flags().BoolVar(&copies, "copy", false, "copy the files to the nodes and start witnessd, over ssh")
	cmd.Flags().BoolVar(&i.Sudo, "sudo", false, "log in to the nodes as yourself and use sudo, instead of as root")
	cmd.Flags().BoolVar(&inspected, "inspected", false, "for the Ansible role: check its reports about the machines, "+
		"read from standard input")
	cmd.MarkFlagsMutuallyExclusive("copy", "inspected")
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		if i.Admin == "" {
			i.Admin, _, _ = strings.Cut(r.globals.by, "@")
		}
		if err := protocol.CheckName("the name of a user", i.Admin); err != nil {
			return &cmdline.UsageError{Text: err.Error(), Remedy: "name the first admin with --admin"}
		}
		if err := i.ParseNodes(args); err != nil {
			return err
		}
		if dir := r.configDir(); dir != "" {
			i.UserConfig = filepath.Join(dir, configName)
			i.UserTLS = filepath.Join(dir, tlsName)
		}
		if err := r.checkTargets(ctx, &i, copies, inspected); err != nil {
			return err
		}
		if err := i.WriteFiles(); err != nil {
			return err
		}
		if copies {
			if err := i.CopyToNodes(ctx, r.err); err != nil {
				return err
			}
		}
		if copies && !i.Join {
			r.awaitQuorum(ctx, &i)
		}
		return r.printValue(i.Result(), func(view.View) string { return i.Summary(copies) })
	})
	return cmd
}

const (
	// quorumWaitTimeout covers the start of the last node and a few elections.
	quorumWaitTimeout   = 30 * time.Second
	quorumRetryInterval = 250 * time.Millisecond
)

// awaitQuorum waits until the installed nodes have a leader, so that the next command works. A failure is only a
// warning: the nodes are installed, and this machine may reach them only with ssh.
func (r *runner) awaitQuorum(ctx context.Context, i *install.Installer) {
	ctx, cancel := context.WithTimeout(ctx, quorumWaitTimeout)
	defer cancel()
	// The user's own settings may be those of another witness.
	s := Settings{Endpoints: i.Endpoints(), TLS: i.AdminTLS(), Timeout: r.settings.Timeout, Output: outputJSON}
	defer r.progress.Start(func() string { return "waiting for the nodes to elect a leader" })()
	var why string
	for {
		cmd, err := r.captureCommand(ctx, io.Discard, s, "status")
		if err == nil {
			return
		}
		if why == "" || ctx.Err() == nil { // An attempt that was cut short hides the cause.
			why = classifyError(cmd, err).Why
		}
		if cmdline.IsUsageError(err) || clock.Sleep(ctx, quorumRetryInterval) != nil {
			r.printStderr("warning: the witness is not known to be available: %s\n  do:  witnessctl status\n",
				table.Clean(why))
			return
		}
	}
}

// checkTargets fails unless the machines that are about to get the files may be written to.
func (r *runner) checkTargets(ctx context.Context, i *install.Installer, copies, inspected bool) error {
	if copies {
		return i.InspectNodes(ctx, r.err)
	}
	if !inspected {
		return nil
	}
	var reports map[string]string
	if err := json.NewDecoder(r.in).Decode(&reports); err != nil {
		return cmdline.UsageErrorf("--inspected needs a JSON object with a report for each machine: %v", err)
	}
	return i.CheckReports(reports)
}

func (r *runner) witnessProvision() *cobra.Command {
	var v install.Volumes
	cmd := &cobra.Command{
		Use: "provision DIR", Short: "fill the volumes of a witness and its hosts in containers",
		Long: `Write certificates, the nodes' configuration and a database password to the volumes of containers on one
machine. Each volume is mounted at DIR/NAME, where NAME is that of its node or host, and DIR/admin gets the files of
witnessctl. The Compose files run this command; see docs/guides/containers.md.

Repeat it at any time. It restores the files of an empty volume from the others, renews certificates after two thirds
of their lifetime, and keeps everything else. It never creates a second CA for hosts that have a certificate.`,
		Example: `  witnessctl witness provision /volumes --nodes w1,w2,w3 --hosts db1,db2`,
		Args:    exactArgs("DIR"), ValidArgsFunction: cobra.FixedCompletions(nil, cobra.ShellCompDirectiveFilterDirs),
	}
	cmd.Flags().StringSliceVar(&v.Nodes, "nodes", nil, "comma-separated `names` of three or five nodes")
	cmd.Flags().StringSliceVar(&v.Hosts, "hosts", nil, "comma-separated `names` of the database hosts")
	cmd.RunE = r.runE(func(_ context.Context, args []string) error {
		v.Dir = args[0]
		result, err := v.Provision(clock.Now())
		if err != nil {
			return err
		}
		return r.printValue(result, func(view.View) string { return install.DescribeFiles(result) })
	})
	return cmd
}
