//go:build linux

// Command machine tests the packages of `make release`. It installs them with apt on three Debian machines with
// systemd while clients commit, following the quick start as an ordinary user on another. It then runs scenarios,
// called rows, such as power losses, upgrades and reboots; one moves the nodes to machines of their own. It judges each
// row's history and write downtime. It needs root, Linux and the image of make tools FOR=nightly.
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
	"path/filepath"
	"runtime"
	"syscall"

	"github.com/witnessd/witnessd/test/report"
)

// insideOf is the variable that tells this program that it runs in its own namespaces, and where its files are.
const insideOf = "WITNESSD_MACHINES"

func main() { report.Main(run) }

func run(ctx context.Context) (report.Verdict, error) {
	suite := flag.String("suite", "bookworm", "Debian's `release` on the machines: bookworm (12) or trixie (13)")
	packages := flag.String("packages", "bin/release", "`directory` with the packages")
	only := flag.String("rows", "", "run only `these`, as in upgrade,mirror; shutdown: the reboots and the drain; "+
		"three: the faults of three machines; none: only start the machines")
	database := flag.String("engine", "postgres", "the `database`: postgres or mariadb")
	shell := flag.Bool("shell", false, "then open a shell with SSH access to the machines")
	runs := flag.Int("runs", 1, "run each row that keeps the pair this many `times`")
	slack := flag.Float64("slack", 1, "`factor` for the write downtime limits, on a busy machine")
	flag.Parse()
	e, known := engines[*database]
	chosen, err := selectRows(*only, *database)
	switch dir := os.Getenv(insideOf); {
	case err != nil:
	case !known:
		err = fmt.Errorf("unknown engine %q: use postgres or mariadb", *database)
	case dir != "":
		if len(chosen) > 0 {
			chosen[0].gap = max(chosen[0].gap, e.setupGap) // setup is always the first row
		}
		return runInside(ctx, dir, *packages, e, repeatRows(chosen, *runs), *slack, *shell)
	default:
		return runInNamespaces(ctx, *suite+e.image)
	}
	return report.Failed, err
}

// runInNamespaces re-executes this program in new namespaces, and cleans up afterwards.
func runInNamespaces(ctx context.Context, suite string) (report.Verdict, error) {
	if os.Geteuid() != 0 {
		return report.Failed, errors.New("only root can start machines")
	}
	if _, err := os.Stat(filepath.Join(disks, suite)); err != nil {
		return report.Failed, fmt.Errorf("%w: run make tools FOR=nightly, or deploy/ci/build-machine %s", err, suite)
	}
	if err := removeLeftovers(); err != nil {
		return report.Failed, err
	}
	dir, err := createRunDir(suite)
	if err != nil {
		return report.Failed, err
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
	verdict, err := report.VerdictOfChild(err)
	return verdict, errors.Join(err, cleanUpRun(dir))
}

// runInside is the main function inside the namespaces.
func runInside(
	ctx context.Context, dir, packages string, e engine, chosen []row, slack float64, shell bool,
) (report.Verdict, error) {
	l, err := newLaboratory(ctx, dir, packages, e)
	if err != nil {
		return report.Failed, err
	}
	records := l.run(ctx, chosen, slack)
	if err = errors.Join(report.WriteTable(os.Stdout, records), l.saveJournals(ctx)); shell {
		err = errors.Join(err, l.openShell(ctx))
	}
	return report.VerdictOf(records...), err
}
