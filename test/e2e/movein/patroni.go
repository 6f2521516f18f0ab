package main

import (
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/test/fleet"
	"github.com/witnessd/witnessd/test/internal/manual"
	"github.com/witnessd/witnessd/test/internal/poll"
)

//go:embed testdata/patroni.yml
var patroniConfig string

// startEtcd starts a member beside each witness node, and returns their addresses for clients.
func (l *lab) startEtcd(ctx context.Context) (string, error) {
	var peers, clients []string
	for _, n := range l.Nodes {
		peers = append(peers, fmt.Sprintf("%s=http://%s:2380", n.ID, n.Machine().Address()))
		clients = append(clients, fmt.Sprintf("%s:2379", n.Machine().Address()))
	}
	for _, n := range l.Nodes {
		if err := l.run(ctx, fmt.Sprintf(`type etcd patroni; cd %[1]s; ip netns exec %[2]s etcd --name %[1]s \
			--listen-peer-urls http://%[3]s:2380 --initial-advertise-peer-urls http://%[3]s:2380 \
			--listen-client-urls http://%[3]s:2379 --advertise-client-urls http://%[3]s:2379 \
			--initial-cluster %[4]s >etcd.log 2>&1 & echo $! >etcd.pid`,
			n.ID, n.Machine().Namespace(), n.Machine().Address(), strings.Join(peers, ","))); err != nil {
			return "", err
		}
	}
	return strings.Join(clients, ","), nil
}

// startPatroni creates a cluster of all hosts, with db1 as its leader.
func (l *lab) startPatroni(ctx context.Context) error {
	etcd, err := l.startEtcd(ctx)
	if err != nil {
		return err
	}
	for _, h := range l.hosts {
		values := map[string]string{
			"name": h.Name, "address": h.Machine().Address().String(), "etcd": etcd, "data": dataDir(h), "bin": l.bin,
			"home": l.path(h.Name, "home"), "socket": h.Path(fleet.SocketDir), "config": dataDir(h),
		}
		if h.Made.Outside {
			values["config"] = h.Path(fleet.ConfigDir)
		}
		text := os.Expand(patroniConfig, func(key string) string { return values[key] })
		if err := os.WriteFile(l.path(h.Name, "patroni.yml"), []byte(text), 0o644); err != nil {
			return err
		}
	}
	if err := l.systemctl(ctx, "enable --now patroni", l.hosts[0]); err != nil {
		return err
	}
	if err := l.awaitMembers(ctx, "leader running"); err != nil {
		return err
	}
	if err := l.systemctl(ctx, "enable --now patroni", l.hosts[1:]...); err != nil {
		return err
	}
	return l.awaitPatroni(ctx)
}

// awaitPatroni waits until all members run and Patroni could fail over.
func (l *lab) awaitPatroni(ctx context.Context) error {
	others := slices.Repeat([]string{"replica running"}, len(l.hosts)-2)
	return l.awaitMembers(ctx, append(others, "leader running", "sync_standby running")...)
}

// awaitMembers waits until the members have these roles and states, in any order.
func (l *lab) awaitMembers(ctx context.Context, want ...string) error {
	slices.Sort(want)
	client := http.Client{
		Timeout: 5 * time.Second, Transport: &http.Transport{DialContext: l.admin.Dial, DisableKeepAlives: true},
	}
	return poll.Until(ctx, stepTimeout, func() error {
		r, err := client.Get(fmt.Sprintf("http://%s:8008/cluster", l.hosts[0].Machine().Address()))
		if err != nil {
			return err
		}
		defer r.Body.Close()
		var cluster struct {
			Members []struct{ Role, State string }
		}
		if err := json.NewDecoder(r.Body).Decode(&cluster); err != nil {
			return err
		}
		var got []string
		for _, m := range cluster.Members {
			got = append(got, m.Role+" "+strings.Replace(m.State, "streaming", "running", 1)) // Releases differ.
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			return fmt.Errorf("the members of Patroni are %q, want %q", got, want)
		}
		return nil
	})
}

// runManual runs the commands below these headings of the manual, in one shell.
func (l *lab) runManual(ctx context.Context, headings ...string) (string, error) {
	module, err := exec.CommandContext(ctx, "go", "env", "GOMOD").Output()
	if err != nil {
		return "", fmt.Errorf("find the module: %w", err)
	}
	page, err := manual.Read(filepath.Join(filepath.Dir(string(module)), "docs/getting-started/from-patroni.md"))
	if err != nil {
		return "", err
	}
	blocks := []string{"nodes=$ENDPOINTS"}
	for _, heading := range headings {
		block, err := page.Block(heading, "sh")
		if err != nil {
			return "", err
		}
		if len(l.hosts) == 2 {
			block = strings.ReplaceAll(block, "db2 db3", "db2")
		}
		blocks = append(blocks, strings.ReplaceAll(block, "witness1,witness2,witness3", "$ENDPOINTS"))
	}
	return l.output(ctx, strings.Join(blocks, "\n"))
}

// moveIn takes the cluster over from Patroni, and returns the commands' output.
func (l *lab) moveIn(ctx context.Context) (string, error) {
	steps := []string{"1. Stop Patroni", "2. Create the pair"}
	if len(l.hosts) > 2 {
		steps = append(steps, "3. Add further members")
	}
	return l.runManual(ctx, append(steps, "4. Drop Patroni's slots")...)
}

// retirePatroni moves in and stops etcd, which would only use the CPU.
func (l *lab) retirePatroni(ctx context.Context) error {
	if _, err := l.moveIn(ctx); err != nil {
		return err
	}
	return l.run(ctx, "kill -KILL $(cat w*/etcd.pid)")
}
