package witnessd_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/witnessd"
)

// TestEveryNodeBacksUpAChange includes a node that stops after it has applied the change, but before its backup.
func TestEveryNodeBacksUpAChange(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newOnDisk(t)
		time.Sleep(15 * time.Second)
		d.createPair("n1", "second", "c", "d")
		time.Sleep(2 * time.Second)
		for _, id := range d.ids {
			d.wantPairsInNewestBackup(id, 2)
		}

		follower := d.anyFollower()
		d.stop(follower)
		d.run(follower, d.configOf(follower))
		d.createPair(d.waitLeader(), "third", "e", "f")
		time.Sleep(5 * time.Second) // within the delay after a start
		d.stop(follower)
		d.run(follower, d.configOf(follower))
		time.Sleep(time.Second)
		d.wantPairsInNewestBackup(follower, 2)
		time.Sleep(15 * time.Second)
		d.wantPairsInNewestBackup(follower, 3)
	})
}

func (d *onDisk) wantPairsInNewestBackup(id string, want int) {
	d.t.Helper()
	files, _ := filepath.Glob(filepath.Join(d.configOf(id).DataDir, "backups", "*.backup"))
	if len(files) == 0 {
		d.t.Fatalf("%s has no backup", id)
	}
	raw, err := os.ReadFile(files[len(files)-1])
	if err != nil {
		d.t.Fatal(err)
	}
	if got, err := witnessd.Restore(restoreConfig(d.t), bytes.NewReader(raw), 0, nil); err != nil || got.Pairs != want {
		d.t.Errorf("the last of %v has %d pairs (%v), want %d", files, got.Pairs, err, want)
	}
}
