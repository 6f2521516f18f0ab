//go:build linux

package postgres

import (
	"errors"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/supervisor"
)

// TestChangedSettingNotCloned lowers a limit that only recovery checks. Once it is restored, damage is cloned again.
func TestChangedSettingNotCloned(t *testing.T) {
	startLongTest(t)
	a, b := newSilentPair(t)
	limit := a.queryValue(`select min(name) from pg_settings
		where name in ('max_active_replication_origins', 'max_replication_slots')`) // The first is new in 18.
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	a.mustExec("select pg_replication_origin_create('o' || n) from generate_series(1, 8) n")
	a.mustExec("select pg_replication_origin_advance('o' || n, '0/1') from generate_series(1, 8) n")
	a.mustExec("insert into t values (0)")
	b.becomeMirror(a)
	b.awaitRows("1001")
	check(t, b.Stop(timeoutContext(t, eventTimeout)))

	b.restartEngine()
	b.editConfig().Settings = map[string]string{"log_destination": "", limit: "4"}
	b.observeState() // The agent needs one to call Follow.
	clones, err := b.climbLadder(a)
	if clones != 0 || !errors.Is(err, supervisor.ErrRepairBlocked) || !strings.Contains(err.Error(), limit+" changed") ||
		!strings.Contains(err.Error(), "pair reclone") {
		t.Fatalf("%d clones, and then %v", clones, err)
	}

	b.editConfig().Settings = map[string]string{"log_destination": "csvlog", "work_mem": "7MB"}
	b.runShell("echo garbage > backup_label")
	if clones, err := b.climbLadder(a); clones != 1 || err != nil {
		t.Fatalf("%d clones of a damaged copy, and then %v", clones, err)
	}
}
