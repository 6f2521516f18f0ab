package witnessd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/internal/safefile"
	"github.com/witnessd/witnessd/raftstore"
)

// BackupConfig configures a node's periodic backups.
type BackupConfig struct {
	Dir      string        `yaml:"dir"`      // empty: backups in the data directory
	Interval time.Duration `yaml:"interval"` // 0: none are written
	Keep     int           `yaml:"keep"`
}

const (
	// backupStartDelay lets a node that has just started catch up first.
	backupStartDelay = 10 * time.Second
	// backupCheckInterval is how often the directory is read, and how soon a failed backup is retried.
	backupCheckInterval = time.Minute
	// backupReserve is the free space, in bytes, that backups leave to the Raft log. A node with a full disk stops.
	backupReserve = 64 << 20

	backupTimeFormat = "20060102T150405Z"
	backupSuffix     = ".backup"
)

// backupState is what status and metrics show.
type backupState struct {
	last time.Time // of the newest file; zero: there is none
	err  error     // of the last attempt
}

// backups writes a node's periodic backups. Every node writes its own, so that any surviving disk has some.
type backups struct {
	config  BackupConfig // with Dir set
	node    string
	dataDir string
	log     *slog.Logger

	now       func() time.Time
	freeBytes func(dir string) uint64
	current   func() bool // the node has a leader, and is not catching up
	pairs     func() int  // counts clusters too
	snapshot  func(context.Context, io.Writer) error

	state    atomic.Pointer[backupState]
	lastSize uint64
	// lastEmpty is set if the last backup has no pairs. The first pair then triggers a backup without waiting for
	// the interval.
	lastEmpty bool
}

func (n *Node) newBackups(o Options) *backups {
	b := &backups{
		config: n.config.Backup, node: n.config.Node, dataDir: n.config.DataDir, log: n.log,
		now: func() time.Time { return time.UnixMilli(o.Wall()) }, freeBytes: diskFree,
		pairs: func() int { return n.ledger.Count() + n.ledger.CountClusters() }, snapshot: n.store.Backup,
		current: func() bool {
			st := n.store.Status()
			return st.Leader != "" && !st.Empty && !st.CatchingUp
		},
	}
	b.config.Dir = cmp.Or(b.config.Dir, filepath.Join(b.dataDir, raftstore.BackupDir))
	if o.Stores != nil { // the node has no data directory
		b.config.Interval = 0
	}
	b.state.Store(&backupState{})
	return b
}

func (b *backups) run(ctx context.Context) {
	if b.config.Interval == 0 {
		return
	}
	times, err := b.listBackups()
	b.state.Store(&backupState{last: b.newestTime(times), err: err})
	for delay := backupStartDelay; ; delay = min(backupCheckInterval, b.config.Interval) {
		select {
		case <-ctx.Done():
			return
		case <-time.After(delay):
			b.writeIfDue(ctx)
		}
	}
}

// writeIfDue writes a backup if one is due. It skips a state that may be outdated or partial, which would
// displace better backups.
func (b *backups) writeIfDue(ctx context.Context) {
	times, err := b.listBackups()
	now, last := b.now().Truncate(time.Second), b.newestTime(times)
	due := now.Sub(last) >= b.config.Interval || b.lastEmpty && b.pairs() > 0
	if err == nil && due && b.current() {
		if err = b.writeBackup(ctx, now); err == nil {
			last, err = now, b.pruneOldest(slices.DeleteFunc(times, now.Equal))
		}
	}
	if former := b.state.Swap(&backupState{last, err}); err != nil && former.err == nil && ctx.Err() == nil {
		b.log.WarnContext(ctx, "backup failed; retrying", "dir", b.config.Dir, "error", err)
	}
}

func (b *backups) filePrefix() string { return "witnessd-" + b.node + "-" }

func (b *backups) filePath(at time.Time) string {
	return filepath.Join(b.config.Dir, b.filePrefix()+at.UTC().Format(backupTimeFormat)+backupSuffix)
}

// listBackups returns the times of this node's backups, oldest first, and removes those that a crash has left
// unfinished. Other files in the directory are never touched.
func (b *backups) listBackups() ([]time.Time, error) {
	entries, err := os.ReadDir(b.config.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var times []time.Time
	for _, e := range entries {
		rest, own := strings.CutPrefix(e.Name(), b.filePrefix())
		stamp, ending, found := strings.Cut(rest, backupSuffix)
		at, bad := time.Parse(backupTimeFormat, stamp)
		switch {
		case !own || !found || bad != nil:
		case ending == "":
			times = append(times, at)
		case ending == ".tmp":
			err = errors.Join(err, os.Remove(filepath.Join(b.config.Dir, e.Name())))
		}
	}
	return times, err
}

// newestTime ignores backups from the future: a clock that was wrong once must not suspend backups.
func (b *backups) newestTime(times []time.Time) (last time.Time) {
	for _, at := range times {
		if !at.After(b.now()) {
			last = at
		}
	}
	return last
}

func (b *backups) writeBackup(ctx context.Context, at time.Time) error {
	if err := safefile.MkdirAll(b.config.Dir); err != nil {
		return err
	}
	if err := b.checkSpace(b.dataDir); err != nil { // for the Raft snapshot that the backup is made of
		return err
	}
	empty := b.pairs() == 0
	var content bytes.Buffer
	if err := b.snapshot(ctx, &content); err != nil {
		return err
	}
	b.lastSize = uint64(content.Len())
	if err := b.checkSpace(b.config.Dir); err != nil {
		return err
	}
	if err := raftstore.WriteFile(b.filePath(at), content.Bytes()); err != nil {
		return err
	}
	b.lastEmpty = empty
	return nil
}

// checkSpace asks for room for one backup, Raft's next snapshot and the reserve.
func (b *backups) checkSpace(dir string) error {
	if free, needed := b.freeBytes(dir), 2*b.lastSize+backupReserve; free < needed {
		return fmt.Errorf("%s has %d MiB free, and a backup needs %d MiB: free some space", dir, free>>20, needed>>20)
	}
	return nil
}

// pruneOldest removes the oldest of the earlier backups after a new one was written.
func (b *backups) pruneOldest(earlier []time.Time) (err error) {
	for _, at := range earlier[:max(0, len(earlier)+1-b.config.Keep)] {
		err = errors.Join(err, os.Remove(b.filePath(at)))
	}
	return err
}
