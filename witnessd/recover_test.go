package witnessd_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd"
)

// onDisk is a witness of three nodes with real data directories and the pair sales.
type onDisk struct {
	*world
	root string
	a, b *host
}

func newOnDisk(t *testing.T) *onDisk {
	d := &onDisk{world: newWorld(t), root: t.TempDir()}
	t.Cleanup(d.stopAll) // before the directories are removed
	d.ids = []string{"n1", "n2", "n3"}
	for _, id := range d.ids {
		d.run(id, d.configOf(id))
	}
	d.waitLeader()
	d.a, d.b = d.startAgent("a", d.ids...), d.startAgent("b", d.ids...)
	d.createSales("n1")
	d.untilArmed()
	return d
}

func (d *onDisk) configOf(id string) witnessd.Config {
	c := d.nodeConfig(id)
	c.DataDir = filepath.Join(d.root, id)
	return c
}

func (d *onDisk) stopAll() {
	for id := range d.nodes {
		d.stop(id)
	}
}

func (d *onDisk) recover(c witnessd.Config, o witnessd.RecoverOptions) (witnessd.Recovered, error) {
	o.DialAPI = d.net.Host(c.Node).Dial
	return witnessd.Recover(d.t.Context(), c, o)
}

func (d *onDisk) mustRecover(c witnessd.Config, want witnessd.RecoveryAction) witnessd.Recovered {
	d.t.Helper()
	got, err := d.recover(c, witnessd.RecoverOptions{Alone: want != witnessd.RecoveryAddresses})
	if err != nil || got.Action != want || got.Pairs != 1 {
		d.t.Fatalf("recover %s: %+v, %v; want action %d", c.Node, got, err, want)
	}
	return got
}

func (d *onDisk) mustRefuse(id, want string) {
	d.t.Helper()
	_, err := d.recover(d.configOf(id), witnessd.RecoverOptions{Alone: true})
	if err == nil || !strings.Contains(err.Error(), want) {
		d.t.Fatalf("recover %s: %v, want %q", id, err, want)
	}
}

// mustChangeNothing recovers without a flag where no address differs.
func (d *onDisk) mustChangeNothing(c witnessd.Config) {
	d.t.Helper()
	if _, err := d.recover(c, witnessd.RecoverOptions{}); err == nil || !strings.Contains(err.Error(), "use --alone") {
		d.t.Fatalf("recover %s: %v", c.Node, err)
	}
}

func TestRecoverAfterTwoNodesAreLost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newOnDisk(t)
		c := d.configOf("n1")
		d.stop("n1")
		time.Sleep(3 * time.Second)
		d.mustRefuse("n1", "a witness exists")
		d.stop("n2")
		time.Sleep(3 * time.Second)
		d.mustRefuse("n1", "other nodes still run (n3)")
		d.stop("n3")
		d.a.leave()
		d.b.leave()

		backup := filepath.Join(d.root, "backup")
		for _, wantErr := range []bool{false, true} { // the second would overwrite the first
			if _, err := d.recover(c, witnessd.RecoverOptions{Backup: backup}); (err != nil) != wantErr {
				t.Fatalf("backup: %v", err)
			}
		}
		wantRestorable(t, backup)

		got := d.mustRecover(c, witnessd.RecoveryAlone)
		d.mustRecover(c, witnessd.RecoveryNotNeeded)
		former := c
		former.DataDir = got.Kept
		if _, err := d.recover(former, witnessd.RecoverOptions{Backup: backup + "2"}); err != nil {
			t.Errorf("the former data is not usable: %v", err)
		}

		// Rule R15: the agents know of a failover that this node has missed.
		d.ids = []string{"n1"}
		d.run("n1", c)
		d.waitLeader()
		newer := func(r *witnessv1.PairReport) { r.Epoch, r.EpochPrimary, r.Revision = 3, "b", 20 }
		d.startAgent("b", "n1").updateReport(newer)
		time.Sleep(5 * time.Second)
		if p := d.getPair("n1"); p.GetStage() != witnessv1.Stage_STAGE_RESTORED || p.GetRevision()>>40 != got.Generation {
			t.Fatalf("with one agent: %v", p)
		}
		d.startAgent("a", "n1").updateReport(newer)
		d.waitUntil("the pair is adopted", 5*time.Second, func() bool {
			return d.getPair("n1").GetStage() == witnessv1.Stage_STAGE_READY
		})
		if p := d.getPair("n1"); p.GetPrimary() != "b" || p.GetEpoch() != 4 {
			t.Errorf("adopted: %v", p)
		}
	})
}

// wantRestorable restores a backup of the pair sales onto a freshly formatted volume.
func wantRestorable(t *testing.T, path string) {
	t.Helper()
	raw, err := os.ReadFile(path)
	c := restoreConfig(t)
	if err == nil {
		err = os.MkdirAll(filepath.Join(c.DataDir, "lost+found"), 0o700)
	}
	if err != nil {
		t.Fatal(err)
	}
	if got, err := witnessd.Restore(c, bytes.NewReader(raw), 0, nil); err != nil || got.Pairs != 1 {
		t.Errorf("restore %s: %+v, %v", path, got, err)
	}
	if _, err := witnessd.Restore(c, bytes.NewReader(raw), 0, nil); err == nil ||
		!strings.Contains(err.Error(), "raft.db") || strings.Contains(err.Error(), "lost+found") {
		t.Errorf("restore over a node's data: %v", err)
	}
}

func TestRecoverAfterAllAddressesChanged(t *testing.T) {
	for name, runFor := range map[string]time.Duration{"members in the log": 0, "members in a snapshot": 15 * time.Second} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newOnDisk(t)
				time.Sleep(runFor) // the first backup takes a snapshot
				before := d.getPair("n1")
				d.a.leave()
				d.b.leave()
				d.stopAll()
				var configs []witnessd.Config
				for _, id := range d.ids {
					c := d.configOf(id)
					c.Raft.Advertise, c.API.Advertise = "new-"+c.Raft.Advertise, "new-"+c.API.Advertise
					for i, n := range c.Nodes {
						c.Nodes[i].Raft, c.Nodes[i].API = "new-"+n.Raft, "new-"+n.API
					}
					d.mustRecover(c, witnessd.RecoveryAddresses)
					d.mustChangeNothing(c) // repeating it creates no new witness
					d.run("new-"+id, c)
					configs = append(configs, c)
				}
				d.waitUntil("all nodes answer a leader", 10*time.Second, func() bool {
					s, _ := d.witnessClient("new-n1").GetStatus(t.Context(), &witnessv1.GetStatusRequest{})
					ok := s.GetLeader() != "" && len(s.GetNodes()) == 3
					for _, n := range s.GetNodes() {
						ok = ok && n.GetReachable() && n.GetVoter() && n.GetRaftAddress() == "new-"+n.GetId()+":7400"
					}
					return ok
				})
				if p := d.getPair("new-n2"); p.GetEpoch() != before.GetEpoch() || p.GetRevision()>>40 != 0 ||
					p.GetStage() != witnessv1.Stage_STAGE_READY {
					t.Errorf("got %v, was %v", p, before)
				}
				d.stopAll()
				for _, c := range configs { // not even after the nodes have run
					d.mustChangeNothing(c)
				}
			})
		})
	}
}

func TestRecoverWithAnUneditedConfiguration(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newOnDisk(t)
		d.stopAll()
		c, second := d.configOf("n1"), d.configOf("n2")
		d.mustChangeNothing(c)
		c.DataDir = d.mustRecover(c, witnessd.RecoveryAlone).Kept // the former files undo the recovery
		d.ids = []string{"n1", "n2"}
		d.run("n1", c)
		d.run("n2", second)
		if p := d.getPair(d.waitLeader()); p.GetRevision()>>40 != 0 {
			t.Errorf("not the former witness: %v", p)
		}
	})
}

func TestRecoverRefusesBesideANodeThatMayRun(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newOnDisk(t)
		d.stopAll()
		mute, err := d.net.Host("n3").Listen(7401)
		if err != nil {
			t.Fatal(err)
		}
		d.mustRefuse("n1", "n3 at n3:7401")
		_ = mute.Close()

		d.net.BlockPort("n2:7401")
		d.run("n2", d.configOf("n2"))
		d.mustRefuse("n1", "n2 at n2:7400")
		d.stop("n2")
		d.mustRecover(d.configOf("n1"), witnessd.RecoveryAlone)
	})
}

// Two nodes were each recovered as the only member while both were stopped.
func TestRecoveredTwiceLeavesOneWitness(t *testing.T) {
	for name, c := range map[string]struct {
		delay time.Duration
		stops string
	}{"the later one stops": {time.Minute, "n1"}, "of two that start together one stops": {0, "n2"}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newOnDisk(t)
				d.stopAll()
				faults := make(chan error, 2)
				d.onFault = func(err error) { faults <- err }
				d.mustRecover(d.configOf("n1"), witnessd.RecoveryAlone)
				d.mustRecover(d.configOf("n2"), witnessd.RecoveryAlone)
				d.run("n2", d.configOf("n2"))
				time.Sleep(c.delay)
				d.run("n1", d.configOf("n1"))
				time.Sleep(1500 * time.Millisecond) // less than a lease
				if len(faults) != 1 {
					t.Fatalf("%d nodes stop", len(faults))
				}
				for _, id := range []string{"n1", "n2"} {
					if err := d.configOf(id).CheckRecovery(); (err != nil) != (id == c.stops) {
						t.Errorf("the next start of %s: %v", id, err)
					}
				}
			})
		})
	}
}

func TestNodesWriteBackups(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newOnDisk(t)
		time.Sleep(15 * time.Second)
		s, err := d.witnessClient("n1").GetStatus(t.Context(), &witnessv1.GetStatusRequest{})
		if err != nil || len(s.GetNodes()) != 3 {
			t.Fatal(s, err)
		}
		for _, n := range s.GetNodes() {
			files, _ := filepath.Glob(filepath.Join(n.GetBackup().GetDir(), "*"))
			if len(files) != 1 || time.Since(n.GetBackup().GetLast().AsTime()) > 15*time.Second {
				t.Fatalf("%s: %v, %v", n.GetId(), n.GetBackup(), files)
			}
			wantRestorable(t, files[0])
			if err := d.configOf(n.GetId()).CheckPermissions(); err != nil {
				t.Errorf("others can read it: %v", err)
			}
		}
	})
}

// Raft takes no snapshot on a node that has applied nothing since it started.
func TestBackupAfterRestartOfAQuietNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newOnDisk(t)
		time.Sleep(15 * time.Second)
		id := d.anyFollower()
		d.stop(id)
		c := d.configOf(id)
		c.Backup.Dir = filepath.Join(d.root, "elsewhere")
		d.run(id, c)
		time.Sleep(15 * time.Second)
		files, _ := filepath.Glob(filepath.Join(c.Backup.Dir, "*"))
		if len(files) != 1 {
			t.Fatalf("backups: %v", files)
		}
		wantRestorable(t, files[0])
	})
}
