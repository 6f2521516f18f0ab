package lab

import (
	"context"
	_ "embed" // for the configuration
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/test/postgrestest"
	"github.com/witnessd/witnessd/test/testenv"
)

// This file runs a Patroni cluster, tuned for fast failover, on the hosts of an unmanaged lab.

//go:embed patroni.yml
var config string

// patroniWaitTimeout allows for a busy machine.
const patroniWaitTimeout = 2 * time.Minute

// Patroni has a member on each host of the lab, and an etcd member beside each witness node.
type Patroni struct{ Lab *Lab }

// ConfigPath returns the path of a member's patroni.yml.
func (c Patroni) ConfigPath(h *Host) string {
	return filepath.Join(c.Lab.Dir(), h.Name, "patroni.yml")
}

// Start creates the cluster, with the first host as its leader. etcd runs until ctx ends.
func (c Patroni) Start(ctx context.Context, startMember func(context.Context, *Host) error) error {
	etcd, err := c.startEtcd(ctx)
	if err != nil {
		return err
	}
	for i, h := range c.Lab.Pair.AllHosts() {
		if err := c.configureMember(h, etcd); err != nil {
			return err
		}
		if err = startMember(ctx, h); err == nil && i == 0 {
			_, err = c.AwaitMembers(ctx, "leader running")
		}
		if err != nil {
			return err
		}
	}
	_, err = c.AwaitReady(ctx)
	return err
}

// StartMember runs Patroni on a host until ctx ends.
func (c Patroni) StartMember(ctx context.Context, h *Host) error {
	return StartService(ctx, h.Machine(), filepath.Join(c.Lab.Dir(), h.Name+"-patroni.log"),
		"setpriv", "--reuid=postgres", "--regid=postgres", "--init-groups", "--reset-env", "patroni", c.ConfigPath(h))
}

// startEtcd returns the members' addresses for clients.
func (c Patroni) startEtcd(ctx context.Context) (string, error) {
	var peers, clients []string
	for _, n := range c.Lab.Nodes {
		peers = append(peers, fmt.Sprintf("%s=http://%s:2380", n.ID, n.Machine().Address()))
		clients = append(clients, fmt.Sprintf("%s:2379", n.Machine().Address()))
	}
	for _, n := range c.Lab.Nodes {
		dir, url := filepath.Join(c.Lab.Dir(), n.ID, "etcd"), fmt.Sprint("http://", n.Machine().Address())
		if err := StartService(ctx, n.Machine(), dir+".log", "etcd", "--name", n.ID, "--data-dir", dir,
			"--listen-peer-urls", url+":2380", "--initial-advertise-peer-urls", url+":2380",
			"--listen-client-urls", url+":2379", "--advertise-client-urls", url+":2379",
			"--initial-cluster", strings.Join(peers, ",")); err != nil {
			return "", err
		}
	}
	return strings.Join(clients, ","), nil
}

func (c Patroni) configureMember(h *Host, etcd string) error {
	bin, err := postgrestest.Binaries()
	data, home := filepath.Join(h.Path(DataDir), "data"), filepath.Join(c.Lab.Dir(), h.Name, "home")
	values := map[string]string{
		"name": h.Name, "address": h.Machine().Address().String(), "etcd": etcd, "data": data, "bin": bin,
		"home": home, "socket": h.Path(SocketDir), "config": data,
	}
	settings, _ := json.Marshal(c.Lab.Spec.Setup.Settings) // Strings can always be encoded.
	values["settings"] = strings.Replace(string(settings), "null", "{}", 1)
	if h.Made.Outside {
		values["config"] = h.Path(ConfigDir)
	}
	text := os.Expand(config, func(key string) string { return values[key] })
	return errors.Join(err, postgrestest.OwnDir(home, postgrestest.OSUser()),
		os.WriteFile(c.ConfigPath(h), []byte(text), 0o644))
}

// AwaitReady waits until all members run and Patroni could fail over.
func (c Patroni) AwaitReady(ctx context.Context) (leader *Host, err error) {
	others := slices.Repeat([]string{"replica running"}, len(c.Lab.Pair.Replicas()))
	return c.AwaitMembers(ctx, append(others, "leader running", "sync_standby running")...)
}

// AwaitMembers waits until the members have these roles and states, in any order.
func (c Patroni) AwaitMembers(ctx context.Context, want ...string) (leader *Host, err error) {
	slices.Sort(want)
	client := http.Client{
		Timeout: 5 * time.Second, Transport: &http.Transport{DialContext: c.Lab.Outside().Dial, DisableKeepAlives: true},
	}
	err = testenv.Poll(ctx, patroniWaitTimeout, func() error {
		r, err := client.Get(fmt.Sprintf("http://%s:8008/cluster", c.Lab.Pair.Hosts[0].Machine().Address()))
		if err != nil {
			return err
		}
		defer r.Body.Close()
		var cluster struct {
			Members []struct{ Name, Role, State string }
		}
		if err := json.NewDecoder(r.Body).Decode(&cluster); err != nil {
			return err
		}
		var got []string
		for _, m := range cluster.Members {
			got = append(got, m.Role+" "+strings.Replace(m.State, "streaming", "running", 1)) // Releases differ.
			if m.Role == "leader" {
				leader = c.Lab.Host(m.Name)
			}
		}
		slices.Sort(got)
		return testenv.Want(slices.Equal(got, want), "the members of Patroni are %q, want %q", got, want)
	})
	return leader, err
}
