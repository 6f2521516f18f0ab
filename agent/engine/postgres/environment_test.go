//go:build linux

package postgres

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
)

// TestEnvironmentKept: a server that the agent starts has the variables of all three sources.
func TestEnvironmentKept(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t, func(c *Config) {
		c.Environment = map[string]string{"ADOPTED": "adopted", "FILE": "adopted", "KEY": "adopted", "NOTIFY_SOCKET": "/none"}
	})
	a.byHand("-w", "-o", a.handOptions(), "start")
	check(t, a.Engine.Close())
	a.cfg.Environment = map[string]string{"KEY": "key"}
	a.openEngine()
	check(t, os.WriteFile(a.inst.Path("environment"), []byte("FILE = 'file'\nKEY = 'file'\n"), 0o644))
	check(t, a.Stop(timeoutContext(t, eventTimeout)))
	a.becomePrimary(b)

	r, err := a.currentRun()
	check(t, err)
	got, err := dbuser.ProcessEnvironment(r.PID)
	check(t, err)
	for name, want := range map[string]string{"ADOPTED": "adopted", "FILE": "file", "KEY": "key",
		"PG_GRANDPARENT_PID": ""} {
		if got[name] != want {
			t.Errorf("%s is %q, want %q", name, got[name], want)
		}
	}
	environ, err := os.ReadFile(fmt.Sprint("/proc/", r.PID, "/environ"))
	if err != nil || strings.Contains(string(environ), "LANGUAGE=") {
		t.Errorf("LANGUAGE overrides lc_messages: %q, %v", environ, err)
	}
	if all := strings.Join(a.inst.Environment(), " "); strings.Contains(all, "NOTIFY_SOCKET") {
		t.Errorf("systemd's variable is passed on: %s", all)
	}
}
