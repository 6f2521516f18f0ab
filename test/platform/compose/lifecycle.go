//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/test/testenv"
)

const testdata = "test/platform/compose/testdata/"

// listLifecycleRows returns the rows that end the pair, and so run after its history was judged.
func (l *lab) listLifecycleRows() []row {
	return []row{
		{name: "remove pair", run: l.removePair},
		{name: "first start with scripts", run: func(ctx context.Context) error { return l.startAnew(ctx, "script") }},
		{name: "first start with data", run: func(ctx context.Context) error { return l.startAnew(ctx, "official") }},
		{name: "anonymous volume", run: l.startWithoutVolume},
	}
}

// query runs statements on a host, and returns the first value of the last one, if any.
func (l *lab) query(ctx context.Context, host string, statements ...string) (value string, err error) {
	if err := l.readAddresses(ctx); err != nil {
		return "", err
	}
	ip, _ := l.addresses.Load(host)
	s, err := l.connectTo(ctx, host, fmt.Sprint(ip))
	if err != nil {
		return "", err
	}
	defer s.Close()
	var rows [][]string
	for _, statement := range statements {
		if rows, err = s.Query(ctx, statement); err != nil {
			return "", err
		}
	}
	if len(rows) == 0 {
		return "", nil
	}
	return rows[0][0], nil
}

var crashRecovery = regexp.MustCompile(`(?i)not properly shut down|crash recovery`)

// removePair requires that the former primary is an ordinary database, which needs no witness, and that the former
// mirror stays stopped. That is db1, which pair.yaml names as the first primary of the pair that the next "up" creates.
func (l *lab) removePair(ctx context.Context) error {
	if l.primary != "db2" {
		_, err := l.ctl(ctx, "pair", "switchover", pairName)
		if err := errors.Join(err, l.awaitArmed(ctx, time.Now())); err != nil {
			return err
		}
	}
	const create = "create table if not exists released (n int)"
	primary, mirror := l.container("db2"), l.container("db1")
	if err := l.editVolume(ctx, "db2", `f=$(find . -name main.epoch) && cp "$f" "$f.saved"`); err != nil {
		return err
	}
	if _, err := l.ctl(ctx, "pair", "remove", pairName); err != nil {
		return err
	}
	for n, restart := range []func() error{
		func() error { // as if the container had stopped before the witness confirmed the removal
			return l.editStopped(ctx, "db2", `f=$(find . -name main.epoch.saved) && mv "$f" "${f%.saved}"`)
		},
		func() error { return podman(ctx, "restart", "--time=100", primary, mirror) },
		func() error { return l.compose(ctx, "up", "--detach", "--no-deps", "--force-recreate", l.primary) },
		func() error {
			return errors.Join(l.compose(ctx, "stop", "w1", "w2", "w3"), podman(ctx, "kill", primary),
				podman(ctx, "start", primary))
		},
	} {
		if err := restart(); err != nil {
			return err
		}
		if err := testenv.PollEvery(ctx, 500*time.Millisecond, l.scale(25*time.Second), func() error {
			_, errHealth := l.execIn(ctx, l.primary, "witness-agent", "container", "health")
			_, err := l.query(ctx, l.primary, create, "insert into released values (1)")
			return errors.Join(errHealth, err)
		}); err != nil {
			return fmt.Errorf("restart %d: %w", n+1, err)
		}
		log, err := execute(ctx, "bash", "-c", `podman logs "$0" 2>&1`, primary)
		if killed := n == 3; err != nil || !killed && crashRecovery.MatchString(log) {
			return errors.Join(err, fmt.Errorf("restart %d was no clean shutdown", n+1))
		}
	}
	for _, step := range []func(context.Context) error{l.createPairAgain, l.restoreUnpairedVolume, l.removeWhileOff} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (l *lab) runPairCommand(ctx context.Context, command string, flags ...string) error {
	_, err := l.ctl(ctx, append([]string{"pair", command, pairName}, flags...)...)
	return err
}

func (l *lab) createPair(ctx context.Context, primary string) error {
	if err := l.runPairCommand(ctx, "create", "--host", primary, "--host", otherHost(primary)); err != nil {
		return err
	}
	return l.awaitArmed(ctx, time.Now())
}

// removeWhileOff requires that a new pair starts a primary that was off during the removal, with all its rows.
func (l *lab) removeWhileOff(ctx context.Context) error {
	primary := l.primary
	_, err := l.query(ctx, primary, "insert into released values (3)")
	if err := errors.Join(err, l.runPairCommand(ctx, "pause", "--reason=test"), podman(ctx, "kill", l.container(primary)),
		l.runPairCommand(ctx, "remove", "--host-off", primary), podman(ctx, "start", l.container(primary)),
		clock.Sleep(ctx, 3*faultDuration), l.createPair(ctx, primary)); err != nil {
		return err
	}
	found, err := l.query(ctx, primary, "select max(n) from released")
	return errors.Join(err, testenv.Want(found == "3", "the last row is %q", found))
}

// editVolume runs a script in the directory of a host's volume.
func (l *lab) editVolume(ctx context.Context, host, script string) error {
	dir, err := execute(ctx, "podman", "volume", "inspect", "--format", "{{.Mountpoint}}", l.resource(host))
	if err == nil {
		_, err = execute(ctx, "bash", "-ec", `cd "$0"; `+script, dir)
	}
	return err
}

// editStopped is editVolume while the host's container is stopped.
func (l *lab) editStopped(ctx context.Context, host, script string) error {
	return errors.Join(podman(ctx, "stop", "--time=100", l.container(host)), l.editVolume(ctx, host, script),
		podman(ctx, "start", l.container(host)))
}

// restoreUnpairedVolume saves db2 as an ordinary database, and restores it when db1 is the primary of a later pair. It
// must not start as that database again.
func (l *lab) restoreUnpairedVolume(ctx context.Context) error {
	// The service "pair" would keep applying pair.yaml.
	if err := errors.Join(l.compose(ctx, "stop", "pair"), l.editStopped(ctx, "db2", "cp -a . ../saved")); err != nil {
		return err
	}
	if err := errors.Join(l.runPairCommand(ctx, "remove"), l.createPair(ctx, "db2")); err != nil {
		return err
	}
	if err := l.runPairCommand(ctx, "switchover"); err != nil {
		return err
	}
	began := time.Now()
	err := l.editStopped(ctx, "db2", "find . -mindepth 1 -delete; cp -a ../saved/. .; rm -r ../saved")
	if err := errors.Join(err, l.awaitArmed(ctx, time.Now())); err != nil {
		return err
	}
	log, err := execute(ctx, "bash", "-c", `podman logs --since "$1" "$0" 2>&1`, l.container("db2"),
		began.Format(time.RFC3339))
	return errors.Join(err, testenv.Want(l.primary == "db1" && !strings.Contains(log, "without failover"),
		"%s is the primary, and db2 has logged:\n%s", l.primary, log))
}

// createPairAgain requires that db2 keeps its rows and accepts writes while a new pair names the outdated db1 as its
// primary.
func (l *lab) createPairAgain(ctx context.Context) error {
	for n, start := range [][]string{{"up", "--detach", "--force-recreate"}, {"restart", "--timeout=100", "db2"}} {
		if err := errors.Join(l.compose(ctx, start...), clock.Sleep(ctx, 3*faultDuration)); err != nil {
			return err
		}
		if _, err := l.query(ctx, "db1"); err == nil {
			return errors.New("the former mirror is running")
		}
		if _, err := l.query(ctx, "db2", "insert into released values (2)"); err != nil {
			return fmt.Errorf("start %d beside a new pair: %w", n+1, err)
		}
	}
	shown, err := l.ctl(ctx, "pair", "show", pairName)
	return errors.Join(err, testenv.Want(strings.Contains(shown, "correct initial_primary"), "no remedy in: %s", shown))
}

// startAnew replaces the project with one whose variables are in files, and requires the row that origin has left: the
// initialization scripts, or the official image.
func (l *lab) startAnew(ctx context.Context, origin string) error {
	if err := l.removeAll(ctx); err != nil {
		return err
	}
	if origin == "official" {
		script, err := os.ReadFile(testdata + "official-volume.sh")
		if err := errors.Join(err, podman(ctx, "run", "--rm", "--network=none", "--user", l.user, "--volume",
			l.resource("db1")+":"+l.volume, "docker.io/library/"+l.base, "bash", "-c", string(script))); err != nil {
			return err
		}
	}
	if err := l.compose(ctx, "--file", testdata+"first-start.yaml", "up", "--detach"); err != nil {
		return err
	}
	if err := errors.Join(l.awaitArmed(ctx, time.Now()), l.readPassword(ctx)); err != nil {
		return err
	}
	if origin == "official" {
		l.password = "app"
	}
	if _, err := l.ctl(ctx, "pair", "switchover", pairName); err != nil {
		return err
	}
	found, err := l.query(ctx, "db2", "select origin from seeded")
	return errors.Join(err, testenv.Want(found == origin, "the clone has %q instead of %q", found, origin))
}

func (l *lab) startWithoutVolume(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, l.scale(15*time.Second))
	defer cancel()
	_, err := execute(ctx, "podman", "run", "--rm", "--network=none", "--cap-add=NET_ADMIN,SYS_PTRACE",
		"localhost/witnessd-"+l.name, "--witness=w1", "--partner=db2")
	return testenv.Want(strings.Contains(fmt.Sprint(err), "is an anonymous volume"), "got %v", err)
}
