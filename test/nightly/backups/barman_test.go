//go:build linux && long

package backups

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/need"
)

// TestBarman restores a backup with WAL that was streamed across two failovers.
func TestBarman(t *testing.T) {
	need.Program(t, "barman")
	s := startSite(t, false)
	const heading = "Stream WAL to Barman"
	s.configureAgents(func(*lab.Host) string { return s.readKeys(heading) })
	a, b := s.awaitRoles()
	s.Ctl("pair configure sales --set wal_keep_size=0")
	s.AwaitReport("backup_slot_behind", true)
	config := fmt.Sprintf("[barman]\nbarman_user = postgres\nbarman_home = %[1]s\nlog_file = %[1]s/barman.log\n", s.dir) +
		s.readBlock(heading, "ini", "db1,db2", "127.0.0.1,127.0.0.1", "5432", portOf(a)+","+portOf(b),
			"user=barman", "user=postgres", "user=streaming_barman", "user=postgres")
	s.Check(os.WriteFile(s.dir+"/.barman.conf", []byte(config), 0o644))
	stop := s.startReceiver(a)
	s.runScript(a, "barman backup sales --wait")
	s.AwaitReport("backup_slot_behind", false)

	t.Log("fail over while Barman is behind, and only the slot's copy retains its WAL")
	stop()
	s.fillSegments(a, 4)
	s.Query(a, "checkpoint")
	s.AwaitValue(b, "select pg_last_wal_replay_lsn() >= '"+s.Query(a, "select pg_current_wal_lsn()")+"'", "t")
	s.Query(b, "checkpoint")
	s.AwaitArmed()
	a.Kill()
	s.AwaitWrites(b)
	stop = s.startReceiver(b)
	s.Check(a.Start())
	s.AwaitArmed()
	s.AwaitValue(a, "select restart_lsn >= '"+s.Query(b, "select pg_switch_wal()")+"'"+barmanSlot, "t")

	t.Log("fail over while Barman is ahead")
	s.Ctl("pair set sales --mirror-timeout 30s")
	s.AwaitArmed()
	s.runScript(b, "kill -STOP "+s.Query(b, "select pid from pg_stat_replication where sync_state = 'sync'"))
	const skip = "select pg_create_restore_point('unconfirmed'); select pg_switch_wal();"
	s.AwaitValue(b, "select write_lsn >= '"+s.Query(b, skip+skip)+"' from pg_stat_replication where sync_state = 'async'", "t")
	b.Kill()
	stop()
	s.AwaitWrites(a)
	if out, _ := s.command(a, "timeout 60 barman receive-wal sales").CombinedOutput(); !bytes.Contains(out, []byte("not in this server's history")) {
		t.Fatalf("the receiver was not ahead: %s", out)
	}
	s.runScript(a, s.readBlock("If the receiver was ahead", "sh", "/var/lib/barman", s.dir))
	s.startReceiver(a)
	s.Verify(a)
	s.awaitArchived(a)
	s.runScript(a, "barman backup sales --wait")

	there, err := s.Fleet.NewHost("restored")
	s.Check(err)
	s.runScript(there, fmt.Sprintf("barman recover sales first %[1]s --target-tli %[3]s\n%[2]s/bin/witness-agent free %[1]s "+
		"--config none.yaml\npg_ctlcluster 15 main start", dataDir(there), s.Fleet.Dir(),
		s.Query(a, "select timeline_id from pg_control_checkpoint()")))
	s.AwaitRows(there)
}

const barmanSlot = " from pg_replication_slots where slot_name = 'barman'"

// startReceiver does what "barman cron" does, but with a process that ends with the test.
func (s *site) startReceiver(primary *lab.Host) (stop func()) {
	var output strings.Builder
	cmd := s.command(primary, "barman receive-wal sales")
	cmd.Stdout, cmd.Stderr = &output, &output
	s.Check(cmd.Start())
	stop = sync.OnceFunc(func() {
		_, _ = cmd.Cancel(), cmd.Wait()
		s.Log(output.String())
	})
	s.Cleanup(stop)
	s.AwaitValue(primary, "select active"+barmanSlot, "t")
	s.awaitArchived(primary)
	return stop
}

// awaitArchived waits until Barman has stored all WAL that the primary has written so far.
func (s *site) awaitArchived(primary *lab.Host) {
	s.runScript(primary, "barman switch-wal sales --force --archive --archive-timeout 120")
}
