package raftstore

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// recordingStore records the writes to a stable store in order, and can fail them.
type recordingStore struct {
	*raft.InmemStore
	mu     sync.Mutex
	writes []string
	fail   map[string]error
}

func newRecord() *recordingStore {
	return &recordingStore{InmemStore: raft.NewInmemStore(), fail: make(map[string]error)}
}

func (r *recordingStore) recordWrite(key []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.writes = append(r.writes, string(key))
	return r.fail[string(key)]
}

func (r *recordingStore) Set(key, value []byte) error {
	return errors.Join(r.recordWrite(key), r.InmemStore.Set(key, value))
}

func (r *recordingStore) SetUint64(key []byte, value uint64) error {
	return errors.Join(r.recordWrite(key), r.InmemStore.SetUint64(key, value))
}

// StoreLogs can fail too.
func (r *recordingStore) StoreLogs(entries []*raft.Log) error {
	return errors.Join(r.recordWrite([]byte("log")), r.InmemStore.StoreLogs(entries))
}

func watchedStores(r *recordingStore) (*watchedStable, watchedLog, *[]string) {
	var faults []string
	d := newDisk(time.Second, func(err error) { faults = append(faults, err.Error()) })
	return newWatchedStable(r, d), watchedLog{log: r, disk: d}, &faults
}

// The order matters if the machine crashes between the writes: see writeVoteInStepsLocked.
func TestVoteIsWrittenCandidateFirst(t *testing.T) {
	r := newRecord()
	stable, _, _ := watchedStores(r)
	if err := errors.Join(
		stable.SetUint64([]byte(keyVoteTerm), 7), stable.Set([]byte(keyVoteCandidate), []byte("b")),
	); err != nil {
		t.Fatal(err)
	}
	if want := []string{keyTerm, keyVoteCandidate, keyVoteTerm}; !slices.Equal(r.writes, want) {
		t.Errorf("wrote %v, want %v", r.writes, want)
	}
	if term, err := stable.GetUint64([]byte(keyVoteTerm)); term != 7 || err != nil {
		t.Errorf("read term %d, %v", term, err)
	}
}

// watchedStable relies on the names of raft's keys. This test fails if a raft release renames them.
func TestKeysOfRaft(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRecord()
		s := singleNode(t, r)
		defer s.Close()
		r.mu.Lock()
		defer r.mu.Unlock()
		for _, key := range r.writes {
			if !slices.Contains([]string{keyTerm, keyVoteCandidate, keyVoteTerm, keyIdentity, "log"}, key) {
				t.Errorf("raft writes %q", key)
			}
		}
		first := slices.Index(r.writes, keyVoteCandidate)
		if first < 0 || r.writes[first+1] != keyVoteTerm {
			t.Errorf("raft wrote %q, want a vote", r.writes)
		}
	})
}

func TestTermDoesNotGoBack(t *testing.T) {
	stable, _, faults := watchedStores(newRecord())
	for _, term := range []uint64{3, 3, 4} {
		if err := stable.SetUint64([]byte(keyTerm), term); err != nil {
			t.Fatal(err)
		}
	}
	if err := stable.SetUint64([]byte(keyTerm), 3); err == nil || len(*faults) != 1 {
		t.Errorf("error %v, faults %v", err, *faults)
	}
	if term, _ := stable.GetUint64([]byte(keyTerm)); term != 4 {
		t.Errorf("term %d, want 4", term)
	}
}

func TestFaults(t *testing.T) {
	broken := errors.New("no space")
	entries := func(first, last uint64) (all []*raft.Log) {
		for i := first; i <= last; i++ {
			all = append(all, &raft.Log{Index: i})
		}
		return all
	}
	tests := map[string]struct {
		fail map[string]error
		do   func(*watchedStable, watchedLog)
		want string // expected in the fault; empty: no fault
	}{
		"a vote that cannot be written": {
			map[string]error{keyVoteTerm: broken},
			func(s *watchedStable, _ watchedLog) {
				_ = s.SetUint64([]byte(keyVoteTerm), 7)
				_ = s.Set([]byte(keyVoteCandidate), []byte("b"))
			}, "write the vote",
		},
		"a term that cannot be written": {
			map[string]error{keyTerm: broken},
			func(s *watchedStable, _ watchedLog) { _ = s.SetUint64([]byte(keyTerm), 7) }, keyTerm,
		},
		"a missing key and entry": {nil, func(s *watchedStable, l watchedLog) {
			_, _ = s.Get([]byte("nothing"))
			_ = l.GetLog(99, new(raft.Log))
		}, ""},
		"an entry that cannot be written": {
			map[string]error{"log": broken},
			func(_ *watchedStable, l watchedLog) { _ = l.StoreLogs(entries(10, 11)) }, "",
		},
		"an entry that cannot be written after truncation": {
			map[string]error{"log": broken},
			func(_ *watchedStable, l watchedLog) {
				_ = l.DeleteRange(5, 9)
				_ = l.StoreLogs(entries(5, 6))
			}, "after truncation",
		},
		"an entry that cannot be written after a snapshot": {
			map[string]error{"log": broken},
			func(_ *watchedStable, l watchedLog) {
				_ = l.DeleteRange(1, 5)
				_ = l.StoreLogs(entries(10, 11))
			}, "",
		},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			r := newRecord()
			stable, log, faults := watchedStores(r)
			if err := log.StoreLogs(entries(1, 9)); err != nil {
				t.Fatal(err)
			}
			if test.fail != nil {
				r.fail = test.fail
			}
			test.do(stable, log)
			defer stable.close()
			switch got := strings.Join(*faults, "; "); {
			case test.want == "" && got != "":
				t.Errorf("reported %s", got)
			case !strings.Contains(got, test.want):
				t.Errorf("reported %q, want something with %q", got, test.want)
			}
		})
	}
}

// Timers that fire late because the process was paused or starved are not a disk fault. A real hang is still
// detected after it resumes.
func TestStarvedProcessIsNoFault(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		var faults, late atomic.Int64
		d := newDisk(time.Second, func(error) { faults.Add(1) })
		d.now = func() time.Time {
			if time.Since(began) < 10*time.Second {
				late.Add(int64(time.Second))
			}
			return time.Now().Add(time.Duration(late.Load()))
		}
		_ = d.timeCall("write", func() error {
			time.Sleep(10 * time.Second)
			if faults.Load() > 0 {
				t.Error("a fault was reported")
			}
			time.Sleep(2 * time.Second)
			return nil
		})
		if n := faults.Load(); n != 1 {
			t.Errorf("%d faults for a hung disk", n)
		}
	})
}

// deletions is an in-memory log that records the remaining range after each deletion.
type deletions struct {
	*raft.InmemStore
	left []string
}

func (d *deletions) DeleteRange(first, last uint64) error {
	if err := d.InmemStore.DeleteRange(first, last); err != nil {
		return err
	}
	from, _ := d.FirstIndex()
	to, _ := d.LastIndex()
	for i := from; i <= to && i > 0; i++ {
		if err := d.GetLog(i, new(raft.Log)); err != nil {
			return fmt.Errorf("a gap at %d: %w", i, err)
		}
	}
	d.left = append(d.left, fmt.Sprintf("%d-%d", from, to))
	return nil
}

// A long log prefix is deleted in batches, so that no call times out, and no batch leaves a gap.
func TestDeletePieces(t *testing.T) {
	for _, test := range []struct {
		first, last uint64
		left        string
	}{
		{1, 1100, "[513-2000 1025-2000 1101-2000]"},
		{900, 2000, "[1-899]"}, // the tail is truncated atomically
	} {
		d := &deletions{InmemStore: raft.NewInmemStore()}
		for i := range uint64(2000) {
			if err := d.StoreLog(&raft.Log{Index: i + 1}); err != nil {
				t.Fatal(err)
			}
		}
		l := watchedLog{log: d, disk: newDisk(time.Minute, func(err error) { t.Error(err) })}
		defer l.close()
		if err := l.DeleteRange(test.first, test.last); err != nil || fmt.Sprint(d.left) != test.left {
			t.Errorf("delete %d to %d: %v, left %v, want %s", test.first, test.last, err, d.left, test.left)
		}
	}
}
