//go:build linux

package postgres

import (
	"os"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/doctor"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/slots"
)

// awaitSlotLimit waits until the limit in force comes from a file, and returns it in bytes.
func (h *host) awaitSlotLimit(file string) int64 {
	h.t.Helper()
	const from = " from pg_settings where name = 'max_slot_wal_keep_size'"
	h.awaitState("the limit of "+file, func(engine.State) bool {
		h.expireWarnings()
		return strings.HasSuffix(h.queryValue("select sourcefile"+from), "/"+file)
	})
	return int64(parseNumber(h.t, h.queryValue("select setting"+from))) << 20
}

func TestAdoptedSlotLimitFollowsDisk(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	a.startedByHand()
	a.becomePrimary(b)
	r := mustRun(t, a)
	usage, err := slots.ReadUsage(t.Context(), a.inst, a.actionConn.Bind(r))
	check(t, err)
	// Other tests use the same disk.
	if got, want := a.awaitSlotLimit(pgconf.SlotsFile), usage.Limit(); !r.Adopted.Load() || got < want/2 || got > want*2 {
		t.Fatalf("the limit is %d, want about %d; adopted: %t", got, want, r.Adopted.Load())
	}

	t.Log("release 0.5.0 has adopted the server")
	a.editConfig()
	text, err := os.ReadFile(a.inst.Path(postmaster.AdoptedFile))
	check(t, err)
	former := strings.Replace(string(text), pgconf.IncludeSlots, "max_slot_wal_keep_size = '8GB'\n", 1)
	check(t, os.WriteFile(a.inst.Path(postmaster.AdoptedFile), []byte(former), 0o600))
	check(t, os.Remove(a.inst.Path(pgconf.SlotsFile)))
	a.reloadUntilLimit("8GB")
	a.awaitSlotLimit(pgconf.SlotsFile)

	t.Log("the administrator's value wins, although the agent's files come last")
	text, err = os.ReadFile(a.inst.Path("postgresql.conf"))
	check(t, err)
	check(t, os.WriteFile(a.inst.Path("postgresql.conf"), append([]byte("max_slot_wal_keep_size = 8GB\n"), text...), 0o600))
	if got := a.awaitSlotLimit("postgresql.conf"); got != 8<<30 {
		t.Errorf("the limit is %d, want 8 GB", got)
	}
}

// TestFixedSlotLimitIsReplaced starts from the files that doctor --fix of release 0.5.0 left.
func TestFixedSlotLimitIsReplaced(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	check(t, appendText(a.inst.Path("postgresql.conf"),
		"max_slot_wal_keep_size = -1\ninclude_if_exists '"+a.inst.Path(doctor.NeedsName)+"'\n"))
	check(t, os.WriteFile(a.inst.Path(doctor.NeedsName), []byte("# Written by witness-agent doctor --fix\n"+
		"max_slot_wal_keep_size = '8GB'\nmax_wal_senders = '12'\n"), 0o644))
	check(t, os.Chown(a.inst.Path(doctor.NeedsName), a.user.UID, a.user.GID))
	a.becomePrimary(b)
	a.reloadUntilLimit("8GB")
	a.awaitSlotLimit(pgconf.SlotsFile)
	if got := pgconf.ReadFiles(a.inst.AdminFile())["max_wal_senders"]; got != "12" {
		t.Errorf("max_wal_senders is %q, want 12", got)
	}
}

func (h *host) reloadUntilLimit(want string) {
	h.t.Helper()
	h.mustExec("select pg_reload_conf()")
	eventually(h.t, "a limit of "+want, func() error {
		if h.queryValue("show max_slot_wal_keep_size") != want {
			return os.ErrNotExist
		}
		return nil
	})
}
