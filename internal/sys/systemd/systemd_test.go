package systemd

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/procfs"
)

// test/platform/machine runs this package against the real systemd.

func TestUnitIn(t *testing.T) {
	for want, groups := range map[string][]procfs.Cgroup{
		"postgresql@15-main.service": {{Path: "/system.slice/system-postgresql.slice/postgresql@15-main.service"}},
		"session-3.scope":            {{Path: "/user.slice/user-0.slice/session-3.scope"}},
		"user@26.service":            {{Path: "/user.slice/user-26.slice/user@26.service/app.slice/db.service"}},
		"mariadb.service": {
			{Controllers: []string{"cpu"}, Path: "/system.slice/other.service"},
			{Controllers: []string{"name=systemd"}, Path: "/system.slice/mariadb.service"},
			{Path: "/"},
		},
		"": {{Path: "/"}},
	} {
		if got := unitIn(groups); got != want {
			t.Errorf("%v: got %q, want %q", groups, got, want)
		}
	}
}

func TestShuttingDown(t *testing.T) {
	for state, want := range map[string]bool{"stopping": true, "degraded": false, "starting": false, "": false} {
		m := Manager{run: func(context.Context, string, ...string) (string, error) {
			return state, errors.New("exit status 1")
		}}
		if got, err := m.ShuttingDown(t.Context()); got != want || (err != nil) != (state == "") {
			t.Errorf("%q: got %t, %v", state, got, err)
		}
	}
}

func TestStopFirst(t *testing.T) {
	const own = "witness-agent.service"
	var started []string
	answers := map[string]string{"show": "shutdown.target cyclic.service"}
	m := Manager{unit: own, run: func(_ context.Context, program string, args ...string) (string, error) {
		if program == "systemd-run" {
			started = args
		}
		return answers[args[0]], nil
	}}
	stopFirst := func(unit string) error {
		started = nil
		return m.StopFirst(t.Context(), unit, []string{"/srv/my data"})
	}

	err := stopFirst("mariadb.service")
	for _, want := range []string{"Before=" + own, "After=mariadb.service", `RequiresMountsFor="/srv/my data"`} {
		if err != nil || !slices.Contains(started, "--property="+want) {
			t.Errorf("no %s in %q: %v", want, started, err)
		}
	}
	if err := stopFirst(own); err != nil || started == nil || strings.Contains(strings.Join(started, " "), "After=") {
		t.Errorf("a server in the agent's own unit: %q, %v", started, err)
	}
	if err := stopFirst("cyclic.service"); err == nil || started != nil {
		t.Errorf("an ordering cycle was not refused: %q", started)
	}
	answers["is-active"] = "active"
	if err := stopFirst("mariadb.service"); err != nil || started != nil {
		t.Errorf("started again: %q, %v", started, err)
	}
}
