//go:build linux || darwin

package playground

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"

	"github.com/witnessd/witnessd/agent/engine/demo/kv"
	"github.com/witnessd/witnessd/cmd/witness-agent/agentcmd"
	"github.com/witnessd/witnessd/cmd/witnessd/nodecmd"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

// The names under which the playground runs this program, through symbolic links.
const (
	ctlProgram        = "witnessctl"
	nodeProgram       = "playground-node"
	agentProgram      = "playground-agent"
	databaseProgram   = "playground-db"
	supervisorProgram = "playground-supervisor"
	cleanerProgram    = "playground-cleaner"
)

// RunChild runs the part of a playground that argv[0] names, and returns its exit code. ok is false for any other name.
func RunChild(ctx context.Context, argv []string) (code int, ok bool) {
	if len(argv) < 2 {
		return 0, false
	}
	var err error
	switch args := argv[1:]; filepath.Base(argv[0]) {
	case nodeProgram:
		code = nodecmd.Run(ctx, args)
	case agentProgram:
		code = agentcmd.Run(ctx, args)
	case databaseProgram:
		err = serveDatabase(ctx, args)
	case supervisorProgram:
		code, err = supervise(args)
	case cleanerProgram:
		err = removeWhenUnused(args[0])
	default:
		return 0, false
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "playground:", err)
		return 1, true
	}
	return code, true
}

// serveDatabase is demodb as the agent calls it, except that it exits with the agent.
func serveDatabase(ctx context.Context, args []string) error {
	o := kv.Options{Logger: slog.New(slog.NewTextHandler(os.Stderr, nil))}
	flags := flag.NewFlagSet(databaseProgram, flag.ContinueOnError)
	flags.StringVar(&o.Dir, "dir", "", "data directory")
	flags.StringVar(&o.Listen, "listen", "", "address for clients")
	if err := flags.Parse(args); err != nil {
		return err
	}
	o.Socket = filepath.Join(o.Dir, kv.SocketFile)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	agent := os.Getppid()
	go func() {
		_ = poll(ctx, func() bool { return agent == 1 || os.Getppid() != agent })
		cancel()
	}()
	return kv.Run(ctx, o)
}

// The pipes that a supervisor inherits. Nothing is written to them; the kernel closes them however their holder exits.
const (
	stopFD  = 3 // read end; the playground holds the other
	inUseFD = 4 // write end; the cleaner holds the other
)

// supervise runs a command until it exits or stopFD ends. It returns the exit code once no descendant is left.
func supervise(argv []string) (int, error) {
	proc.IgnoreHangup()
	syscall.CloseOnExec(stopFD)
	syscall.CloseOnExec(inUseFD)
	if err := adoptOrphans(); err != nil {
		return 0, fmt.Errorf("supervise %s: %w", argv[0], err)
	}
	runtime.LockOSThread() // dieWithParent refers to the thread.
	child, err := os.StartProcess(argv[0], argv,
		&os.ProcAttr{Files: []*os.File{os.Stdin, os.Stdout, os.Stderr}, Sys: dieWithParent()})
	if err != nil {
		return 0, err
	}
	go func() {
		_, _ = io.Copy(io.Discard, os.NewFile(stopFD, "stop"))
		_ = child.Kill() // First, or an agent would see its database die and hand over.
	}()
	for code, exited := 0, false; ; {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, 0, nil)
		if errors.Is(err, syscall.ECHILD) {
			return code, nil
		}
		if pid == child.Pid {
			code = status.ExitStatus()
			exited = true
		}
		if exited {
			for _, orphan := range listDescendants(os.Getpid()) {
				_ = syscall.Kill(orphan, syscall.SIGKILL)
			}
		}
	}
}

// removeWhenUnused removes a playground's directory when standard input ends, which is after the playground and all
// supervisors have closed it.
func removeWhenUnused(dir string) error {
	if !strings.HasPrefix(filepath.Base(dir), dirPrefix) {
		return fmt.Errorf("%s is not the directory of a playground", dir)
	}
	proc.IgnoreHangup()
	_, _ = io.Copy(io.Discard, os.Stdin)
	removeSharedMemory(dir)
	return os.RemoveAll(dir)
}
