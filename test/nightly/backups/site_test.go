//go:build linux && long

package backups

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/test/postgrestest"
)

// site is a pair and a directory for its backup tool.
type site struct {
	*lab.GuideLab
	bin, dir string // PostgreSQL's binaries; the tool's files
}

func startSite(t *testing.T, outside bool) *site {
	need.Root(t, "running backup tools as the database's user")
	s := &site{bin: postgrestest.Require(t)}
	s.GuideLab = lab.StartGuide(t, "postgres", lab.Spec{Setup: lab.Setup{SmallSegments: true, Outside: outside}})
	s.dir = filepath.Join(s.Fleet.Dir(), "backups")
	s.Check(postgrestest.OwnDir(s.dir, postgrestest.OSUser()))
	s.StartWriters()
	return s
}

// readBlock returns an example from the guide, with pairs of old and new text replaced.
func (s *site) readBlock(heading, language string, replace ...string) string {
	return strings.NewReplacer(replace...).Replace(lab.GuideBlock(s.T, "backups.md", heading, language))
}

// readKeys returns the postgres section of an example from the guide.
func (s *site) readKeys(heading string) string {
	_, keys, _ := strings.Cut(s.readBlock(heading, "yaml", "\n      ", "\n"), "postgres:\n")
	return keys
}

func dataDir(h *lab.Host) string { return h.Path(lab.DataDir) + "/data" }

func configFile(h *lab.Host) string {
	if h.Made.Outside {
		return h.Path(lab.ConfigDir) + "/postgresql.conf"
	}
	return dataDir(h) + "/postgresql.conf"
}

func portOf(h *lab.Host) string { return h.Database[strings.LastIndex(h.Database, ":")+1:] }

func (s *site) backRestConfig(h *lab.Host) string { return filepath.Join(s.dir, h.Name+".conf") }

// command prepares a shell command of the database's user on a host. No tool reads this machine's configuration.
func (s *site) command(h *lab.Host, line string) *exec.Cmd {
	user := postgrestest.OSUser()
	cmd := exec.CommandContext(s.Context(), "setpriv", "--reuid", user, "--regid", user, "--clear-groups", "sh", "-ec", line)
	cmd.Dir, cmd.SysProcAttr = s.dir, &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.Env = []string{
		"PATH=" + s.bin + ":/usr/bin:/bin", "HOME=" + s.dir, "PGBACKREST_CONFIG=" + s.backRestConfig(h),
		"PGHOST=" + h.Path(lab.SocketDir), "PGPORT=" + portOf(h),
	}
	return cmd
}

// runScript runs commands, one on each line, and returns the output of the last.
func (s *site) runScript(h *lab.Host, script string) (output string) {
	s.Helper()
	pgCtl := fmt.Sprintf(`pg_ctl -D %[1]s -l %[1]s.log -o "-k $PGHOST -p $PGPORT -c config_file=%s"`, dataDir(h), configFile(h))
	script = strings.NewReplacer("sudo -u postgres ", "", "pg_ctlcluster 15 main", pgCtl).Replace(script)
	for line := range strings.SplitSeq(script, "\n") {
		if args, ok := strings.CutPrefix(line, "witnessctl "); ok {
			output = s.Ctl(args)
			continue
		}
		out, err := s.command(h, line).CombinedOutput()
		if output = string(out); err != nil {
			s.Fatalf("%s: %v\n%s", line, err, out)
		}
	}
	return output
}

// configureAgents restarts the agents with more keys.
func (s *site) configureAgents(yaml func(*lab.Host) string) {
	for _, h := range s.Pair.Hosts {
		s.Check(h.AddEngineConfig(yaml(h)))
		h.KillAgent()
		s.Check(h.Start())
	}
	// By the last reports of the killed agents, the pair is ready although the new ones have checked nothing yet.
	restarted := time.Now()
	s.Await("the new agents report", func() error {
		elapsed := time.Since(restarted)
		p, err := s.Fleet.Get(s.Context(), lab.PairName)
		for _, h := range p.GetHosts() {
			if h.GetAge().AsDuration() >= elapsed {
				return fmt.Errorf("%s has not reported since its restart", h.GetHost())
			}
		}
		return err
	})
}

// awaitRoles waits until the pair is armed and accepts writes.
func (s *site) awaitRoles() (primary, mirror *lab.Host) {
	s.Await("the pair has a primary", func() (err error) {
		s.AwaitArmed()
		primary, mirror, err = s.Pair.Primary()
		return err
	})
	s.AwaitWrites(primary)
	return primary, mirror
}

// fillSegments completes WAL segments that hold the writers' commits, and returns the name of the last.
func (s *site) fillSegments(h *lab.Host, count int) (last string) {
	for range count {
		s.AwaitWrites(h)
		last = s.Query(h, "select pg_walfile_name(pg_switch_wal())")
	}
	return last
}
