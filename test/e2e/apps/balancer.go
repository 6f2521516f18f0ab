package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/view/clientconfig"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/testenv"
)

// The health check of docs/guides/cloud.md, with the shortest times that AWS's network load balancer allows.
const (
	checkPath      = "/read-only"
	checkInterval  = 5 * time.Second
	checkTimeout   = 2 * time.Second
	checkThreshold = 2 // results in a row that change a target's state
)

const balancerPort = 5432

// balancer stands for a cloud's network load balancer. It passes packets through, and keeps a connection with its
// target even if that is gone. New ones go to a random healthy target, or to any if none is healthy.
type balancer struct {
	lab.Machine
	targets []*target
	// misconfigured makes all checks fail.
	misconfigured atomic.Bool
}

type target struct {
	clientconfig.Host
	healthy  atomic.Bool
	contrary int // results in a row that contradict healthy
}

func (l *appLab) startBalancer(ctx context.Context, p clientconfig.Pair) error {
	machine, err := l.NewMachine("balancer")
	if err != nil {
		return err
	}
	b := &balancer{Machine: machine}
	for _, h := range p.Hosts {
		b.targets = append(b.targets, &target{Host: h})
	}
	address := clientconfig.Address{Host: machine.Address().String(), Port: balancerPort}
	l.balancer, l.manager = b, balanced{witness{l.Lab}, b}
	l.routes = append(l.routes, route{viaBalancer, p.Behind(address), clientconfig.ViaGates, address})
	go func() {
		for clock.Sleep(ctx, time.Until(time.Now().Truncate(checkInterval).Add(checkInterval))) == nil {
			if err := b.checkTargets(ctx); err != nil && ctx.Err() == nil {
				fmt.Fprintln(os.Stderr, "the balancer keeps its old targets:", err)
			}
		}
	}()
	return errors.Join(b.writeRules(ctx), b.Do(func() error {
		return lab.RunProgram(ctx, "sysctl", "-q", "net.ipv4.ip_forward=1", "net.ipv4.conf.all.send_redirects=0")
	}))
}

func (b *balancer) checkTargets(ctx context.Context) error {
	for _, t := range b.targets {
		if t.contrary++; b.passesCheck(ctx, t) == t.healthy.Load() {
			t.contrary = 0
		}
		if t.contrary == checkThreshold {
			t.contrary = 0
			t.healthy.Store(!t.healthy.Load())
		}
	}
	return b.writeRules(ctx)
}

func (b *balancer) passesCheck(ctx context.Context, t *target) bool {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+t.HTTP.String()+checkPath, nil)
	if err != nil || b.misconfigured.Load() {
		return false
	}
	client := http.Client{Timeout: checkTimeout, Transport: &http.Transport{DialContext: b.Dial, DisableKeepAlives: true}}
	response, err := client.Do(request)
	return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
}

func (b *balancer) listHealthy() []*target {
	return slices.DeleteFunc(slices.Clone(b.targets), func(t *target) bool { return !t.healthy.Load() })
}

func (b *balancer) writeRules(ctx context.Context) error {
	chosen := b.listHealthy()
	if len(chosen) == 0 {
		chosen = b.targets
	}
	var elements []string
	for i, t := range chosen {
		elements = append(elements, fmt.Sprintf("%d : %s . %d", i, t.Gate.Host, t.Gate.Port))
	}
	return b.Do(func() error {
		return lab.RunProgram(ctx, "nft", fmt.Sprintf(`flush ruleset; add table ip balancer
			add chain ip balancer pre { type nat hook prerouting priority -100; }
			add chain ip balancer post { type nat hook postrouting priority 100; }
			add rule ip balancer pre tcp dport %d dnat ip to numgen random mod %d map { %s }
			add rule ip balancer post ct status dnat masquerade`, balancerPort, len(chosen), strings.Join(elements, ", ")))
	})
}

// awaitHealthy waits until that many targets are healthy.
func (b *balancer) awaitHealthy(ctx context.Context, want int) error {
	return testenv.Poll(ctx, stepTimeout, func() error {
		got := len(b.listHealthy())
		return testenv.Want(got == want, "the balancer has %d healthy targets, want %d", got, want)
	})
}

// balanced is the witness behind a balancer, which is ready only when the balancer has noticed.
type balanced struct {
	witness
	balancer *balancer
}

func (m balanced) awaitReady(ctx context.Context) (*lab.Host, error) {
	want := len(m.balancer.targets)
	if m.balancer.misconfigured.Load() {
		want = 0
	}
	if err := m.balancer.awaitHealthy(ctx, want); err != nil {
		return nil, err
	}
	return m.witness.awaitReady(ctx)
}
