package witnessd

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/cluster"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func TestBackupSchedule(t *testing.T) {
	dir, now := t.TempDir(), time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	free, leader, digest, failure := uint64(1<<30), true, uint64(0), error(nil)
	b := &backups{
		config: BackupConfig{Dir: dir, Interval: time.Hour, Keep: 2}, node: "n1", dataDir: dir,
		log: slog.New(slog.DiscardHandler), now: func() time.Time { return now },
		freeBytes: func(string) uint64 { return free }, current: func() bool { return leader },
		digest: func() uint64 { return digest },
		snapshot: func(_ context.Context, w io.Writer) error {
			_, err := io.WriteString(w, "state")
			return errors.Join(err, failure)
		},
	}
	b.state.Store(&backupState{})
	for _, name := range []string{
		"notes", "witnessd-n1-b-20250101T000000Z.backup", "witnessd-n1-20250101T000000Z.backup.tmp",
		"witnessd-n1-20250101T000000Z-change.backup.tmp",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, step := range []struct {
		name   string
		after  time.Duration
		change func()
		files  string // their hours and minutes; c: written for a change
		fails  bool
	}{
		{"first", 0, func() {}, "0000", false},
		{"not due", time.Minute, func() {}, "0000", false},
		{"due", time.Hour, func() {}, "0000 0101", false},
		{"change", time.Minute, func() { digest++ }, "0000 0101 0102c", false},
		{"no further change", time.Minute, func() {}, "0000 0101 0102c", false},
		{"second change", time.Minute, func() { digest++ }, "0000 0101 0102c 0104c", false},
		{"changes displace only their own kind", time.Minute, func() { digest++ }, "0000 0101 0104c 0105c", false},
		{"change fails", time.Minute, func() { digest, failure = 9, io.ErrShortWrite }, "0000 0101 0104c 0105c", true},
		{"change is retried", time.Minute, func() { failure = nil }, "0000 0101 0105c 0107c", false},
		{"changes postpone no periodic backup", 54 * time.Minute, func() { digest++ }, "0101 0105c 0107c 0201", false},
		{"which covers the change", time.Minute, func() {}, "0101 0105c 0107c 0201", false},
		{"no leader", time.Hour, func() { leader = false; digest++ }, "0101 0105c 0107c 0201", false},
		{"disk nearly full", time.Minute, func() { leader, free = true, 60<<20 }, "0101 0105c 0107c 0201", true},
		{"snapshot fails", time.Minute, func() { free, failure = 1<<30, io.ErrShortWrite }, "0101 0105c 0107c 0201", true},
		{"retry", time.Minute, func() { failure = nil }, "0105c 0107c 0201 0305", false},
		{"clock set back", -3 * time.Hour, func() {}, "0005 0105c 0107c 0305", false},
	} {
		now = now.Add(step.after)
		step.change()
		err := b.writeIfDue(t.Context())
		entries, _ := os.ReadDir(dir)
		var files []string
		for _, e := range entries {
			if rest, ok := strings.CutPrefix(e.Name(), "witnessd-n1-20260101T"); ok {
				files = append(files, strings.NewReplacer("00Z.backup", "", "00Z-change.backup", "c").Replace(rest))
			}
		}
		state := b.state.Load()
		if !errors.Is(state.err, err) {
			t.Errorf("%s: status shows %v, want %v", step.name, state.err, err)
		}
		if strings.Join(files, " ") != step.files || len(entries) != len(files)+2 || (state.err != nil) != step.fails {
			t.Fatalf("%s: %v, %v; want %s", step.name, entries, state.err, step.files)
		}
	}
}

// backupRun is a running backups whose whole state is a number.
type backupRun struct {
	*backups
	value, snapshots atomic.Uint64
}

// startBackups calls duringSnapshot before each snapshot reads the state.
func startBackups(t *testing.T, duringSnapshot func(*backupRun) error) *backupRun {
	dir, r := t.TempDir(), &backupRun{}
	r.backups = &backups{
		config: BackupConfig{Dir: dir, Interval: time.Hour, Keep: 24}, node: "n1", dataDir: dir,
		log: slog.New(slog.DiscardHandler), now: time.Now, digest: r.value.Load,
		freeBytes: func(string) uint64 { return 1 << 30 }, current: func() bool { return true },
		snapshot: func(_ context.Context, w io.Writer) error {
			r.snapshots.Add(1)
			failure := duringSnapshot(r)
			_, err := fmt.Fprint(w, r.value.Load())
			return errors.Join(failure, err)
		},
	}
	go r.run(t.Context())
	return r
}

// wantCurrent checks that the last file by name has the present state, and returns the number of files.
func (r *backupRun) wantCurrent(t *testing.T) int {
	t.Helper()
	files, _ := filepath.Glob(filepath.Join(r.config.Dir, "*.backup"))
	if len(files) == 0 {
		t.Fatal("there is no backup")
	}
	if got, err := os.ReadFile(files[len(files)-1]); string(got) != fmt.Sprint(r.value.Load()) {
		t.Errorf("the newest backup has state %s (%v), want %d", got, err, r.value.Load())
	}
	return len(files)
}

func TestBurstOfChangesSharesBackups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startBackups(t, func(*backupRun) error {
			time.Sleep(time.Second)
			return nil
		})
		for range 5000 { // for five minutes
			time.Sleep(60 * time.Millisecond)
			r.value.Add(1)
		}
		time.Sleep(30 * time.Second)
		if files, taken := r.wantCurrent(t), r.snapshots.Load(); files != 1+maxChangeBackups || taken > 16 {
			t.Errorf("%d files of %d snapshots, want %d of at most 16", files, taken, 1+maxChangeBackups)
		}
	})
}

func TestFailedBackupIsRetriedEveryMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startBackups(t, func(r *backupRun) error {
			if n := r.snapshots.Load(); n == 2 || n == 3 {
				return io.ErrShortWrite
			}
			return nil
		})
		time.Sleep(15 * time.Second)
		r.value.Add(1)
		time.Sleep(115 * time.Second)
		if taken, err := r.snapshots.Load(), r.state.Load().err; taken != 3 || err == nil {
			t.Errorf("%d snapshots and error %v, want 3 and an error", taken, err)
		}
		time.Sleep(10 * time.Second)
		r.wantCurrent(t)
	})
}

// A replica is removed during a backup and added again afterwards, so the digest is as it was before that backup.
func TestChangeDuringBackupIsUndone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startBackups(t, func(r *backupRun) error {
			if r.snapshots.Load() == 1 {
				r.value.Store(1)
			}
			return nil
		})
		time.Sleep(backupStartDelay + time.Second)
		r.value.Store(0)
		time.Sleep(5 * time.Second)
		r.wantCurrent(t)
	})
}

func TestRestoreDigest(t *testing.T) {
	type state struct {
		pairs    []pair.Record
		clusters []cluster.Record
	}
	member := func(h pair.HostID) pair.Member { return pair.Member{Host: h, Instance: "main"} }
	replicas := func(hosts ...pair.HostID) *pair.Replicas {
		var list []pair.Replica
		for _, h := range hosts {
			list = append(list, pair.Replica{Member: member(h)})
		}
		return pair.NewReplicas(list)
	}
	seed := maphash.MakeSeed()
	digestAfter := func(change func(*state, *pair.Record)) uint64 {
		s := state{
			pairs: []pair.Record{{ID: "p", Stage: pair.StageReady, Epoch: 7, Primary: "a", Mirror: "b",
				Members: [2]pair.Member{member("a"), member("b")}, Replicas: replicas("c")}},
			clusters: []cluster.Record{{ID: "k", Nodes: [2]cluster.Node{{Host: "x"}}}},
		}
		change(&s, &s.pairs[0])
		return restoreDigest(seed, slices.Values(s.pairs), s.clusters)
	}
	before := digestAfter(func(*state, *pair.Record) {})
	for name, change := range map[string]func(*state, *pair.Record){
		"new pair":        func(s *state, _ *pair.Record) { s.pairs = append(s.pairs, pair.Record{ID: "q"}) },
		"removed pair":    func(s *state, _ *pair.Record) { s.pairs = nil },
		"replaced mirror": func(_ *state, r *pair.Record) { r.Members[1] = member("d") },
		"other instance":  func(_ *state, r *pair.Record) { r.Members[1].Instance = "other" },
		"new replica":     func(_ *state, r *pair.Record) { r.Replicas = replicas("c", "d") },
		"removed replica": func(_ *state, r *pair.Record) { r.Replicas = nil },
		"spare steps in":  func(_ *state, r *pair.Record) { r.Members[1], r.Replicas = member("c"), replicas("b") },
		"break glass":     func(_ *state, r *pair.Record) { r.Epoch += 1_000_001 },
		"host given up":   func(_ *state, r *pair.Record) { r.Epoch += 100_001 },
		"other stage":     func(_ *state, r *pair.Record) { r.Stage = pair.StageRestored },
		"new generation":  func(_ *state, r *pair.Record) { r.Revision = protocol.NewRevision(1) },
		"cluster node":    func(s *state, _ *pair.Record) { s.clusters[0].Nodes[1].Host = "y" },
		"removed cluster": func(s *state, _ *pair.Record) { s.clusters = nil },
	} {
		if digestAfter(change) == before {
			t.Errorf("%s causes no backup", name)
		}
	}
	failover := func(_ *state, r *pair.Record) {
		r.Primary, r.Mirror, r.Right = "b", "a", pair.RightSole
		r.Epoch++
		r.Revision++
	}
	if digestAfter(failover) != before {
		t.Error("a failover causes a backup")
	}
}
