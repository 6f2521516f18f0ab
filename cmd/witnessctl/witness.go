package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/proto/identity"
	"github.com/witnessd/witnessd/proto/identity/authority"
)

// The ports that an annotated configuration has.
const (
	portRaft = "7400"
	portAPI  = "7401"
)

func (r *run) witnesses() *cobra.Command {
	return group("witness", "prepare the nodes of a new witness",
		"A witness is three nodes, or five, that decide together which host of a pair may serve.", r.witnessInit())
}

func (r *run) witnessInit() *cobra.Command {
	i := installation{certs: &certs{run: r}}
	copies := false
	cmd := &cobra.Command{
		Use: "init NODE NODE NODE", Short: "write all that the nodes of a new witness need",
		Long: `Write the configuration and the certificates of a new witness: for each node one folder, which you copy to /etc
on that node as it is. The answer says what to copy and what to run. With --copy that is done too, by scp and ssh as
root; without it nothing is sent over the network.

NODE is the name by which the other nodes, the database hosts and you reach it, or NAME=ADDRESS. Name three
nodes, or five. Each node's certificate is valid for its name and its address.

The nodes get the authority's key too, so that database hosts fetch and renew their certificates by themselves
(witnessctl token create). Whoever reads that key can be anybody. With --tokens=false it stays here, and you make
and renew the hosts' certificates with witnessctl certs host.

You become the first admin: your certificate and the nodes' addresses are written to ~/.config, unless something
is there already.

All files are ordinary ones that you may edit. Repeat the command as often as you like: it adds what is missing and
leaves configurations as they are.`,
		Example: `  witnessctl witness init witness1 witness2 witness3 --copy
  witnessctl witness init n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3 --witness garden`,
		Args: cobra.ArbitraryArgs, ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.Flags().StringVar(&i.dir, "dir", defaultAuthority, "`directory` for all that is written")
	cmd.Flags().StringVar(&i.witness, "witness", "", "`name` of the witness, in all certificates (default house)")
	cmd.Flags().StringVar(&i.admin, "admin", "", "`name` of the first admin (default: yours on this machine)")
	cmd.Flags().BoolVar(&i.tokens, "tokens", true, "give the nodes the authority's key, so that hosts can enroll")
	cmd.Flags().BoolVar(&copies, "copy", false, "copy the folders to the nodes and start these, by ssh as root")
	cmd.RunE = r.does(func(ctx context.Context, args []string) error {
		if i.admin == "" {
			i.admin, _, _ = strings.Cut(r.globals.by, "@")
		}
		if err := identity.CheckName("the name of a user", i.admin); err != nil {
			return &usageError{text: err.Error(), do: "name the first admin with --admin"}
		}
		if err := i.named(args); err != nil {
			return err
		}
		if err := i.write(); err != nil {
			return err
		}
		if copies {
			if err := i.copy(ctx); err != nil {
				return err
			}
		}
		return r.showValue(i.wrote(), func(view.View) string { return i.text(copies) })
	})
	return cmd
}

// copy does what would be next, node by node. A node that has a configuration keeps it. The commands may ask for
// passwords.
func (i *installation) copy(ctx context.Context) error {
	for _, n := range i.nodes {
		command := i.next(n, i.known(n))
		cmd := exec.CommandContext(ctx, "sh", "-c", command)
		cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, i.run.err, i.run.err
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("%w from this command; fix what it says and repeat witness init:\n%s", err, command)
		}
	}
	return nil
}

// node is one of the first nodes.
type node struct{ name, address string }

func (n node) at(port string) string { return net.JoinHostPort(n.address, port) }

// named reads the nodes of a command line.
func (i *installation) named(args []string) error {
	for _, arg := range args {
		n, err := parseNode(arg)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(i.nodes, func(o node) bool { return o.name == n.name || o.address == n.address }) {
			return usagef("%q: this name or address is given twice", arg)
		}
		i.nodes = append(i.nodes, n)
	}
	if len(i.nodes) != 3 && len(i.nodes) != 5 {
		return &usageError{text: fmt.Sprintf("a witness has three nodes, or five; %d were named", len(i.nodes)),
			do: "for example: witnessctl witness init witness1 witness2 witness3"}
	}
	return nil
}

// parseNode reads NAME=ADDRESS or ADDRESS, whose first part is the name then.
func parseNode(arg string) (node, error) {
	name, address, both := strings.Cut(arg, "=")
	if !both {
		address = name
		name, _, _ = strings.Cut(address, ".")
	}
	ip := net.ParseIP(strings.Trim(address, "[]"))
	switch {
	case ip != nil && !both:
		return node{}, &usageError{text: fmt.Sprintf("the node at %s needs a name", address),
			do: "give it one: n1=" + address}
	case ip != nil:
		address = ip.String()
	default:
		if err := identity.CheckName("the address of a node", address); err != nil {
			return node{}, usagef("%v; its ports are in the files that are written", err)
		}
	}
	if _, err := authority.ParseAddress(address); err != nil {
		return node{}, usagef("%v", err)
	}
	if err := identity.CheckName("the name of a node", name); err != nil {
		return node{}, usagef("%v", err)
	}
	return node{name, address}, nil
}

// prepared is what witness init has done, for programs.
type prepared struct {
	Witness string    `json:"witness"`
	Files   []written `json:"files"`
	Next    []string  `json:"next"` // commands of a shell
}

func (i *installation) wrote() prepared {
	p := prepared{Witness: i.witness, Files: i.files}
	for _, n := range i.nodes {
		p.Next = append(p.Next, i.next(n, false))
	}
	return p
}

// next is the command of a shell that gives a node its files and starts it. A node that may be known already may have a
// configuration that somebody has changed there: that one stays.
func (i *installation) next(n node, known bool) string {
	folder, to := i.folder(n), "root@"+bracketed(n.address)+":"
	give := "scp -rp " + shellWord(folder) + " " + to + "/etc/"
	if known {
		var parts []string
		for _, part := range i.parts() {
			parts = append(parts, shellWord(filepath.Join(folder, part)))
		}
		give = fmt.Sprintf("if ssh root@%s test -e %s/%s; then scp -rp %s %s%s/; else %s; fi", n.address, nodeFiles,
			nodeConfig, strings.Join(parts, " "), to, nodeFiles, give)
	}
	return fmt.Sprintf("%s &&\n  ssh root@%s 'chown -R witnessd: %s && systemctl enable --now witnessd'", give, n.address,
		nodeFiles)
}

// shellWord writes a word as a shell takes it, whatever is in it.
func shellWord(word string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_./:@%+,-="
	if strings.Trim(word, plain) == "" {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// bracketed is an address as scp takes it.
func bracketed(address string) string {
	if strings.Contains(address, ":") {
		return "[" + address + "]"
	}
	return address
}

// text says what lies where, and what to do with it unless that is done.
func (i *installation) text(copied bool) string {
	var b strings.Builder
	count := map[string]int{}
	for _, f := range i.files {
		count[f.Result]++
	}
	fmt.Fprintf(&b, "witness %s is in %s: %d files are new, %d unchanged\n", i.witness, i.dir, count[resultNew],
		count[resultUnchanged])
	for _, f := range i.files {
		if f.Result == resultKept {
			fmt.Fprintf(&b, "%s was there and is KEPT, though it would say something else now\n", f.Path)
		}
	}
	fmt.Fprintf(&b, "Let nobody else read %s: with its %s one can be anybody.\n\n", i.dir, fileAuthorityKey)
	if copied {
		b.WriteString("The nodes have their files and are started: witnessctl status\n\n")
	} else {
		b.WriteString("Next, where the package witnessd is installed on the nodes (--copy does it):\n\n" +
			strings.Join(i.wrote().Next, "\n") + "\nwitnessctl status\n\n" +
			"The witness starts to work when all of its nodes have been started.\n")
	}
	b.WriteString("Then the database hosts: ")
	if i.tokens {
		b.WriteString("witnessctl token create --help\n")
	} else {
		b.WriteString("witnessctl certs host --help\n")
	}
	return b.String()
}
