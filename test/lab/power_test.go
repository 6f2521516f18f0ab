//go:build linux

package lab

import (
	"errors"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/test/testenv"
)

var allPowerCuts = flag.Bool("all-power-cuts", false, "TestPowerCuts runs every situation with both engines")

func TestMachineDisk(t *testing.T) {
	need.Program(t, "mkfs.xfs")
	_, machines := newWiredNetwork(t, false, "m")
	f := &Fleet{dir: t.TempDir(), opts: Options{Namespaces: true, MachineDisks: true}}
	d, err := f.newMachineDisk(filepath.Join(f.dir, "m"))
	must(t, err)
	defer func() { _ = d.detach() }()
	write := func(name, text string, durable bool) error {
		return filesys.Replace(filepath.Join(d.at, name), []byte(text), durable)
	}
	expect := func(err error, name, want string) {
		t.Helper()
		if got, _ := os.ReadFile(filepath.Join(d.at, name)); err != nil || string(got) != want {
			t.Fatalf("%s has %q, want %q; error: %v", name, got, want, err)
		}
	}
	expect(errors.Join(write("synced", "old", true), d.snapshot(), write("synced", "new", true)), "synced", "new")
	expect(errors.Join(write("cached", "x", false), d.cutPower(machines["m"], func() error { return nil })), "cached", "")
	expect(nil, "synced", "new")
	expect(d.revert(), "synced", "old")
}

// TestPowerCuts takes the power from machines under load, and boots some from an older disk. In the end the pair must
// be armed with every acknowledged row.
func TestPowerCuts(t *testing.T) {
	requireRoot(t)
	t.Setenv("COLUMNS", "0")
	for _, engine := range []string{"postgres", "mariadb"} {
		for _, s := range []struct {
			name      string
			quickWith string // the engine with which it runs by default
			run       func(*powerLab)
		}{
			{"paused-primary-reverted", "", (*powerLab).revertPausedPrimary},
			{"all-off-primary-reverted", "postgres", (*powerLab).revertPrimaryWhileAllOff},
			{"mirror-reverted-boots-first", "", (*powerLab).bootRevertedMirrorFirst},
			{"both-off-after-attach", "mariadb", (*powerLab).cutBothAfterAttach},
			{"drained-host-reverted", "", (*powerLab).revertDrainedHost},
			{"replaced-nodes-return", "", (*powerLab).bootReplacedNodes},
			{"honest-cuts", "", (*powerLab).cutInTurn},
		} {
			if *allPowerCuts || s.quickWith == engine {
				t.Run(engine+"/"+s.name, func(t *testing.T) {
					l := newPowerLab(t, engine)
					s.run(l)
					l.expectRecovery()
					l.must(l.clients.Check(t.Context()).Err())
				})
			}
		}
	}
}

// TestPowerCutAfterCleanStop: the next boot trusts the files of a MariaDB that was shut down, so they must be on disk.
func TestPowerCutAfterCleanStop(t *testing.T) {
	requireRoot(t)
	l := newPowerLab(t, "mariadb")
	write := l.primary.engine.(*mariadbKit).clientCommand(t.Context(), "mariadb",
		"--execute=CREATE DATABASE old; CREATE TABLE old.t ENGINE=MyISAM SELECT 'payroll' AS v")
	l.must(l.primary.space.runInside(write.Run))
	hasRow := func() bool {
		rows, _ := os.ReadFile(filepath.Join(l.mirror.Path(DataDir), "data", "old", "t.MYD"))
		return strings.Contains(string(rows), "payroll")
	}
	await(t, "the row on the mirror", hasRow)
	l.ctl("pair", "pause", PairName, "--reason", "patching")
	l.writeFor(time.Second)
	stop := l.mirror.engine.(*mariadbKit).clientCommand(t.Context(), "mariadb", "--execute=SHUTDOWN")
	l.must(l.mirror.space.runInside(stop.Run))
	await(t, "the mirror to stop", func() bool { return !l.mirror.IsServerRunning() })
	l.writeFor(2 * time.Second)
	if l.must(CutPower([]*Host{l.mirror}, nil)); !hasRow() {
		t.Error("the power cut has lost the row")
	}
}

// markDelay is how long clients write after a snapshot, so that the witness has logged a later position.
const markDelay = 7 * time.Second

func (l *powerLab) revertPausedPrimary() {
	l.ctl("pair", "pause", PairName, "--reason", "patching")
	l.must(l.primary.Snapshot())
	l.writeFor(markDelay)
	l.must(CutPower([]*Host{l.primary}, nil), l.primary.Revert(), l.primary.Start())
	l.expectOlder(l.primary)
	p, err := l.Get(l.t.Context(), PairName)
	l.must(err)
	l.ctl("pair", "failover", PairName, "--force", "--accept-loss", "--epoch", strconv.FormatUint(p.GetEpoch(), 10))
	l.ctl("pair", "resume", PairName)
}

func (l *powerLab) revertPrimaryWhileAllOff() {
	reverted := l.snapshotWhileArmed(&l.primary)
	l.must(CutPower(l.hosts, l.Nodes), reverted.Revert())
	l.bootAll()
}

func (l *powerLab) bootRevertedMirrorFirst() {
	reverted := l.snapshotWhileArmed(&l.mirror)
	l.must(CutPower(l.hosts, nil), reverted.Revert(), reverted.Start())
	l.expectOlder(reverted)
	l.must(l.primary.Start())
}

// revertDrainedHost follows docs/guides/virtual-machines.md.
func (l *powerLab) revertDrainedHost() {
	h := l.primary
	l.ctl("host", "drain", h.Name)
	l.must(h.Snapshot())
	l.writeFor(markDelay)
	l.must(CutPower([]*Host{h}, nil), h.Revert())
	l.writeFor(0)
	l.must(h.Start())
	l.awaitArmed()
	l.ctl("host", "undrain", h.Name)
}

// bootReplacedNodes restores the witness on one node. The other two then return, and elect a leader of their own.
func (l *powerLab) bootReplacedNodes() {
	all, backup := l.Nodes, filepath.Join(l.dir, "backup")
	l.t.Cleanup(func() { l.Nodes = all })
	l.Nodes = all[:1]
	l.ctl("snapshot", backup)
	l.must(CutPower(nil, all), all[0].Restore(backup), all[0].Start())
	l.awaitArmed()
	l.must(all[1].Start(), all[2].Start())
	from := time.Now()
	for _, h := range l.hosts {
		h.RestartAgent()
		await(l.t, h.Name+" to leave the replaced nodes", func() bool {
			_, left := h.LogTime(from, "OLDER_GENERATION")
			return left
		})
	}
	l.writeFor(markDelay)
}

// cutBothAfterAttach strikes before the kernel has written back the mirror's new files, and while the mirror has not
// applied the last rows.
func (l *powerLab) cutBothAfterAttach() {
	if k, ok := l.mirror.engine.(*mariadbKit); ok {
		backup := k.clientCommand(l.t.Context(), "mariadb", "--execute=FLUSH TABLES WITH READ LOCK; DO SLEEP(60)")
		l.must(l.mirror.space.runInside(backup.Start))
		go func() { _ = backup.Wait() }() // the power cut kills it
	} else {
		_, err := l.mirror.SQL(l.t.Context(), "select pg_wal_replay_pause()")
		l.must(err)
	}
	l.writeFor(time.Second)
	l.must(CutPower(l.hosts, nil), l.mirror.Start())
	l.writeFor(0)
	l.must(l.primary.Start())
}

// cutInTurn loses nothing that was synced, so no step may need an operator.
func (l *powerLab) cutInTurn() {
	for _, role := range []**Host{&l.primary, &l.mirror} {
		lost := *role
		l.must(CutPower([]*Host{lost}, nil))
		l.writeFor(0)
		l.must(lost.Start())
		l.expectRecovery()
	}
	l.must(CutPower(l.hosts, l.Nodes))
	l.bootAll()
	l.expectRecovery()
	// An exposed primary reopens in place.
	l.must(CutPower([]*Host{l.mirror}, nil))
	l.writeFor(markDelay)
	l.must(CutPower([]*Host{l.primary}, nil), l.primary.Start())
	l.writeFor(0)
	l.must(l.mirror.Start())
}

// powerLab is one pair with clients that write to both hosts.
type powerLab struct {
	*Fleet
	t               *testing.T
	clients         *Clients
	primary, mirror *Host // when the pair was last seen armed
}

func newPowerLab(t *testing.T, engine string) *powerLab {
	need.Program(t, "mkfs.xfs")
	l := startLab(t, Spec{
		Options: Options{Engine: engine, Namespaces: true, MachineDisks: true},
		Setup:   Setup{SmallSegments: true},
	})
	return &powerLab{l.Fleet, t, startWriters(t, l), l.Pair.Hosts[0], l.Pair.Hosts[1]}
}

func (l *powerLab) must(errs ...error) {
	l.t.Helper()
	must(l.t, errors.Join(errs...))
}

func (l *powerLab) ctl(args ...string) {
	l.t.Helper()
	l.must(l.Command(l.t.Context(), args...))
}

func (l *powerLab) awaitArmed() {
	l.t.Helper()
	_, err := l.WaitArmed(l.t.Context(), 2*time.Minute)
	l.must(err)
	l.primary, l.mirror, err = l.Pairs[0].Primary()
	l.must(err)
}

// writeFor waits for an acknowledged commit that is sent after d.
func (l *powerLab) writeFor(d time.Duration) {
	l.t.Helper()
	from := time.Now().Add(d)
	await(l.t, "a commit", func() bool {
		return slices.ContainsFunc(l.clients.Answers(), func(a Answer) bool { return a.Sent.After(from) })
	})
}

// snapshotWhileArmed takes a snapshot of the host in a role, and lets clients write on. A slow snapshot can cause a
// failover, and is then repeated.
func (l *powerLab) snapshotWhileArmed(role **Host) (h *Host) {
	l.t.Helper()
	for h != *role {
		h = *role
		l.must(h.Snapshot())
		l.writeFor(markDelay)
		l.awaitArmed()
	}
	return h
}

func (l *powerLab) bootAll() {
	l.t.Helper()
	for _, n := range l.Nodes {
		l.must(n.Start())
	}
	l.must(l.primary.Start(), l.mirror.Start())
}

// expectOlder waits until the pair explains why a host stays closed.
func (l *powerLab) expectOlder(h *Host) {
	l.t.Helper()
	from := time.Now()
	await(l.t, "a report that "+h.Name+" is older", func() bool {
		time.Sleep(500 * time.Millisecond)
		_, wrote := l.clients.FirstOn(h.Name, from)
		l.must(testenv.Want(!wrote, "%s accepts writes on an older disk", h.Name))
		out, _ := l.Ctl(l.t.Context(), "pair", "show", PairName)
		return strings.Contains(out, "older than the pair")
	})
}

func (l *powerLab) expectRecovery() {
	l.t.Helper()
	l.writeFor(0)
	l.awaitArmed()
}
