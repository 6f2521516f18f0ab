// Command machine tests the packages of `make release`. It installs them with apt on five Debian machines with
// systemd (three nodes, two database hosts) while clients commit, following the quick start as an ordinary user on
// a sixth. It then runs scenarios, called rows, such as restarts, upgrades and reboots. It prints each row's write
// downtime, and exits with 1 if one exceeds its limit. It needs root and Linux.
//
// The machines are systemd-nspawn containers on overlays of one image. They run in this program's namespaces, so
// they die with it. Files and control groups are removed on exit, or by the next run after a kill.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"slices"
	"strings"
	"syscall"
)

// insideOf is the variable that tells this program that it runs in its own namespaces, and where its files are.
const insideOf = "WITNESSD_MACHINES"

func main() {
	suite := flag.String("suite", "bookworm", "Debian's `release` on the machines")
	packages := flag.String("packages", "bin/release", "`directory` with the packages")
	only := flag.String("rows", "", "run only `these`, as in upgrade,mirror; shutdown: the reboots and the drain; "+
		"none: only start the machines")
	database := flag.String("engine", "postgres", "the `database`: postgres, or mariadb with -rows shutdown")
	shell := flag.Bool("shell", false, "then open a shell with SSH access to the machines")
	runs := flag.Int("runs", 1, "run each row that keeps the pair this many `times`")
	slack := flag.Float64("slack", 1, "`factor` for the write downtime limits, on a busy machine")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	e, known := engines[*database]
	chosen, err := selectRows(*only)
	switch dir := os.Getenv(insideOf); {
	case err != nil:
	case !known:
		err = fmt.Errorf("unknown engine %q: use postgres or mariadb", *database)
	case e.onlyGroup && slices.ContainsFunc(chosen, isOtherRow):
		err = fmt.Errorf("engine %s has only the rows of -rows %s", *database, shutdownGroup)
	case dir != "":
		if len(chosen) > 0 {
			chosen[0].gap = max(chosen[0].gap, e.setupGap) // setup is always the first row
		}
		err = runInside(ctx, dir, *packages, e, repeatRows(chosen, *runs), *slack, *shell)
	default:
		err = runInNamespaces(ctx, *suite+e.image)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "machine:", err)
		stop()
		os.Exit(1)
	}
}

// runInNamespaces re-executes this program in new namespaces, and cleans up afterwards.
func runInNamespaces(ctx context.Context, suite string) error {
	if os.Geteuid() != 0 {
		return errors.New("only root can start machines")
	}
	build := exec.CommandContext(ctx, "deploy/ci/build-machine", suite)
	build.Stdout, build.Stderr = os.Stdout, os.Stderr
	if err := build.Run(); err != nil {
		return fmt.Errorf("create the base image: %w", err)
	}
	if err := removeLeftovers(); err != nil {
		return err
	}
	dir, err := createRunDir(suite)
	if err != nil {
		return err
	}
	// The death signal is sent when the thread that started the process exits.
	runtime.LockOSThread()
	inside := exec.Command("/proc/self/exe", os.Args[1:]...) //nolint:noctx // It ends by itself when it is interrupted.
	inside.Env = append(os.Environ(), insideOf+"="+dir)
	inside.Stdin, inside.Stdout, inside.Stderr = os.Stdin, os.Stdout, os.Stderr
	inside.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWPID | syscall.CLONE_NEWNET | syscall.CLONE_NEWUTS,
		Pdeathsig:  syscall.SIGKILL,
	}
	err = inside.Start()
	if err == nil {
		forward := context.AfterFunc(ctx, func() { _ = inside.Process.Signal(os.Interrupt) })
		err = inside.Wait()
		forward()
	}
	if _, failed := errors.AsType[*exec.ExitError](err); failed {
		err = errors.New("a row failed")
	}
	return errors.Join(err, cleanUpRun(dir))
}

// runInside is the main function inside the namespaces.
func runInside(ctx context.Context, dir, packages string, e engine, chosen []row, slack float64, shell bool) error {
	l, err := newLaboratory(ctx, dir, packages, e)
	if err != nil {
		return err
	}
	failed := l.run(ctx, chosen, slack)
	if shell {
		if err := l.openShell(ctx); err != nil {
			return err
		}
	}
	if len(failed) > 0 {
		return fmt.Errorf("failed: %s", strings.Join(failed, ", "))
	}
	return ctx.Err()
}
