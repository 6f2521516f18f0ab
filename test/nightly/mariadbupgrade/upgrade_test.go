//go:build linux && long

package mariadbupgrade

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/mariadbtest"
)

// upgrade is a pair under writers that begins with 10.11 and with a as its primary.
type upgrade struct {
	*lab.GuideLab
	a, b             *lab.Host
	oldBase, newBase string
	installed        map[*lab.Host]string
}

func startUpgrade(t *testing.T) *upgrade {
	t.Helper()
	t.Setenv(mariadbtest.VersionVariable, "")
	u := &upgrade{oldBase: mariadbtest.Require(t), GuideLab: lab.StartGuide(t, "mariadb", lab.Spec{})}
	var err error
	u.newBase, err = mariadbtest.BaseOf("11.8")
	u.Check(err)
	u.a, u.b = u.Pair.Hosts[0], u.Pair.Hosts[1]
	u.installed = map[*lab.Host]string{u.a: u.oldBase, u.b: u.oldBase}
	u.checkVersion(u.a, "10.11")
	u.query(u.a, "create procedure app.answer() select 42; create event app.tick on schedule every 1 day do select 1")
	u.StartWriters()
	return u
}

func (u *upgrade) install(h *lab.Host, base string) error {
	u.installed[h] = base
	return h.InstallMariaDB(base)
}

// runClient runs one of MariaDB's client programs against a host's server.
func (u *upgrade) runClient(h *lab.Host, program string, args ...string) string {
	u.Helper()
	args = append([]string{"--no-defaults", "--socket=" + h.MariaDBSocket()}, args...)
	out, err := exec.CommandContext(u.Context(), filepath.Join(u.installed[h], "bin", program), args...).CombinedOutput()
	if err != nil {
		u.Fatalf("%s %v: %v\n%s", program, args, err, out)
	}
	return string(out)
}

func (u *upgrade) query(h *lab.Host, sql string) string {
	u.Helper()
	return u.runClient(h, "mariadb", "-Ne", sql)
}

func (u *upgrade) checkVersion(h *lab.Host, series string) {
	u.Helper()
	if got := u.query(h, "select version()"); !strings.Contains(got, series+".") {
		u.Fatalf("%s runs %s, want %s", h.Name, got, series)
	}
}

// follow runs a section of the guide for a host, and waits until the pair is armed.
func (u *upgrade) follow(heading string, h *lab.Host) {
	u.Helper()
	for line := range strings.SplitSeq(lab.GuideBlock(u.T, "mariadb-upgrade.md", heading, "sh"), "\n") {
		line = strings.ReplaceAll(line, "db2", h.Name)
		u.Log(line)
		switch program, args, _ := strings.Cut(line, " "); {
		case program == "witnessctl":
			u.Ctl(args)
		case line == "systemctl stop witness-agent":
			h.KillAgent()
		case line == "systemctl start witness-agent":
			u.Check(h.Start())
		case program == "apt-get":
			u.Check(u.install(h, u.newBase))
		default:
			u.runClient(h, program, strings.Fields(args)...)
		}
	}
	u.AwaitArmed()
}

func (u *upgrade) copyIDs() [2]string {
	a, errA := u.a.CopyID()
	b, errB := u.b.CopyID()
	u.Check(errors.Join(errA, errB))
	return [2]string{a, b}
}

// restartEmpty gives a host an empty data directory and the MariaDB below base.
func (u *upgrade) restartEmpty(h *lab.Host, base string) {
	u.Helper()
	dir := strings.TrimSpace(u.query(h, "select @@datadir"))
	h.Kill()
	u.AwaitReport("RIGHT_SOLE", true)
	u.Check(errors.Join(os.RemoveAll(dir), mariadbtest.OwnDir(dir), u.install(h, base), h.Start()))
}

// finish verifies that both hosts run 11.8 and have all data.
func (u *upgrade) finish() {
	u.Helper()
	u.AwaitReport("version_older", false)
	u.Verify()
	for _, h := range u.Pair.Hosts {
		u.checkVersion(h, "11.8")
		u.query(h, "call app.answer(); show create event app.tick")
	}
}

// TestRollingUpgrade follows the guide, which must need no clone.
func TestRollingUpgrade(t *testing.T) {
	u := startUpgrade(t)
	before := u.copyIDs()
	u.follow("Upgrade the mirror", u.b)
	u.follow("Switch over", u.b)
	u.AwaitWrites(u.b)
	u.AwaitReport("version_older", true)
	u.follow("Upgrade the mirror", u.a)
	u.follow("Switch over", u.a)
	u.AwaitWrites(u.a)
	u.finish()
	if u.copyIDs() != before {
		t.Error("a host was cloned")
	}
}

// TestMixedVersions fails over and clones in both directions while the versions differ, and goes back once.
func TestMixedVersions(t *testing.T) {
	u := startUpgrade(t)
	u.follow("Upgrade the mirror", u.b)
	u.FailOver(u.a, u.b)
	u.FailOver(u.b, u.a)

	for _, base := range []string{u.oldBase, u.newBase} {
		u.restartEmpty(u.b, base)
		u.AwaitArmed()
	}
	u.runClient(u.b, "mariadb-upgrade", "--skip-write-binlog")
	u.AwaitArmed()
	u.follow("Switch over", u.b)

	u.restartEmpty(u.a, u.oldBase)
	u.AwaitReport("cannot restore a backup", true)
	u.a.KillAgent()
	u.Check(errors.Join(u.install(u.a, u.newBase), u.a.Start()))
	u.AwaitArmed()
	u.finish()
}
