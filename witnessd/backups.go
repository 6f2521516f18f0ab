package witnessd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/raftstore"
)

// BackupConfig configures a node's automatic backups.
type BackupConfig struct {
	Dir      string        `yaml:"dir"`      // empty: backups in the data directory
	Interval time.Duration `yaml:"interval"` // 0: none are written
	Keep     int           `yaml:"keep"`     // counts the periodic ones
}

const (
	// backupStartDelay lets a node that has just started catch up first.
	backupStartDelay = 10 * time.Second
	// backupCheckInterval is how often the directory is read, and how soon a failed backup is retried.
	backupCheckInterval = time.Minute
	// backupPollInterval is how soon a change of the state is noticed. Polling keeps backups out of the apply path.
	backupPollInterval = time.Second
	// After a backup, the next waits backupDelayFactor times as long as that one took, and at least backupMinDelay. All
	// changes in between share one backup, so a burst of them cannot keep a node busy with snapshots.
	backupDelayFactor = 20
	backupMinDelay    = 2 * time.Second
	// maxChangeBackups is how many backups of kind changeBackup are kept.
	maxChangeBackups = 5
	// backupReserve is the free space, in bytes, that backups leave to the Raft log. A node with a full disk stops.
	backupReserve = 64 << 20

	backupTimeFormat = "20060102T150405Z"
	backupSuffix     = ".backup"
)

// backupKind follows the time in a file's name. Each kind is pruned separately, so that many changes cannot displace
// the older periodic backups.
type backupKind string

const (
	periodicBackup backupKind = ""
	changeBackup   backupKind = "-change" // written because the restoreDigest has changed
)

// backupTimes has the times of a node's backups, oldest first.
type backupTimes map[backupKind][]time.Time

// backupState is what status and metrics show.
type backupState struct {
	last time.Time // of the newest file; zero: there is none
	err  error     // of the last attempt
}

// backups writes a node's backups: periodically, and whenever the last one lacks something that a restore must know.
// Every node writes its own, so that any surviving disk has some.
type backups struct {
	config  BackupConfig // with Dir set
	node    string
	dataDir string
	log     *slog.Logger

	now       func() time.Time
	freeBytes func(dir string) uint64
	current   func() bool   // the node has a leader, and is not catching up
	digest    func() uint64 // the restoreDigest of the present state
	snapshot  func(context.Context, io.Writer) error

	state    atomic.Pointer[backupState]
	lastSize uint64
	// savedDigest is that of the last backup; nil: unknown. It is unknown after a start, because the node may have
	// stopped between a change and its backup.
	savedDigest *uint64
}

func (n *Node) newBackups(o Options) *backups {
	seed := maphash.MakeSeed()
	b := &backups{
		config: n.config.Backup, node: n.config.Node, dataDir: n.config.DataDir, log: n.log,
		now: func() time.Time { return time.UnixMilli(o.Wall()) }, freeBytes: diskFree,
		digest:   func() uint64 { return restoreDigest(seed, n.ledger.All(), n.ledger.Clusters()) },
		snapshot: n.store.Backup,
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
	b.state.Store(&backupState{last: b.newestTime(times[periodicBackup], times[changeBackup]), err: err})
	for delay := backupStartDelay; b.waitForCheck(ctx, delay); {
		began := b.now()
		err = b.writeIfDue(ctx)
		delay = max(backupMinDelay, backupDelayFactor*b.now().Sub(began))
		if err != nil || delay > b.checkInterval() {
			delay = b.checkInterval()
		}
	}
}

func (b *backups) checkInterval() time.Duration { return min(backupCheckInterval, b.config.Interval) }

// waitForCheck waits for the delay, and then until the last backup is outdated or the check interval is over. It
// returns false if the context ends first.
func (b *backups) waitForCheck(ctx context.Context, delay time.Duration) bool {
	for waited := delay; ; waited += delay {
		select {
		case <-ctx.Done():
			return false
		case <-time.After(delay):
		}
		if waited >= b.checkInterval() || (b.current() && b.isOutdated()) {
			return true
		}
		delay = backupPollInterval
	}
}

// isOutdated reports whether the last backup may lack something that a restore must know.
func (b *backups) isOutdated() bool { return b.savedDigest == nil || *b.savedDigest != b.digest() }

// writeIfDue writes a backup if one is due, and publishes the result. It skips a state that may be outdated or partial,
// which would displace better backups.
func (b *backups) writeIfDue(ctx context.Context) error {
	times, err := b.listBackups()
	now := b.now().Truncate(time.Second)
	last := b.newestTime(times[periodicBackup], times[changeBackup])
	kind := periodicBackup
	keep := b.config.Keep
	if now.Sub(b.newestTime(times[periodicBackup])) < b.config.Interval {
		kind = changeBackup
		keep = min(keep, maxChangeBackups)
	}
	due := kind == periodicBackup || b.isOutdated()
	if err == nil && due && b.current() {
		if err = b.writeBackup(ctx, b.filePath(kind, now)); err == nil {
			last = now
			err = b.pruneOldest(kind, slices.DeleteFunc(times[kind], now.Equal), keep-1)
		}
	}
	if former := b.state.Swap(&backupState{last, err}); err != nil && former.err == nil && ctx.Err() == nil {
		b.log.WarnContext(ctx, "backup failed; retrying", "dir", b.config.Dir, "error", err)
	}
	return err
}

func (b *backups) filePrefix() string { return "witnessd-" + b.node + "-" }

func (b *backups) filePath(kind backupKind, at time.Time) string {
	return filepath.Join(b.config.Dir, b.filePrefix()+at.UTC().Format(backupTimeFormat)+string(kind)+backupSuffix)
}

// listBackups returns the times of this node's backups, and removes those that a crash has left unfinished.
// Other files in the directory are never touched.
func (b *backups) listBackups() (backupTimes, error) {
	entries, err := os.ReadDir(b.config.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	times := backupTimes{}
	for _, e := range entries {
		rest, own := strings.CutPrefix(e.Name(), b.filePrefix())
		stamp, ending, found := strings.Cut(rest, backupSuffix)
		kind := periodicBackup
		if strings.HasSuffix(stamp, string(changeBackup)) {
			kind = changeBackup
		}
		at, bad := time.Parse(backupTimeFormat, strings.TrimSuffix(stamp, string(kind)))
		switch {
		case !own || !found || bad != nil:
		case ending == "":
			times[kind] = append(times[kind], at)
		case ending == ".tmp":
			err = errors.Join(err, os.Remove(filepath.Join(b.config.Dir, e.Name())))
		}
	}
	return times, err
}

// newestTime ignores backups from the future: a clock that was wrong once must not suspend backups.
func (b *backups) newestTime(lists ...[]time.Time) (last time.Time) {
	for _, at := range slices.Concat(lists...) {
		if at.After(last) && !at.After(b.now()) {
			last = at
		}
	}
	return last
}

func (b *backups) writeBackup(ctx context.Context, path string) error {
	if err := filesys.MkdirAll(b.config.Dir); err != nil {
		return err
	}
	if err := b.checkSpace(b.dataDir); err != nil { // for the Raft snapshot that the backup is made of
		return err
	}
	digest := b.digest()
	var content bytes.Buffer
	if err := b.snapshot(ctx, &content); err != nil {
		return err
	}
	changedMeanwhile := b.digest() != digest
	b.lastSize = uint64(content.Len())
	if err := b.checkSpace(b.config.Dir); err != nil {
		return err
	}
	if err := raftstore.WriteFile(path, content.Bytes()); err != nil {
		return err
	}
	b.savedDigest = &digest
	if changedMeanwhile { // the snapshot may have either state
		b.savedDigest = nil
	}
	return nil
}

// checkSpace asks for room for one backup, Raft's next snapshot and the reserve.
func (b *backups) checkSpace(dir string) error {
	if free, needed := b.freeBytes(dir), 2*b.lastSize+backupReserve; free < needed {
		return fmt.Errorf("%s has %d MiB free, and a backup needs %d MiB: free some space", dir, free>>20, needed>>20)
	}
	return nil
}

// pruneOldest removes all but the newest of the earlier backups after a new one was written.
func (b *backups) pruneOldest(kind backupKind, earlier []time.Time, keep int) (err error) {
	for _, at := range earlier[:max(0, len(earlier)-keep)] {
		err = errors.Join(err, os.Remove(b.filePath(kind, at)))
	}
	return err
}
