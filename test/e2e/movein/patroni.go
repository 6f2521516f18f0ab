package main

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/witnessd/witnessd/test/lab"
)

// startPatroni creates a cluster of all hosts, with db1 as its leader.
func (l *moveLab) startPatroni(ctx context.Context) error {
	if err := l.run(ctx, "type etcd patroni"); err != nil {
		return err
	}
	ctx, l.stopEtcd = context.WithCancel(ctx)
	return l.cluster.Start(ctx, func(ctx context.Context, h *lab.Host) error {
		return l.systemctl(ctx, "enable --now patroni", h)
	})
}

func (l *moveLab) awaitPatroni(ctx context.Context) error {
	_, err := l.cluster.AwaitReady(ctx)
	return err
}

// runManual runs the commands below these headings of the manual, in one shell.
func (l *moveLab) runManual(ctx context.Context, headings ...string) (string, error) {
	module, err := exec.CommandContext(ctx, "go", "env", "GOMOD").Output()
	if err != nil {
		return "", fmt.Errorf("find the module: %w", err)
	}
	page, err := lab.ReadManual(filepath.Join(filepath.Dir(string(module)), "docs/getting-started/from-patroni.md"))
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
func (l *moveLab) moveIn(ctx context.Context) (string, error) {
	steps := []string{"1. Stop Patroni", "2. Create the pair"}
	if len(l.hosts) > 2 {
		steps = append(steps, "3. Add further members")
	}
	return l.runManual(ctx, append(steps, "4. Drop Patroni's slots")...)
}

// retirePatroni moves in and stops etcd, which would only use the CPU.
func (l *moveLab) retirePatroni(ctx context.Context) error {
	defer l.stopEtcd()
	_, err := l.moveIn(ctx)
	return err
}
