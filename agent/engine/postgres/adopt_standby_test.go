//go:build linux

package postgres

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
)

// TestAdoptStandby checks that a standby that was set up by hand joins without a restart if it can, and is then as safe
// to promote as any mirror.
func TestAdoptStandby(t *testing.T) {
	t.Parallel()
	for setting, restarted := range map[string]bool{"recovery_min_apply_delay = '1h'": false, "recovery_target_name = 'x'": true} {
		t.Run(setting, func(t *testing.T) {
			t.Parallel()
			a, b := newHosts(t)
			copyDir(t, a.cfg.DataDir, b.cfg.DataDir)
			a.startedByHand("synchronous_standby_names = old")
			check(t, os.WriteFile(b.inst.Path(pgconf.StandbySignal), nil, 0o666))
			check(t, appendText(b.inst.Path(pgconf.AutoConf), setting+"\nwal_log_hints = on\n"+
				"primary_conninfo = 'host=127.0.0.1 application_name=old port="+a.inst.ListenPort()+"'\n"))
			b.byHand("-w", "-o", b.handOptions(), "start")
			before := b.awaitState("a standby", func(s engine.State) bool { return s.Following })

			if err := b.Follow(timeoutContext(t, time.Second), a.asPeer(), nil); err == nil || b.inst.HasGate() {
				t.Fatalf("got %v, want the standby left alone while the primary's commits depend on it", err)
			}
			a.mustExec("create table t (n int)")

			a.becomePrimary(b)
			b.editConfig().Settings = map[string]string{"restore_command": "false"}
			if steps := b.becomeMirror(a); strings.TrimSuffix(steps, " catch-up") != "attach" {
				t.Errorf("got the steps %q, want only attach", steps)
			}
			a.mustExec("insert into t values (1)")
			check(t, appendText(b.inst.AdminFile(), "recovery_end_command = 'true'\nwork_mem = 7MB\n"))
			b.mustExec("select pg_reload_conf()")
			b.awaitState("a reload without the administrator's recovery settings", func(engine.State) bool {
				b.warnings.Expire()
				return b.queryValue(`select current_setting('work_mem') || current_setting('restore_command') ||
					current_setting('recovery_end_command')`) == "7MB"
			})
			check(t, b.Close())
			b.openEngine()
			b.becomeMirror(a)
			a.crashServer()
			b.becomePrimary(a)
			if got := b.observeState().Run != before.Run; got != restarted {
				t.Errorf("restarted: got %v, want %v", got, restarted)
			}
			if n := b.queryValue("select count(*) from t"); n != "1" {
				t.Errorf("got %s rows, want 1", n)
			}
			b.mustWait("insert into t values (2)")
		})
	}
}
