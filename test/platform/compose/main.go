//go:build linux

// Command compose runs the files of deploy/compose under Podman, with stand-ins for the official images. While clients
// commit on both hosts, it applies each fault to each container, deletes each volume, and restarts everything. The pair
// must arm again by itself each time, and the checker judges the whole history. Then it removes the pair, and tries
// other first starts. It needs root, and what make tools FOR=compose installs.
//
// Podman runs in namespaces of this program, so the containers and their firewall rules end with it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"syscall"

	"github.com/witnessd/witnessd/test/report"
)

// insideVariable tells this program that it runs in its own namespaces.
const insideVariable = "WITNESSD_COMPOSE_LAB"

// store keeps the images between runs.
const store = "/var/cache/witnessd-tests/containers"

func main() { report.Main(run) }

func run(ctx context.Context) (report.Verdict, error) {
	name := flag.String("engine", "postgres", "the `database`: postgres or mariadb")
	only := flag.String("rows", "", "run only the rows that match this `regexp`")
	slack := flag.Int("slack", 1, "`factor` for the time limits, on a busy machine")
	keep := flag.Bool("keep", false, "then keep the containers until an interrupt; nsenter -a -w reaches them")
	flag.Parse()
	e, known := engines[*name]
	chosen, err := regexp.Compile(*only)
	switch {
	case err != nil:
		return report.Failed, err
	case !known:
		return report.Failed, fmt.Errorf("unknown engine %q: use postgres or mariadb", *name)
	case os.Getenv(insideVariable) == "":
		return runInNamespaces(ctx, *name)
	}
	l := &lab{engine: e, name: *name, slack: *slack}
	if err = l.startPodman(ctx); err != nil {
		return report.Failed, err
	}
	if err = l.runRows(ctx, chosen); err != nil {
		fmt.Println(l.describe(context.WithoutCancel(ctx)))
	}
	if *keep {
		fmt.Println("keeping the containers; result:", err)
		interrupted, stop := signal.NotifyContext(ctx, os.Interrupt)
		<-interrupted.Done()
		stop()
	}
	if err = errors.Join(err, l.removeAll(context.WithoutCancel(ctx))); err != nil {
		return report.Failed, err
	}
	return report.Passed, nil
}

// initScript is the first process of the namespaces, and reaps Podman's daemons. crun 1.8 refuses hybrid cgroups.
const initScript = `for dir in /run /dev/shm; do mount -t tmpfs none $dir; done
	[ ! -d /sys/fs/cgroup/unified ] || umount /sys/fs/cgroup/unified
	ip link set lo up
	"$@" & trap 'kill $!; wait $!; exit' INT TERM; wait $!`

func runInNamespaces(ctx context.Context, engine string) (report.Verdict, error) {
	self, err := os.Executable()
	dir := filepath.Join(store, engine)
	if err := errors.Join(err, os.MkdirAll(dir, 0o700)); err != nil {
		return report.Failed, fmt.Errorf("%w; only root can run this lab", err)
	}
	for name, text := range map[string]string{
		"storage.conf": fmt.Sprintf("[storage]\ndriver = 'overlay'\ngraphroot = '%s/storage'\nrunroot = '/run/storage'\n",
			dir),
		"containers.conf": fmt.Sprintf("[containers]\ndefault_ulimits = []\n[network]\nnetwork_backend = 'netavark'\n"+
			"network_config_dir = '%s/networks'\n[engine]\ncgroup_manager = 'cgroupfs'\nevents_logger = 'file'\n"+
			"runtime = 'crun'\n", dir),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			return report.Failed, err
		}
	}
	cmd := exec.CommandContext(ctx, "unshare", append([]string{
		"--mount", "--net", "--uts", "--pid", "--kill-child", "--mount-proc", "bash", "-ec", initScript, "init", self,
	}, os.Args[1:]...)...)
	cmd.Env = append(os.Environ(), insideVariable+"=1", "DOCKER_HOST=unix://"+socket,
		"CONTAINERS_CONF="+dir+"/containers.conf", "CONTAINERS_STORAGE_CONF="+dir+"/storage.conf",
		"PATH=/var/cache/witnessd-tests/linters/bin:"+os.Getenv("PATH"))
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = os.Stdout, os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return report.VerdictOfChild(cmd.Run())
}
