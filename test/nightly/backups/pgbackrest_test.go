//go:build linux && long

package backups

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/need"
)

func TestPgBackRest(t *testing.T) {
	need.Program(t, "pgbackrest")
	for name, outside := range map[string]bool{"Debian": true, "RedHat": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startSite(t, outside)
			s.setUpBackRest()
			a, b := s.awaitRoles()
			s.runSchedule(1)

			t.Log("clone the mirror and a new replica from the backup")
			s.fillSegments(a, 2)
			s.runScript(b, s.readBlock("Reclone a standby", "sh", "db2", b.Name))
			s.checkRestored(b)
			if !outside { // A new host has no configuration outside its data.
				s.addReplica()
			}
			s.AwaitArmed()

			t.Log("lose a primary that is behind with archiving")
			s.Query(a, "alter system set archive_command = 'false'")
			s.Query(a, "select pg_reload_conf()")
			unarchived := s.fillSegments(a, 3)
			s.AwaitWrites(a)
			s.AwaitArmed()
			a.Kill()
			s.Await("the new primary archives "+unarchived, func() error {
				s.fillSegments(b, 1)
				return s.command(b, "pgbackrest --stanza=sales archive-get "+unarchived+" $PWD/segment").Run()
			})
			s.Check(a.Start())
			s.AwaitArmed()
			s.Query(a, "alter system reset archive_command")

			t.Log("restore the first backup, across the failover, to before a mistake")
			s.Verify()
			target := s.Query(b, "select clock_timestamp()")
			s.Query(b, "drop table acknowledged")
			s.runSchedule(2)
			s.runScript(b, s.readBlock("Restore the pair to a point in time", "sh", "2026-06-01 09:30:00+00", target))
			s.AwaitValue(b, "select not pg_is_in_recovery()", "t")
			s.runScript(b, s.readBlock("Create the pair again", "sh", "db1", b.Name, "db2", a.Name))
			s.Verify()
			s.AwaitReport("saved_data", true)
			s.AwaitArmed()
			b.Kill()
			s.AwaitValue(a, "insert into acknowledged values (-1) returning true", "t")
			s.Verify(a)
		})
	}
}

func (s *site) setUpBackRest() {
	s.configureAgents(s.configureBackRest)
	for _, h := range s.Pair.Hosts {
		text, err := os.ReadFile(configFile(h))
		s.Check(err)
		s.Check(os.WriteFile(configFile(h), append(text, s.readBlock("Set up pgBackRest", "conf")+"\n"...), 0o600))
	}
	primary, _ := s.awaitRoles()
	s.runScript(primary, s.readBlock("Set up pgBackRest", "sh"))
}

// configureBackRest writes a host's pgbackrest.conf, and returns the keys for its agent.
func (s *site) configureBackRest(h *lab.Host) string {
	text := s.readBlock("Set up pgBackRest", "ini", "/mnt/backups", s.dir+"/repo", "/var/lib/postgresql/15/main", dataDir(h))
	text += fmt.Sprintf("\npg1-port=%s\npg1-socket-path=%[2]s\nlock-path=%[2]s\nspool-path=%[2]s\n"+
		"log-level-file=off\ncompress-type=lz4\n", portOf(h), h.Path(lab.SocketDir))
	s.Check(os.WriteFile(s.backRestConfig(h), []byte(text), 0o644))
	return s.readKeys("Clone from a backup") + "\nenvironment: {PGBACKREST_CONFIG: " + s.backRestConfig(h) + "}"
}

// runSchedule runs the scheduled command on both hosts, and counts the backups.
func (s *site) runSchedule(want int) {
	for _, h := range s.Pair.Hosts {
		s.runScript(h, s.readBlock("Schedule backups", "sh"))
	}
	if info := s.runScript(s.Pair.Hosts[0], "pgbackrest --stanza=sales info"); strings.Count(info, " backup: ") != want {
		s.Fatalf("want %d backups, got %s", want, info)
	}
}

func (s *site) checkRestored(h *lab.Host) {
	s.Helper()
	if label := s.runScript(h, "cat "+dataDir(h)+"/backup_label.old"); !strings.Contains(label, "pgBackRest") {
		s.Fatalf("%s was not cloned from the backup: %s", h.Name, label)
	}
}

func (s *site) addReplica() {
	h, err := s.Fleet.NewHost("replica")
	s.Check(err)
	s.Check(errors.Join(h.AddEngineConfig(s.configureBackRest(h)), h.Start()))
	s.RetryCtl("replica add sales --host replica=db --wait")
	s.checkRestored(h)
	reclone(s.GuideLab, h)
	s.checkRestored(h)
}
