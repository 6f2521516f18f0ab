package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// A leader has every committed entry, unless it was elected by a node that had started from an older copy of its disk.
// Nobody can prevent that election, because the nodes that know better are down. When such a node returns, it keeps a
// copy of its state and then follows the leader, which may have made decisions of its own by then.
//
// If the node's machine or snapshot already includes a dropped entry, raft would keep that state forever. The node
// then exits, and discards its log and snapshots when it starts again.

// The copies are files in the data directory. The problem lasts as long as one of them is there.
const (
	droppedPrefix = "dropped-"
	droppedSuffix = ".backup"
)

func droppedProblem(paths []string) protocol.NodeProblem {
	return protocol.ProblemKind{Code: "committed_changes_dropped", Critical: true}.With(
		"had to drop committed changes that the leader lacks, because another node went back to an older disk; "+
			"the former state is in "+strings.Join(paths, ", "),
		"check the pairs, repeat the lost changes or restore that backup, then move it out of the data directory: "+
			"see docs/guides/recovery.md")
}

var errDiverged = errors.New("its state includes changes that the leader lacks; its next start discards them")

// commitGuard compares each request of a leader with what this node knows to be committed. Its methods need the
// transport's turn.
type commitGuard struct {
	dir        string // empty: the node has none
	newMachine func() Machine
	stores     *Stores
	log        raft.LogStore
	identity   *identityStore
	disk       *disk
	logger     *slog.Logger

	record  atomic.Pointer[commitRecord] // may be read at any time
	copies  atomic.Pointer[[]string]     // their paths; may be read at any time
	applied position                     // the last entry that raft has passed to the machine, or would have
	copied  position                     // the record's last entry, if a copy includes it
}

func (s *Store) newCommitGuard(o Options) *commitGuard {
	g := &commitGuard{
		newMachine: o.NewMachine, stores: s.stores, log: s.log, identity: s.identity, disk: s.disk, logger: o.Logger,
	}
	var record commitRecord
	if o.Stores == nil {
		g.dir, record = o.Dir, readCommitRecord(o.Dir, s.identity.get().Directory)
	}
	g.record.Store(&record)
	return g
}

// advance catches up with raft's commit index.
func (g *commitGuard) advance(r *raft.Raft) {
	index := r.CommitIndex()
	if index <= g.applied.Index {
		return
	}
	var entry raft.Log
	if g.log.GetLog(index, &entry) != nil { // compacted meanwhile
		g.advanceToSnapshot(r, nil)
		return
	}
	g.applied = position{entry.Index, entry.Term}
	record := g.record.Load()
	g.record.Store(new(record.extendedTo(g.applied, findTermChanges(g.log, record.Last, g.applied))))
}

// advanceToSnapshot catches up with a snapshot that raft has restored. The log may hold other entries at its indexes.
func (g *commitGuard) advanceToSnapshot(r *raft.Raft, termChanges []position) {
	if last := lastSnapshot(r); last.Index > g.applied.Index {
		g.applied = last
		g.record.Store(new(g.record.Load().extendedTo(last, termChanges)))
	}
}

// checkLeader returns nil if raft may handle the request.
func (g *commitGuard) checkLeader(r *raft.Raft, leader leaderLog) error {
	if g.identity.get().Diverged {
		return errDiverged
	}
	g.advance(r)
	if leader.term < r.CurrentTerm() { // a deposed leader may lack entries, and raft refuses it
		return nil
	}
	record := g.record.Load()
	diverged := leader.lacks(g.applied) || leader.forkedFrom(g.log, r.LastIndex())
	if !diverged && !leader.lacks(record.Last) {
		return nil
	}
	err := g.keepCopy(record.Last, leader)
	if err == nil && diverged {
		err = g.markDiverged(leader.term)
	}
	if err != nil {
		g.disk.reportFault(fmt.Errorf("leader %s lacks committed changes of this node: %w", leader.id, err))
		return err
	}
	// Raft now looks for the last common entry. If that precedes the applied one, a later request shows it.
	g.record.Store(new(record.truncatedTo(g.applied)))
	g.copied = g.applied
	return nil
}

// keepCopy writes a backup of the state after the entry last.
func (g *commitGuard) keepCopy(last position, leader leaderLog) error {
	if last == g.copied && last.Index > 0 {
		return nil
	}
	if g.dir == "" || g.newMachine == nil {
		return errors.New("it cannot keep a copy of them, and so does not drop them")
	}
	state := &Offline{stores: g.stores}
	var backup bytes.Buffer
	err := recoverDamage(state.read)
	if err == nil {
		state.log = slices.DeleteFunc(state.log, func(e *raft.Log) bool { return e.Index > last.Index })
		err = state.Backup(&backup, g.newMachine(), func([][]byte) (map[int]bool, error) { return nil, nil })
	}
	name := fmt.Sprintf("%s-%d", clock.Now().UTC().Format(fileTimeLayout), last.Index)
	path := filepath.Join(g.dir, droppedPrefix+name+droppedSuffix)
	if err == nil {
		err = WriteFile(path, backup.Bytes())
	}
	if err != nil {
		return fmt.Errorf("keep a copy of them: %w", err)
	}
	g.findCopies()
	g.logger.Error("committed changes are dropped, because the leader lacks them: another node went back to an older "+
		"disk. See docs/guides/recovery.md", "leader", leader.id, "index", last.Index, "term", last.Term, "copy", path)
	return nil
}

// markDiverged has the next start discard the log, and returns the reason to exit. The node votes again once it has
// caught up with the leader of term.
func (g *commitGuard) markDiverged(term uint64) error {
	_, err := g.identity.update(func(id *identity) bool {
		id.KeptVote = id.KeptVote || id.mayVote()
		id.Diverged = true
		id.AdmittedTerm = term
		id.OlderLog = false
		return true
	})
	if err != nil {
		return err
	}
	return fmt.Errorf("%w; a copy is in %s", errDiverged, filepath.Join(g.dir, droppedPrefix+"*"))
}

// handleLeaderRequest passes entries or a snapshot to raft, unless they contradict this node's state.
func (t *transport) handleLeaderRequest(rpc raft.RPC) raft.RPCResponse {
	r := t.raft.Load()
	leader := leaderLogOf(rpc.Command)
	if err := t.commits.checkLeader(r, leader); err != nil {
		drainRequest(rpc)
		return raft.RPCResponse{Error: fmt.Errorf("node %s refuses: %w", t.id, err)}
	}
	request, isSnapshot := rpc.Command.(*raft.InstallSnapshotRequest)
	t.installing.Store(isSnapshot)
	response := t.exchange(rpc)
	t.installing.Store(false)
	if isSnapshot {
		t.commits.advanceToSnapshot(r, decodeTermChanges(request.Peers))
	}
	return response
}

// discardDiverged deletes the log and the snapshots of a diverged node, and keeps its term and vote. After a crash at
// any point, the directory is intact and still marked.
func discardDiverged(dir string, stores *Stores, ids *identityStore) error {
	if !ids.get().Diverged {
		return nil
	}
	if err := stores.Log.DeleteRange(0, math.MaxUint64); err != nil {
		return err
	}
	snapshots := filepath.Join(dir, snapshotDir)
	all, err := os.ReadDir(snapshots)
	for _, e := range all { // a half-deleted snapshot would count as damage, and an unfinished one does not
		path := filepath.Join(snapshots, e.Name())
		err = errors.Join(err, os.Rename(path, path+unfinishedSuffix))
	}
	if err == nil {
		err = errors.Join(filesys.SyncDir(snapshots), removeAll(snapshots, "*"+unfinishedSuffix))
	}
	if err != nil {
		return err
	}
	if err := filesys.Remove(filepath.Join(dir, commitFile)); err != nil {
		return err
	}
	_, err = ids.update(func(id *identity) bool {
		id.Diverged = false
		return true
	})
	return err
}

// findCopies looks for the copies in the data directory. It needs no turn. The last result stays if it cannot look.
func (g *commitGuard) findCopies() {
	entries, err := os.ReadDir(g.dir)
	if err != nil {
		return
	}
	var paths []string
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), droppedPrefix) && strings.HasSuffix(e.Name(), droppedSuffix) {
			paths = append(paths, filepath.Join(g.dir, e.Name()))
		}
	}
	g.copies.Store(&paths)
}
