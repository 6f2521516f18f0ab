package raftstore

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Offline is the data directory of a stopped node. The node cannot start until Close.
type Offline struct {
	dir      string
	stores   *Stores
	snapshot *raft.SnapshotMeta // the newest; nil: there is none
	log      []*raft.Log        // all entries, also those that the snapshot covers
}

// OpenOffline checks and reads the data directory of node id. For insecure, see [Options].
func OpenOffline(dir, id string, insecure bool, logger *slog.Logger) (*Offline, error) {
	if _, err := os.Stat(filepath.Join(dir, logFile)); err != nil {
		return nil, fmt.Errorf("%s holds no Raft log (%w): use a node that has its data, or restore a backup", dir, err)
	}
	if err := cmp.Or(checkFormat(dir, insecure), checkRecoverable(dir, id)); err != nil {
		return nil, err
	}
	stores, err := openStores(dir, newRaftLog(cmp.Or(logger, slog.New(slog.DiscardHandler))))
	if errors.Is(err, errInUse) {
		return nil, fmt.Errorf("%w: stop the node first (systemctl stop witnessd)", err)
	}
	if err != nil {
		return nil, err
	}
	s := &Offline{dir: dir, stores: stores}
	if err = s.read(); err == nil && !slices.ContainsFunc(s.Members(), func(m Server) bool { return m.ID == id }) {
		err = fmt.Errorf("node %s is not a member of a witness according to %s: use another node, or restore a backup",
			id, dir)
	}
	if err != nil {
		return nil, errors.Join(err, stores.Close())
	}
	return s, nil
}

func (s *Offline) read() error {
	snapshots, err := s.stores.Snapshots.List()
	if err != nil {
		return fmt.Errorf("list the snapshots: %w", err)
	}
	if len(snapshots) > 0 {
		s.snapshot = snapshots[0]
	}
	first, errFirst := s.stores.Log.FirstIndex()
	last, errLast := s.stores.Log.LastIndex()
	if err := errors.Join(errFirst, errLast); err != nil {
		return fmt.Errorf("read the log: %w", err)
	}
	for index := max(first, 1); index <= last; index++ {
		entry := &raft.Log{}
		switch err := s.stores.Log.GetLog(index, entry); {
		case errors.Is(err, raft.ErrLogNotFound) && index <= s.snapshotIndex(): // a gap that the snapshot covers
		case err != nil:
			return fmt.Errorf("read entry %d of the log: %w", index, err)
		default:
			s.log = append(s.log, entry)
		}
	}
	return nil
}

// Close releases the directory. It may be called again.
func (s *Offline) Close() error { return s.stores.Close() }

func (s *Offline) snapshotIndex() uint64 {
	if s.snapshot == nil {
		return 0
	}
	return s.snapshot.Index
}

// entriesAfterSnapshot returns the entries of one type after the snapshot.
func (s *Offline) entriesAfterSnapshot(kind raft.LogType) []*raft.Log {
	return slices.DeleteFunc(slices.Clone(s.log), func(e *raft.Log) bool {
		return e.Type != kind || e.Index <= s.snapshotIndex()
	})
}

// Last returns the index and term of the newest entry.
func (s *Offline) Last() (index, term uint64) {
	if s.snapshot != nil {
		index = s.snapshot.Index
		term = s.snapshot.Term
	}
	if n := len(s.log); n > 0 && s.log[n-1].Index > index {
		index = s.log[n-1].Index
		term = s.log[n-1].Term
	}
	return index, term
}

// Members returns the group as this node would see it at its start.
func (s *Offline) Members() []Server {
	var group raft.Configuration
	if s.snapshot != nil {
		group = s.snapshot.Configuration
	}
	if changes := s.entriesAfterSnapshot(raft.LogConfiguration); len(changes) > 0 {
		group = raft.DecodeConfiguration(changes[len(changes)-1].Data)
	}
	var members []Server
	for _, m := range group.Servers {
		members = append(members, fromRaft(m))
	}
	return members
}

// Backup brings an empty machine to this node's state, and writes that out for [Restore]. The entries after the
// snapshot need not all have been committed: omit gets them, and returns the positions of those to leave out.
func (s *Offline) Backup(w io.Writer, m Machine, omit func(entries [][]byte) (map[int]bool, error)) (err error) {
	var state snapshot
	if s.snapshot != nil {
		_, content, err := s.stores.Snapshots.Open(s.snapshot.ID)
		if err != nil {
			return fmt.Errorf("open the snapshot: %w", err)
		}
		state.applied, err = restoreMachine(m, content)
		if err = errors.Join(err, content.Close()); err != nil {
			return err
		}
	}
	commands := s.entriesAfterSnapshot(raft.LogCommand)
	data := make([][]byte, len(commands))
	for i, e := range commands {
		data[i] = e.Data
	}
	omitted, err := omit(data)
	if err != nil {
		return err
	}
	for i, e := range commands {
		if !omitted[i] {
			m.Apply(e.Index, e.Term, e.Data)
			state.applied = e.Index
		}
	}
	var content bytes.Buffer
	state.write, err = m.Snapshot()
	if err == nil {
		err = state.writeTo(&content)
	}
	if err != nil {
		return fmt.Errorf("take a snapshot: %w", err)
	}
	index, term := s.Last()
	return writeBackup(w, backupMeta{index, term, uint64(content.Len())}, &content)
}

// SetAddresses changes members' addresses, by ID, throughout the log and the newest snapshot. IDs, votes, indexes
// and terms are unchanged, so it is safe on any subset of the nodes. It can be repeated after an interruption.
func (s *Offline) SetAddresses(addresses map[string]string) error {
	moved := func(group raft.Configuration) (raft.Configuration, bool) {
		next := group.Clone()
		for i, m := range next.Servers {
			next.Servers[i].Address = cmp.Or(raft.ServerAddress(addresses[string(m.ID)]), m.Address)
		}
		return next, !slices.Equal(next.Servers, group.Servers)
	}
	var entries []*raft.Log
	for _, e := range s.log {
		if e.Type != raft.LogConfiguration {
			continue
		}
		if group, changed := moved(raft.DecodeConfiguration(e.Data)); changed {
			e.Data = raft.EncodeConfiguration(group)
			entries = append(entries, e)
		}
	}
	if err := s.stores.Log.StoreLogs(entries); err != nil { // one transaction
		return fmt.Errorf("write the addresses to the log: %w", withRemedy(err))
	}
	if s.snapshot == nil {
		return nil
	}
	if group, changed := moved(s.snapshot.Configuration); changed {
		if err := s.copySnapshot(group); err != nil {
			return fmt.Errorf("write the addresses to the snapshot: %w", withRemedy(err))
		}
	}
	return nil
}

// copySnapshot replaces the newest snapshot with a copy that has another configuration.
func (s *Offline) copySnapshot(group raft.Configuration) error {
	old := s.snapshot
	_, content, err := s.stores.Snapshots.Open(old.ID)
	if err != nil {
		return err
	}
	state, err := io.ReadAll(content)
	if err = errors.Join(err, content.Close()); err != nil {
		return err
	}
	_, encoder := raft.NewInmemTransport("") // only encodes addresses
	sink, err := s.stores.Snapshots.Create(old.Version, old.Index, old.Term, group, old.ConfigurationIndex, encoder)
	if err != nil {
		return err
	}
	if _, err := sink.Write(state); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	if err := sink.Close(); err != nil {
		return err
	}
	// Raft chooses between snapshots of one index by the wall clock in their names, which may have gone back.
	snapshots := filepath.Join(s.dir, snapshotDir)
	if _, err := os.Stat(filepath.Join(snapshots, sink.ID())); err != nil {
		return fmt.Errorf("check this machine's clock: %w", err)
	}
	if err := os.RemoveAll(filepath.Join(snapshots, old.ID)); err != nil {
		return err
	}
	old.ID = sink.ID()
	old.Configuration = group
	return filesys.SyncDir(snapshots)
}
