//go:build linux

package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// A row is a scenario with limits on its effect on clients.
type row struct {
	name   string
	gap    time.Duration // maximum write downtime
	quiet  bool          // no disconnect, and no change of primary or epoch
	first  bool          // there is no pair before it
	once   bool          // it cannot be repeated
	last   bool          // there is no pair after it
	engine string        // the only engine that it applies to; empty: all
	do     func(context.Context, *testbed) error
}

const (
	unnoticed  = 300 * time.Millisecond
	crash      = 1200 * time.Millisecond // the mirror takes over at once
	hostLost   = 4 * time.Second         // the mirror takes over after a lease
	startAgain = 6 * time.Second         // the same host serves again when its server has started
)

// moveRow separates the rows for three machines from those for dedicated nodes.
const moveRow = "move"

var rows = slices.Concat(
	[]row{
		{name: "setup", gap: time.Second, quiet: true, first: true, do: setUp},
		{name: "adopted", gap: handedOver, once: true, do: rebootAdopted}, // before any row that restarts a server
	},
	threeMachineRows(),
	[]row{{name: moveRow, gap: unnoticed, quiet: true, once: true, do: moveNodes}},
	shutdownRows, otherRows)

var otherRows = []row{
	{name: "units", gap: unnoticed, quiet: true, do: checkUnits},
	{name: "cgroups", gap: hostLost, engine: "postgres", do: checkCgroups},
	{name: "restart", gap: unnoticed, quiet: true, do: restartAgents},
	{name: "gate", gap: unnoticed, quiet: true, engine: "postgres", do: restartGates},
	{name: "watchdog", gap: startAgain, do: freezeAgent},
	{name: "kill", gap: unnoticed, quiet: true, do: killAgent},
	{name: "upgrade", gap: unnoticed, quiet: true, do: upgradePackages},
	{name: "nodes", gap: unnoticed, quiet: true, do: rebootNodes},
	{name: "by-hand", gap: hostLost, engine: "postgres", do: startByHand},
	{name: "switchover", gap: crash, do: switchOver},
	{name: "habits", gap: unnoticed, quiet: true, engine: "postgres", do: checkSystemctl},
	{name: "habits", gap: unnoticed, quiet: true, engine: "mariadb", do: checkMariaDBUnit},
	// After a switchover no server is in Debian's own unit any more.
	{name: "server", gap: unnoticed, quiet: true, engine: "postgres", do: upgradeServer},
	{name: "remove", gap: unnoticed, quiet: true, last: true, do: removeAgent},
	{name: "ordinary", gap: time.Minute, last: true, do: rebootOrdinary},
	{name: "rpm", gap: unnoticed, quiet: true, last: true, do: checkRPM},
}

// selectRows returns the named rows, and those that install their layout.
func selectRows(only, database string) ([]row, error) {
	rows := slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return r.engine != "" && r.engine != database })
	all, names := namesOf(rows), strings.Split(only, ",")
	switch only {
	case "":
		return rows, nil
	case "none":
		return nil, nil
	case shutdownGroup:
		names = append(namesOf(shutdownRows), "adopted")
	case threeGroup:
		names = append(namesOf(threeMachineRows()), moveRow)
	}
	for _, name := range names {
		if at := slices.Index(all, name); at < 0 {
			return nil, fmt.Errorf("unknown row %s: use one of %s", name, strings.Join(all, ", "))
		} else if at > slices.Index(all, moveRow) {
			names = append(names, moveRow)
		}
	}
	return slices.DeleteFunc(rows, func(r row) bool { return !r.first && !slices.Contains(names, r.name) }), nil
}

func namesOf(rows []row) (names []string) {
	for _, r := range rows {
		names = append(names, r.name)
	}
	return names
}

// repeatRows repeats each repeatable row.
func repeatRows(rows []row, times int) []row {
	var all []row
	for _, r := range rows {
		if r.first || r.last || r.once {
			all = append(all, r)
			continue
		}
		all = append(all, slices.Repeat([]row{r}, times)...)
	}
	return all
}

// currentHosts returns the pair's hosts by their current roles.
func (l *testbed) currentHosts(ctx context.Context) (primary, mirror *host, err error) {
	now, err := l.readState(ctx)
	if err != nil {
		return nil, nil, err
	}
	return l.hosts[now.Primary], l.hosts[now.Mirror], nil
}

// waitFor waits for a command on the host to succeed.
func (h *host) waitFor(ctx context.Context, command string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	output, err := h.run(ctx, "until "+command+"; do sleep 0.05; done")
	if err != nil {
		return fmt.Errorf("%s: timed out: %s: %w: %s", h.name, command, err, output)
	}
	return nil
}

// expectOutput returns an error unless the command prints want.
func (h *host) expectOutput(ctx context.Context, command, want string) error {
	output, err := h.run(ctx, command)
	if err != nil {
		return err
	}
	if output != want {
		return fmt.Errorf("%s: %s printed %q, want %q", h.name, command, output, want)
	}
	return nil
}

// checkUnits checks that no unit has failed, and that systemd-oomd spares the agent.
func checkUnits(ctx context.Context, l *testbed) error {
	for name, h := range l.hosts {
		if err := h.expectOutput(ctx, "systemctl --failed --quiet --no-legend list-units", ""); err != nil {
			return err
		}
		if !slices.Contains(databases, name) {
			continue
		}
		// Where systemd-oomd looks for it.
		omit, err := h.readCgroupAttr("system.slice/witness-agent.service", "user.oomd_omit")
		if err != nil || omit != "1" {
			return fmt.Errorf("%s: systemd-oomd may kill the agent and its databases: its mark is %q: %w", name, omit, err)
		}
	}
	return nil
}

func restartAgents(ctx context.Context, l *testbed) error {
	for _, name := range databases {
		if _, err := l.hosts[name].run(ctx, "systemctl restart witness-agent"); err != nil {
			return err
		}
	}
	return nil
}

// freezeAgent suspends the primary's agent. systemd restarts it when most of the lease is over. On a busy machine
// the new agent may be too late to renew the lease, and the database is fenced.
func freezeAgent(ctx context.Context, l *testbed) error { return l.signalAgent(ctx, "STOP") }

// killAgent kills the primary's agent. systemd restarts it before the database would be fenced.
func killAgent(ctx context.Context, l *testbed) error { return l.signalAgent(ctx, "KILL") }

// signalAgent sends the primary's agent a signal and waits until systemd has started another.
func (l *testbed) signalAgent(ctx context.Context, signal string) error {
	primary, _, err := l.currentHosts(ctx)
	if err != nil {
		return err
	}
	const count = "systemctl show --value -p NRestarts witness-agent"
	before, err := primary.run(ctx, count+"; systemctl kill --kill-who=main --signal="+signal+" witness-agent")
	if err != nil {
		return err
	}
	return primary.waitFor(ctx, "[ $("+count+") -gt "+before+" ] && systemctl -q is-active witness-agent")
}

// upgradePackages installs a later release on every machine, one after the other.
func upgradePackages(ctx context.Context, l *testbed) error {
	primary, mirror, err := l.currentHosts(ctx)
	if err != nil {
		return err
	}
	// Repackage the same binaries with a version that increases on every run.
	if _, err := l.runScript(ctx, `rm -rf later; mkdir later && cp release/*.deb later && cd later
		for deb in *.deb; do
			ar x $deb control.tar.gz && mkdir control && tar -xzf control.tar.gz -C control
			sed -i 's/^Version: .*/&.'$(date +%s)'/' control/control
			tar -czf control.tar.gz -C control . && ar r $deb control.tar.gz && rm -r control control.tar.gz
		done`); err != nil {
		return err
	}
	for _, name := range slices.Concat(nodes, []string{mirror.name, primary.name}) {
		program := "witnessd"
		if name == mirror.name || name == primary.name {
			program = "witness-agent"
		}
		_, err := l.runScript(ctx, fmt.Sprintf(`ssh root@%[1]s "rm -f /tmp/*.deb"
			scp -q later/witnessctl_*.deb later/%[2]s_*.deb root@%[1]s:/tmp/
			ssh root@%[1]s 'apt-get -qq install /tmp/*.deb' >/dev/null
			version=$(dpkg-deb -f later/%[2]s_*.deb Version)
			[ "$(ssh root@%[1]s "dpkg-query -W -f '\${Version}' %[2]s")" = "$version" ]`, name, program))
		if err != nil {
			return err
		}
		if err := l.caughtUp(ctx); err != nil {
			return err
		}
	}
	return nil
}

func rebootNodes(ctx context.Context, l *testbed) error {
	for _, name := range nodes {
		if err := l.rebootNode(ctx, l.hosts[name]); err != nil {
			return err
		}
	}
	return nil
}

func (l *testbed) rebootNode(ctx context.Context, h *host) error {
	if err := h.reboot(ctx); err != nil {
		return err
	}
	return l.caughtUp(ctx)
}

// startByHand stops the primary's agent, so that its database is fenced. Starting the server manually must not
// create a second primary.
func startByHand(ctx context.Context, l *testbed) error {
	primary, mirror, err := l.currentHosts(ctx)
	if err != nil {
		return err
	}
	if _, err := primary.run(ctx, "systemctl stop witness-agent"); err != nil {
		return err
	}
	if err := primary.waitFor(ctx, "! pgrep -x postgres >/dev/null"); err != nil {
		return err
	}
	if _, err := l.runScript(ctx, "witnessctl pair wait "+pair+" --serving"); err != nil {
		return err
	}
	_, err = primary.run(ctx, "systemctl start postgresql postgresql@$(ls /usr/lib/postgresql)-main && pgrep -x postgres")
	if err != nil {
		return err
	}
	if _, err := l.runScript(ctx, "! pg_isready -q -t 1 -h "+primary.name); err != nil {
		return fmt.Errorf("%s accepts clients at the same time as %s: %w", primary.name, mirror.name, err)
	}
	// Local clients bypass the kernel fence, but must not be able to commit either.
	const write = "timeout 3 runuser -u postgres -- psql -qd app -c 'insert into acknowledged values (0)'"
	if output, err := primary.run(ctx, write); err == nil {
		return fmt.Errorf("%s acknowledges commits at the same time as %s: %s", primary.name, mirror.name, output)
	}
	_, err = primary.run(ctx, "systemctl start witness-agent")
	return err
}

func switchOver(ctx context.Context, l *testbed) error {
	_, err := l.runScript(ctx, "witnessctl pair switchover "+pair)
	return err
}

// upgradeServer installs PostgreSQL's package again. Its scripts restart the servers in Debian's units.
func upgradeServer(ctx context.Context, l *testbed) error {
	for _, name := range databases {
		if _, err := l.hosts[name].run(ctx, "dpkg -i /var/cache/apt/archives/postgresql-[0-9]*.deb"); err != nil {
			return err
		}
	}
	return nil
}

// removeAgent removes the agent's package. That must fail while the host is in a pair, and must leave a
// standalone database.
func removeAgent(ctx context.Context, l *testbed) error {
	primary, mirror, err := l.currentHosts(ctx)
	if err != nil {
		return err
	}
	if output, err := primary.run(ctx, "apt-get -qq remove witness-agent"); err == nil {
		return fmt.Errorf("the package was removed although %s is in a pair: %s", primary.name, output)
	}
	l.ordinary, l.spare = primary, mirror
	if _, err := l.runScript(ctx, "witnessctl pair remove "+pair); err != nil {
		return err
	}
	for _, h := range []*host{mirror, primary} {
		if err := h.waitFor(ctx, "! ls /var/lib/witness-agent/*.epoch >/dev/null 2>&1"); err != nil {
			return err
		}
		if _, err := h.run(ctx, "apt-get -qq remove witness-agent"); err != nil {
			return err
		}
	}
	return nil
}

// rebootOrdinary checks that the database starts at boot after the agent was removed.
func rebootOrdinary(ctx context.Context, l *testbed) error {
	if err := l.ordinary.reboot(ctx); err != nil {
		return err
	}
	return l.ordinary.waitFor(ctx, l.engine.ping)
}

// checkRPM installs, upgrades and removes the RPM packages. Their scripts also run on Debian.
func checkRPM(ctx context.Context, l *testbed) error {
	const pid = "systemctl show --value -p MainPID witness-agent"
	if _, err := l.runScript(ctx, "scp -q release/*.rpm root@"+l.spare.name+":/tmp/"); err != nil {
		return err
	}
	_, err := l.spare.run(ctx, `set -e; cd /tmp
		rpm -i --nodeps *.rpm
		(! systemctl -q is-enabled witness-agent)
		systemctl enable --now witness-agent
		before=$(`+pid+`)
		rpm -U --nodeps --force *.rpm
		systemctl -q is-active witness-agent
		[ $(`+pid+`) != $before ]
		rpm -e witness-agent witnessd witnessctl
		(! pgrep -x witness-agent)
		[ ! -e /usr/bin/witness-agent ] && [ -d /etc/witnessd ]`)
	return err
}
