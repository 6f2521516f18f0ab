//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/testenv"
	"github.com/witnessd/witnessd/test/workload"
)

const (
	// loneStartTimeout and loneServeTimeout are multiplied by the slack.
	loneStartTimeout = 5 * time.Second
	loneServeTimeout = 3 * time.Second
	// A value with which an idle server needs more than this, in bytes, would not leave room for many pairs.
	maxLoneMemory = 250 << 20
	maxLoneFiles  = 200 << 20

	// loneTransactions include one of each kind.
	loneTransactions = 50
	loneDirPrefix    = "lone"
)

// loneServers runs servers without an agent, to tell what a setting does by itself from what it does to a pair.
type loneServers struct {
	options
	count atomic.Int32
}

func (l *loneServers) template() string { return filepath.Join(workDir, "template", "data") }

// makeTemplate creates the data directory that every trial copies, and returns the server's catalog.
func (l *loneServers) makeTemplate(ctx context.Context) (catalog, error) {
	dir := filepath.Dir(l.template())
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	if err := l.db.initialize(ctx, l.template()); err != nil {
		return nil, err
	}
	var settings catalog
	err := l.withServer(ctx, dir, nil, func(server *loneServer, admin workload.Session) error {
		var err error
		settings, err = lab.ReadServerSettings(ctx, l.engine, admin.Query)
		err = errors.Join(err, l.db.install(ctx, admin))
		admin.Close()
		server.stop(syscall.SIGTERM)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("create the template database: %w", err)
	}
	return settings, nil
}

// runTrial finds out whether a server with the trial's settings starts and serves a client.
func (l *loneServers) runTrial(ctx context.Context, t trial) result {
	dir, err := os.MkdirTemp(workDir, loneDirPrefix)
	if err == nil {
		defer os.RemoveAll(dir) //nolint:errcheck // The sandbox's file system goes with the sweep.
		err = exec.CommandContext(ctx, "cp", "-a", l.template(), dir).Run()
	}
	if err != nil {
		return judgeEvidence(t, evidence{err: fmt.Errorf("copy the template database: %w", err)})
	}
	err = l.withServer(ctx, dir, t.Faults, func(server *loneServer, admin workload.Session) error {
		change, cancel := context.WithTimeout(ctx, scale(loneServeTimeout, l.slack))
		defer cancel()
		if err := l.db.setLive(change, admin, t.Faults); err != nil {
			return err
		}
		if err := l.serveClient(ctx, server.endpoint); err != nil {
			return fmt.Errorf("serve a client: %w", err)
		}
		memory, files := residentBytes(server.cmd.Process.Pid), diskUsage(dir)
		if memory > maxLoneMemory || files > maxLoneFiles {
			return fmt.Errorf("too large for the test machine: %d MB of memory, %d MB of files", memory>>20, files>>20)
		}
		return nil
	})
	if err != nil {
		return result{trial: t, Outcome: unusable, Detail: err.Error(), Suspects: mentionedFaults(t.Faults, err.Error())}
	}
	return result{trial: t, Outcome: passed}
}

// serveClient runs and judges the workload, as a trial does.
func (l *loneServers) serveClient(ctx context.Context, at endpoint) error {
	clients, timeout := l.newClients(time.Millisecond, map[string]endpoint{"lone": at}), scale(loneServeTimeout, l.slack)
	clients.Start(ctx, "lone")
	testenv.Eventually(ctx, timeout, func() bool { return len(clients.Ops()) >= loneTransactions })
	copies, err := clients.ReadCopies(ctx, timeout, "lone")
	if r := check.Judge(&check.History{Engine: l.engine, First: 1, Ops: clients.Ops(), Copies: copies}); r.Err() != nil {
		return errors.Join(err, clients.LastError(), r.Err())
	}
	return nil
}

type loneServer struct {
	endpoint
	cmd    *exec.Cmd
	exited chan struct{}
}

// withServer starts a server on dir/data, calls use with an administrator's session, and kills the server.
func (l *loneServers) withServer(
	ctx context.Context, dir string, settings []fault, use func(*loneServer, workload.Session) error,
) error {
	// Each server has its own loopback address, because some settings open further ports.
	n := l.count.Add(1)
	cmd, at, err := l.db.loneCommand(dir, fmt.Sprintf("127.1.%d.%d", n/250, 1+n%250), settings)
	if err != nil {
		return err
	}
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		return err
	}
	defer log.Close()
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = dir, log, log, &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		return err
	}
	server := &loneServer{endpoint: at, cmd: cmd, exited: make(chan struct{})}
	go func() {
		_ = cmd.Wait() // The log says more than the exit status.
		close(server.exited)
	}()
	defer killBelow(dir)
	defer server.stop(syscall.SIGKILL)
	admin, err := l.awaitStart(ctx, server)
	if err != nil {
		return fmt.Errorf("%w%s", err, logErrors(log.Name()))
	}
	defer admin.Close()
	return use(server, admin)
}

func (l *loneServers) awaitStart(ctx context.Context, server *loneServer) (workload.Session, error) {
	ctx, cancel := context.WithTimeout(ctx, scale(loneStartTimeout, l.slack))
	defer cancel()
	var refusal error
	for {
		admin, err := l.db.connectAdmin(ctx, server.endpoint)
		if err == nil {
			return admin, nil
		}
		if refusal == nil || ctx.Err() == nil {
			refusal = err
		}
		select {
		case <-server.exited:
			return nil, fmt.Errorf("the server does not start (%v)", server.cmd.ProcessState)
		default:
		}
		if clock.Sleep(ctx, 50*time.Millisecond) != nil {
			return nil, fmt.Errorf("the server accepts no session: %w", refusal)
		}
	}
}

func (s *loneServer) stop(signal syscall.Signal) {
	_ = s.cmd.Process.Signal(signal) // It may have exited.
	<-s.exited
}

var errorLine = regexp.MustCompile(`(?m)(FATAL:|PANIC:|\[ERROR\]|LOG: +(invalid|-?\d+ .*is outside)).*$`)

// logErrors returns the first errors in a server's log.
func logErrors(path string) string {
	text, _ := os.ReadFile(path) // Without a log there is nothing to add.
	lines := errorLine.FindAllString(string(text), 3)
	if len(lines) == 0 {
		return ""
	}
	return ": " + strings.Join(lines, " ")
}

func diskUsage(dir string) int64 {
	var size int64
	_ = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, _ error) error {
		if info, err := entry.Info(); err == nil { // A running server deletes files.
			size += info.Size()
		}
		return nil
	})
	return size
}
