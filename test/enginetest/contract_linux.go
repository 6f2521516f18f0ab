package enginetest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/test/need"
)

// Pair is a primary that commits alone, and a host with an empty data directory.
type Pair struct {
	Primary, Mirror Host
	// Write commits a new row on the primary.
	Write func()
	// BlockApply keeps the mirror from applying such rows. BlockedCause is how the primary then names the cause.
	BlockApply   func() (resume func())
	BlockedCause string
}

// Host is one engine, and what an operator can do behind its back.
type Host struct {
	Engine interface {
		engine.Engine
		engine.Recloner
	}
	Peer        engine.Peer // this host as its partner knows it
	DataDir     string      // its parent holds nothing that the engine needs
	StartByHand func()
}

// Run tests the contract, each part on a new pair.
func Run(t *testing.T, newPair func(*testing.T) Pair) {
	for name, test := range map[string]func(*testing.T, Pair){
		"full disk":                     testFullDisk,
		"mount point":                   testMountPoint,
		"interrupted swap":              testInterruptedSwap,
		"server started during a clone": testStartDuringClone,
		"hung check":                    testHungCheck,
		"mirror does not apply":         testMirrorDoesNotApply,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPair(t)
			var polls sync.WaitGroup
			t.Cleanup(polls.Wait)
			polls.Go(func() { // A primary may serve clones from its health checks.
				for clock.Sleep(t.Context(), pollInterval) == nil {
					_, _ = p.Primary.Engine.Observe(t.Context())
				}
			})
			test(t, p)
		})
	}
}

// A clone that does not fit is refused before it copies anything or stops a standby.
func testFullDisk(t *testing.T, p Pair) {
	disk := filepath.Dir(p.Mirror.DataDir)
	p.Mirror.mount(t, disk)
	expectRefusal := func(err error) {
		t.Helper()
		if !errors.Is(err, datadir.ErrNoSpace) || filesys.Exists(p.Mirror.DataDir+datadir.CloningSuffix) {
			t.Fatalf("got %v, want a refusal that leaves no files", err)
		}
	}
	tooLittle := datadir.Headroom(0) + 1<<20 // Only the database's size can tell.
	setFreeSpace(t, disk, tooLittle)
	expectRefusal(p.follow(t, nil))
	setFreeSpace(t, disk, 1<<30)
	check(t, p.follow(t, nil))
	before := p.Mirror.await(t, isFollowing)
	setFreeSpace(t, disk, tooLittle)
	expectRefusal(p.reclone(t, nil))
	if after := p.Mirror.await(t, isFollowing); after.Run != before.Run {
		t.Error("the standby was restarted")
	}
}

func testMountPoint(t *testing.T, p Pair) {
	p.Mirror.mount(t, p.Mirror.DataDir)
	expectError(t, p.follow(t, forbidClone(t)), "is a mount point")
	if left, _ := filepath.Glob(p.Mirror.DataDir + ".clon*"); len(left) > 0 {
		t.Errorf("%v are left", left)
	}
}

// A crash between the two renames leaves a host that cannot be promoted, and that needs no second clone.
func testInterruptedSwap(t *testing.T, p Pair) {
	check(t, p.follow(t, nil))
	whole := p.Mirror.DataDir + datadir.ClonedSuffix
	expectError(t, p.reclone(t, func(at engine.Progress) {
		if at.Step == "keep-aside" && filesys.Exists(whole) {
			check(t, os.Rename(whole, whole+"-hidden")) // The second rename fails.
		}
	}), whole)
	check(t, os.Rename(whole+"-hidden", whole))
	p.Mirror.await(t, func(s engine.State) bool { return s.Data == engine.DataIncomplete && !s.Promotable })
	check(t, p.follow(t, forbidClone(t)))
	p.Mirror.await(t, isFollowing)
	p.Mirror.expectSavedDirs(t, 1)
}

func testStartDuringClone(t *testing.T, p Pair) {
	check(t, p.follow(t, nil))
	var once sync.Once
	expectError(t, p.reclone(t, func(at engine.Progress) {
		// Only at its end does a copy leave the server its port and its replication slot.
		if at.Step == "clone" && (at.Total > 0 && at.Done == at.Total || at.Detail == "preparing the backup") {
			once.Do(p.Mirror.StartByHand)
		}
	}), "a server was started on it")
	p.Mirror.expectSavedDirs(t, 0)
	check(t, p.reclone(t, nil))
	p.Mirror.await(t, isFollowing)
}

// A check that hangs on the disk blocks no health check, and makes the pair not ready until it returns.
func testHungCheck(t *testing.T, p Pair) {
	check(t, p.follow(t, nil))
	saved := datadir.Place{Dir: p.Mirror.DataDir}.AsideName()
	summary := filepath.Join(saved, "summary.json")
	check(t, errors.Join(os.Mkdir(saved, 0o700), unix.Mkfifo(summary, 0o600)))
	hangs := func(s engine.State) bool {
		return slices.ContainsFunc(s.Warnings, func(w engine.Warning) bool { return w.Code == "check_failed" && w.NotReady })
	}
	p.Mirror.await(t, func(s engine.State) bool { return hangs(s) && s.Promotable })
	writer, err := os.OpenFile(summary, os.O_WRONLY|unix.O_NONBLOCK, 0) // It fails unless a check is reading.
	check(t, err)
	check(t, errors.Join(os.RemoveAll(saved), writer.Close()))
	p.Mirror.await(t, func(s engine.State) bool { return !hangs(s) })
}

func testMirrorDoesNotApply(t *testing.T, p Pair) {
	check(t, p.follow(t, nil))
	check(t, p.Primary.Engine.HoldCommits(limit(t), p.Mirror.Peer))
	resume := p.BlockApply()
	p.Write()
	peer, stops := p.Mirror.Peer, 0
	peer.Switchover, peer.BeforeStop = true, func(context.Context) error { stops++; return nil }
	_, err := p.Primary.Engine.HandOver(limit(t), peer)
	expectError(t, err, p.BlockedCause)
	p.Write()
	resume()
	if result, err := p.Primary.Engine.HandOver(limit(t), peer); err != nil || !result.MirrorHasEverything || stops != 1 {
		t.Errorf("once the mirror applies: %+v after %d stops: %v", result, stops, err)
	}
}

const pollInterval = 100 * time.Millisecond

func limit(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func expectError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Fatalf("got %v, want an error with %q", err, want)
	}
}

func (p Pair) follow(t *testing.T, progress func(engine.Progress)) error {
	return p.Mirror.Engine.Follow(limit(t), p.Primary.Peer, progress)
}

func (p Pair) reclone(t *testing.T, progress func(engine.Progress)) error {
	return p.Mirror.Engine.Reclone(limit(t), p.Primary.Peer, progress)
}

func forbidClone(t *testing.T) func(engine.Progress) {
	return func(at engine.Progress) {
		if at.Step == "clone" {
			t.Errorf("a clone has begun: %v", at)
		}
	}
}

func isFollowing(s engine.State) bool { return s.Following }

func (h Host) await(t *testing.T, reached func(engine.State) bool) engine.State {
	t.Helper()
	return AwaitState(t, h.Engine, "the expected state", reached)
}

func (h Host) expectSavedDirs(t *testing.T, want int) {
	t.Helper()
	if saved, err := (datadir.Place{Dir: h.DataDir}).Kept(); err != nil || len(saved) != want {
		t.Errorf("saved directories %v, want %d: %v", saved, want, err)
	}
}

// mount covers dir with an empty file system of the same owner.
func (h Host) mount(t *testing.T, dir string) {
	t.Helper()
	need.Root(t, "mounts")
	var stat unix.Stat_t
	check(t, unix.Stat(dir, &stat))
	check(t, unix.Mount("small", dir, "tmpfs", 0, fmt.Sprintf("size=1g,mode=0700,uid=%d,gid=%d", stat.Uid, stat.Gid)))
	t.Cleanup(func() { // The server can be found only while its directory is mounted.
		check(t, errors.Join(h.Engine.Stop(context.WithoutCancel(t.Context())), unix.Unmount(dir, unix.MNT_DETACH)))
	})
}

func setFreeSpace(t *testing.T, disk string, bytes int64) {
	t.Helper()
	var stat unix.Statfs_t
	check(t, unix.Statfs(disk, &stat))
	used := int64(stat.Blocks-stat.Bfree) * stat.Frsize
	check(t, unix.Mount("small", disk, "tmpfs", unix.MS_REMOUNT, fmt.Sprint("size=", used+bytes)))
}
