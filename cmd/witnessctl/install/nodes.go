package install

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/cmd/witnessctl/certs"
	"github.com/witnessd/witnessd/cmd/witnessctl/output"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/identity/authority"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

// The ports of the example configuration.
const (
	portRaft = "7400"
	portAPI  = "7401"
)

// startCommand returns the shell command that starts a node whose files are in place. It needs root. The node's user
// gets only the node's files: with the directory, it could replace the configuration of an agent, which runs as root.
func (i *Installer) startCommand(n node) string {
	return fmt.Sprintf("cd %s && chown root:witnessd . && chown -R witnessd: %s %s && sync -f . && "+
		"systemctl enable --now witnessd", nodeConfigDir, nodeConfig, strings.Join(i.certSubdirs(n), " "))
}

// CopyToNodes installs and starts one node after the other. Call InspectNodes first. An existing configuration is kept.
func (i *Installer) CopyToNodes(ctx context.Context, stderr io.Writer) error {
	for _, n := range i.nodes {
		command := i.installCommand(n, i.installed[n.name].has(nodeConfig))
		if err := runShell(ctx, command, stderr, stderr); err != nil {
			return fmt.Errorf("%w from this command; %s:\n%s", err, i.loginRemedy(), command)
		}
	}
	return nil
}

// runShell runs a command with the terminal as its input, because ssh and sudo may prompt for passwords.
func runShell(ctx context.Context, command string, stdout, stderr io.Writer) error {
	cmd := exec.CommandContext(ctx, "sh", "-c", command)
	cmd.Stdin = os.Stdin
	cmd.Stdout = stdout
	cmd.Stderr = stderr
	return cmd.Run()
}

func (i *Installer) loginRemedy() string {
	if i.Sudo {
		return "fix the error and repeat witness init"
	}
	return "fix the error and repeat witness init, with --sudo if root cannot log in"
}

// node is an initial member of the witness.
type node struct{ name, address string }

func (n node) hostPort(port string) string { return net.JoinHostPort(n.address, port) }

// ParseNodes sets the nodes from command-line arguments.
func (i *Installer) ParseNodes(args []string) error {
	for _, arg := range args {
		n, err := parseNode(arg)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(i.nodes, func(o node) bool { return o.name == n.name || o.address == n.address }) {
			return cmdline.UsageErrorf("%q: this name or address is given twice", arg)
		}
		i.nodes = append(i.nodes, n)
	}
	if i.Join && len(i.nodes) == 0 {
		return cmdline.UsageErrorf("--join needs at least one NODE")
	}
	if !i.Join && len(i.nodes) != 3 && len(i.nodes) != 5 {
		return &cmdline.UsageError{Text: fmt.Sprintf("a witness needs three or five nodes, not %d", len(i.nodes)),
			Remedy: "for example: witnessctl witness init witness1 witness2 witness3; " +
				"for a single node, see witnessd found --help"}
	}
	return nil
}

// parseNode parses NAME=ADDRESS, or a DNS name whose first label becomes the name.
func parseNode(arg string) (node, error) {
	name, address, both := strings.Cut(arg, "=")
	if !both {
		address = name
		name, _, _ = strings.Cut(address, ".")
	}
	ip := net.ParseIP(strings.Trim(address, "[]"))
	switch {
	case ip != nil && !both:
		return node{}, &cmdline.UsageError{Text: fmt.Sprintf("the node at %s needs a name", address),
			Remedy: "give it one: n1=" + address}
	case ip != nil:
		address = ip.String()
	default:
		if err := protocol.CheckName("the address of a node", address); err != nil {
			return node{}, cmdline.UsageErrorf("%v; to change ports, edit the generated files", err)
		}
	}
	if _, err := authority.ParseAddress(address); err != nil {
		return node{}, cmdline.UsageErrorf("%v", err)
	}
	if err := protocol.CheckName("the name of a node", name); err != nil {
		return node{}, cmdline.UsageErrorf("%v", err)
	}
	return node{name, address}, nil
}

// Result returns the generated files and the commands that install them.
func (i *Installer) Result() output.InitResult {
	p := output.InitResult{Witness: i.Witness, Files: i.files}
	for _, n := range i.nodes {
		p.Next = append(p.Next, i.installCommand(n, false))
	}
	return p
}

// installCommand returns the shell command that copies a node's files and starts it. If known is set, the node may
// have an edited configuration, which the command keeps.
func (i *Installer) installCommand(n node, known bool) string {
	if i.Sudo {
		return i.sudoCommand(n, known)
	}
	folder := i.stagingDir(n)
	to := "root@" + bracketIPv6(n.address) + ":"
	give := "scp -rp " + proc.ShellQuote(folder) + " " + to + "/etc/"
	if known {
		var parts []string
		for _, part := range i.certSubdirs(n) {
			parts = append(parts, proc.ShellQuote(filepath.Join(folder, part)))
		}
		give = fmt.Sprintf("if ssh root@%s test -e %s/%s; then scp -rp %s %s%s/; else %s; fi", n.address, nodeConfigDir,
			nodeConfig, strings.Join(parts, " "), to, nodeConfigDir, give)
	}
	return fmt.Sprintf("%s &&\n  ssh root@%s '%s'", give, n.address, i.startCommand(n))
}

// sudoCommand is installCommand for an ordinary user. The files pass through a private directory on the node, because
// a pipe would leave sudo no terminal to ask for a password. They include keys, so they are removed even if sudo fails.
func (i *Installer) sudoCommand(n node, known bool) string {
	install := "cp -r --preserve=mode $tmp/witnessd /etc/ && " + i.startCommand(n)
	if known {
		install = fmt.Sprintf("{ test ! -e %s/%s || rm $tmp/witnessd/%[2]s; } && %s", nodeConfigDir, nodeConfig, install)
	}
	return fmt.Sprintf(`tmp=$(ssh -n %[1]s mktemp -d) && scp -rp %[2]s "%[3]s:$tmp/" &&
  ssh -t %[1]s "trap 'rm -r $tmp' EXIT; sudo sh -c '%[4]s'"`,
		n.address, proc.ShellQuote(i.stagingDir(n)), bracketIPv6(n.address), install)
}

// bracketIPv6 formats an address for scp.
func bracketIPv6(address string) string {
	if strings.Contains(address, ":") {
		return "[" + address + "]"
	}
	return address
}

// Summary describes the generated files and the remaining steps.
func (i *Installer) Summary(copied bool) string {
	var b strings.Builder
	count := map[string]int{}
	for _, f := range i.files {
		count[f.Result]++
	}
	fmt.Fprintf(&b, "witness %s is in %s: %d files are new, %d unchanged\n", i.Witness, i.Dir, count[resultNew],
		count[resultUnchanged])
	for _, f := range i.files {
		if f.Result == resultKept {
			fmt.Fprintf(&b, "%s differs from what would be generated now, and was KEPT\n", f.Path)
		}
	}
	fmt.Fprintf(&b, "Keep %s private: anyone with its %s can impersonate any node, host or user.\n\n",
		i.Dir, certs.CAKeyFile)
	if copied {
		b.WriteString("The nodes are installed and started: see witnessctl status\n")
	} else {
		b.WriteString("Next, with the witnessd package installed on the nodes, run these commands (or use --copy):\n\n" +
			strings.Join(i.Result().Next, "\n") + "\nwitnessctl status\n\nUnlike --copy, these commands overwrite " +
			"certificates unchecked: use them only on machines that have\nneither a node nor an agent yet.\n")
	}
	if !copied && !i.Sudo {
		b.WriteString("If root cannot log in with ssh, repeat witness init with --sudo.\n")
	}
	if i.Join {
		b.WriteString("Then add each node to the witness (docs/guides/nodes.md):\n")
		for _, n := range i.nodes {
			fmt.Fprintf(&b, "witnessctl node add %s --raft %s --api %s\n", n.name, proc.ShellQuote(n.hostPort(portRaft)),
				proc.ShellQuote(n.hostPort(portAPI)))
		}
		return b.String()
	}
	if !copied {
		b.WriteString("The witness is available once all its nodes have started.\n")
	}
	b.WriteString("Then set up the database hosts: see ")
	if i.Tokens {
		b.WriteString("witnessctl token create --help\n")
	} else {
		b.WriteString("witnessctl certs host --help\n")
	}
	return b.String()
}
