package raftstore

import (
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"runtime/debug"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// checkIntegrity reads the whole log, the term, the vote and the snapshots, and reports missing or corrupt data.
// Raft would panic over most of it later.
func checkIntegrity(dir string, entries raft.LogStore, promises raft.StableStore, log hclog.Logger) error {
	snapshots, err := openSnapshots(dir, log)
	if err != nil {
		return fmt.Errorf("open the snapshots in %s: %w", dir, withRemedy(err))
	}
	reaches, err := newestIntactIndex(snapshots)
	if err != nil {
		return fmt.Errorf("look for snapshots in %s: %w", dir, err)
	}
	first, last, err := checkLog(entries, promises, reaches)
	if err != nil {
		return damagedFile(filepath.Join(dir, logFile), err)
	}
	// The node has acknowledged every entry in a damaged snapshot, so the log must still have them.
	promised, err := snapshots.highestIndex()
	if err != nil {
		return fmt.Errorf("look for snapshots in %s: %w", dir, err)
	}
	if first <= reaches+1 && max(reaches, last) >= promised {
		return nil
	}
	why := errors.New("it has no intact snapshot")
	if reaches > 0 {
		why = fmt.Errorf("the newest intact snapshot ends with entry %d", reaches)
	}
	return damagedFile(filepath.Join(dir, snapshotDir),
		fmt.Errorf("%w; entries up to %d are needed, but the log has %d to %d", why, max(promised, last), first, last))
}

// checkLog reads the term, the vote and every entry. Gaps are allowed where a snapshot covers them: a lagging
// node receives a snapshot, keeps its old entries, and continues after the snapshot.
func checkLog(entries raft.LogStore, promises raft.StableStore, reaches uint64) (first, last uint64, err error) {
	term, err := readTermAndVote(promises)
	if err != nil {
		return 0, 0, err
	}
	if first, err = entries.FirstIndex(); err != nil {
		return 0, 0, err
	}
	if last, err = entries.LastIndex(); err != nil || last == 0 {
		return 0, 0, err
	}
	before := uint64(0)
	for index := first; index <= last; index++ {
		var entry raft.Log
		switch err := entries.GetLog(index, &entry); {
		case errors.Is(err, raft.ErrLogNotFound) && index <= reaches:
			// Entries before the gap may be from an old leader, with any term.
			index = reaches
			before = 0
		case errors.Is(err, raft.ErrLogNotFound):
			return 0, 0, fmt.Errorf("entry %d is missing", index)
		case err != nil:
			return 0, 0, err
		case entry.Term < before || entry.Term > term:
			return 0, 0, fmt.Errorf("entry %d has term %d, the previous entry has term %d, and the node's term is %d",
				index, entry.Term, before, term)
		default:
			before = entry.Term
		}
	}
	return first, last, nil
}

// readTermAndVote reads the term and the vote.
func readTermAndVote(s raft.StableStore) (term uint64, err error) {
	term, err = s.GetUint64([]byte(keyTerm))
	_, voteErr := s.GetUint64([]byte(keyVoteTerm))
	_, candidateErr := s.Get([]byte(keyVoteCandidate))
	for _, err := range []error{err, voteErr, candidateErr} {
		if err != nil && !isNotFound(err) {
			return 0, err
		}
	}
	return term, nil
}

// newestIntactIndex returns the index of the newest restorable snapshot, or 0.
func newestIntactIndex(s raft.SnapshotStore) (uint64, error) {
	all, err := s.List()
	if err != nil {
		return 0, err
	}
	if len(all) == 0 {
		return 0, nil
	}
	return all[0].Index, nil
}

// recoverDamage converts a bbolt panic, or a fault in a mapped page, into ErrDamaged.
func recoverDamage(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		what := recover()
		if bug, ok := what.(runtime.Error); ok {
			if _, fault := bug.(interface{ Addr() uintptr }); !fault {
				panic(bug) // a bug here or in a library, not disk corruption
			}
		}
		if what != nil {
			err = fmt.Errorf("%w: %v", ErrDamaged, what)
		}
	}()
	return f()
}
