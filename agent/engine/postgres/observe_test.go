//go:build linux

package postgres

import (
	"os"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
)

// TestReplayed checks that a mirror reports its flush and replay positions separately.
func TestReplayed(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	reader := b.newClient()
	reader.mustExec("select pg_wal_replay_pause()")
	a.mustExec("create table later (n int)") // acknowledged: it is on the mirror's disk
	paused := b.awaitState("received and not replayed", func(s engine.State) bool {
		return s.Replayed.Offset > 0 && s.Replayed.Offset < s.Position.Offset
	})
	if paused.Replayed.Timeline != paused.Position.Timeline {
		t.Errorf("replayed %v of %v", paused.Replayed, paused.Position)
	}
	reader.mustExec("select pg_wal_replay_resume()")
	b.awaitState("all replayed", func(s engine.State) bool { return s.Replayed == s.Position })
	if got := a.observeState(); got.Replayed != (engine.Position{}) {
		t.Errorf("a primary reports the replay position %v", got.Replayed)
	}
}

// TestObserveRefusedLogin checks that a server that rejects the agent's login counts as running, with the state
// from its files.
func TestObserveRefusedLogin(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	for _, h := range []*host{a, b} {
		c := h.newClient()
		name := c.queryValue("show hba_file")
		check(t, os.WriteFile(name, []byte("local all all reject\nhost all all all trust\n"), 0o600))
		c.mustExec("select pg_reload_conf()")
		c.mustExec("select pg_terminate_backend(pid) from pg_stat_activity where application_name like 'witness-agent%'")
	}
	for h, role := range map[*host]engine.Role{a: engine.RolePrimary, b: engine.RoleMirror} {
		s := h.awaitState("is refused", func(s engine.State) bool { return s.Refused != "" })
		if !s.Running || s.Run == "" || s.Role != role || s.Promotable || !strings.Contains(warningText(s), "pg_hba.conf") {
			t.Errorf("%s: %+v", h.name, s)
		}
	}
}
