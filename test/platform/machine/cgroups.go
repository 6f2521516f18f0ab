//go:build linux

package main

import (
	"context"
	"fmt"
)

const databaseScope = "witness-agent-databases.scope"

// checkCgroups follows a server out of the agent's cgroup. A limit on the unit keeps it there at first, as an earlier
// release does. It then moves while it has many sessions and forks more, and its host still switches over at shutdown.
func checkCgroups(ctx context.Context, l *testbed) error {
	_, h, err := l.currentHosts(ctx)
	if err != nil {
		return err
	}
	const (
		server = "$(pgrep -ox postgres)"
		units  = "ps -o unit= -C postgres | sort -u"
		limit  = "systemctl set-property --runtime witness-agent MemoryMax="
		bench  = "systemd-run -q --uid=postgres --unit=%s pgbench -n -c %d -T 600 -f /tmp/sleep.sql %s postgres\n"
	)
	isIn := func(unit string) string { return `[ "$(` + units + `)" = ` + unit + ` ]` }
	if err := h.waitFor(ctx, isIn(databaseScope)); err != nil {
		return err
	}
	if _, err := h.run(ctx, "! systemctl stop "+databaseScope+" && "+limit+"64G && kill -INT "+server); err != nil {
		return err
	}
	if err := h.waitFor(ctx, isIn("witness-agent.service")+" && pg_isready -q"); err != nil {
		return err
	}
	if err := h.waitFor(ctx, "witness-agent doctor | grep -q 'cgroups.*MemoryMax'"); err != nil {
		return err
	}
	pid, err := h.run(ctx, "echo 'select pg_sleep(0.3)' >/tmp/sleep.sql\n"+
		fmt.Sprintf(bench, "idle", 60, "--rate=1")+fmt.Sprintf(bench, "forking", 10, "--connect")+"echo "+server)
	if err != nil {
		return err
	}
	if err := h.waitFor(ctx, "[ $(pgrep -cx postgres) -gt 60 ]"); err != nil {
		return err
	}
	if _, err := h.run(ctx, limit+"infinity && systemctl restart witness-agent"); err != nil {
		return err
	}
	if err := h.waitFor(ctx, isIn(databaseScope)); err != nil {
		return err
	}
	const stopClients = "systemctl -q is-active idle && systemctl stop idle forking"
	if err := h.expectOutput(ctx, stopClients+" && echo "+server, pid); err != nil {
		return err
	}
	if omit, err := h.readCgroupAttr("system.slice/"+databaseScope, "user.oomd_omit"); err != nil || omit != "1" {
		return fmt.Errorf("%s: systemd-oomd may kill the databases: their mark is %q: %w", h.name, omit, err)
	}
	if _, err := l.readArmedState(ctx); err != nil {
		return err
	}
	if err := switchOver(ctx, l); err != nil {
		return err
	}
	if _, err := l.readArmedState(ctx); err != nil {
		return err
	}
	return l.rebootWithSwitchover(ctx, h)
}
