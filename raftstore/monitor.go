package raftstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

const (
	// monitorInterval is how often a node checks its files and measures its disk. After a slow measurement it uses
	// slowMonitorInterval, to reach a verdict soon.
	monitorInterval     = 3 * time.Second
	slowMonitorInterval = time.Second

	// commitWriteInterval limits the writes of the commit file.
	commitWriteInterval = 20 * time.Millisecond
)

// monitor watches the data directory of a running node, on goroutines that raft never waits for. An idle node writes
// nothing, and a busy one writes through an open file, so neither would notice what happens to its directory.
type monitor struct {
	store    *Store
	dir      string
	insecure bool
	bolt     *boltStore

	commits commitWriter
	speed   diskSpeed
}

// startMonitor starts the goroutines of the monitor. Close waits for them as for requests, because the disk may hang.
func (s *Store) startMonitor(o Options, bolt *boltStore) {
	m := &monitor{store: s, dir: o.Dir, insecure: o.Insecure, bolt: bolt}
	m.commits = commitWriter{path: filepath.Join(o.Dir, commitFile), record: s.network.commits.record.Load}
	_ = m.commits.reopen() // repeated and reported by measureDisk
	s.network.commits.findCopies()
	s.monitor = m
	s.requests.Go(func() {
		checked := make(chan struct{})
		go func() {
			defer close(checked)
			m.runChecks()
		}()
		m.saveCommits()
		<-checked
		m.commits.close()
	})
}

// Problems returns what this node has found wrong with its disk and its log. It does not block.
func (s *Store) Problems() []protocol.NodeProblem {
	if s.monitor == nil {
		return nil
	}
	var problems []protocol.NodeProblem
	if paths := s.network.commits.copies.Load(); paths != nil && len(*paths) > 0 {
		problems = append(problems, droppedProblem(*paths))
	}
	return append(problems, s.monitor.speed.problems()...)
}

// sleep returns false if the store is closed.
func (m *monitor) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-m.store.closing:
		return false
	}
}

// saveCommits writes the commit file whenever an entry was applied, and when the store is closed.
func (m *monitor) saveCommits() {
	defer m.saveCommit()
	for {
		applied := m.store.fsm.appliedChanged.nextSignal()
		m.saveCommit()
		if !m.sleep(commitWriteInterval) {
			return
		}
		select {
		case <-applied:
		case <-m.store.closing:
			return
		}
	}
}

func (m *monitor) saveCommit() {
	if t := m.store.network; t.beginTurn() {
		t.commits.advance(m.store.raft)
		t.endTurn()
	}
	_, _ = m.commits.write() // reported by measureDisk
}

func (m *monitor) runChecks() {
	for interval := monitorInterval; m.sleep(interval); {
		if err := m.checkFiles(); err != nil {
			m.store.disk.reportFault(err)
			return
		}
		m.store.network.commits.findCopies()
		interval = slowMonitorInterval
		if m.measureDisk() {
			interval = monitorInterval
		}
	}
}

// measureDisk syncs the commit file, and reports whether that was fast. A failure is no fault: the node can still
// confirm a leader, and the nodes of a witness may share their storage.
func (m *monitor) measureDisk() bool {
	fast, changed := m.speed.measure(func() error {
		if err := m.commits.reopen(); err != nil {
			return err
		}
		file, err := m.commits.write()
		if err != nil {
			return err
		}
		return syncData(file)
	})
	if !changed {
		return fast
	}
	if problems := m.speed.problems(); len(problems) > 0 {
		m.store.peers.log.Warn("the disk is slow or failing", "problem", problems[0].Text, "remedy", problems[0].Remedy)
	} else {
		m.store.peers.log.Info("the disk is fast again")
	}
	return fast
}

// checkFiles returns an error if a restart would not find what this node has acknowledged. An error that proves
// nothing, such as too many open files, is ignored.
func (m *monitor) checkFiles() error {
	path := filepath.Join(m.dir, logFile)
	switch current, err := os.Stat(path); {
	case isMissing(err) && m.ownsDirectory() && filesys.MayExist(filepath.Join(m.dir, snapshotDir)):
		return fmt.Errorf("%s: %w", path, errReplaced)
	case isMissing(err):
		return errors.Join(fmt.Errorf("%s was deleted, moved or hidden by a mount while this node ran: bring the "+
			"files back or, if they are lost, just start the node again to let it catch up. See docs/guides/nodes.md",
			path), m.preventFounding())
	case err != nil:
		return nil //nolint:nilerr // see above
	case !m.bolt.isFile(current), recoverDamage(m.bolt.checkCurrent) != nil:
		return fmt.Errorf("%s: %w", path, errReplaced)
	}
	return errors.Join(m.checkFormat(), m.checkSnapshot(), m.checkIdentity())
}

func isMissing(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

// preventFounding records in an emptied directory that its node belongs to a group. A service manager restarts the
// node at once, and a first member could otherwise found a second group before any other node has called it.
func (m *monitor) preventFounding() error {
	id := m.store.identity.get()
	if id.Empty || filesys.MayExist(filepath.Join(m.dir, snapshotDir)) || checkFormat(m.dir, m.insecure) != nil {
		return nil //nolint:nilerr // the node has no group, or refuses to start on what is left
	}
	id = newIdentity(id.Node, true)
	id.Emptied = true
	return writeIdentity(identityFile{m.dir}, id)
}

// ownsDirectory reports whether the directory still has this node's identity, and so is no other node's or disk's.
func (m *monitor) ownsDirectory() bool {
	id, err := readIdentity(identityFile{m.dir})
	return err == nil && id.Directory == m.store.identity.get().Directory
}

// prepareRestart runs before a node exits whose log file was replaced. If it cannot bring its own log back, the node
// must not vote until a leader has brought it up to date. The only voter has no leader to wait for.
func (m *monitor) prepareRestart() error {
	if !m.ownsDirectory() {
		return nil
	}
	id := m.store.identity.get()
	err := recoverDamage(m.writeLogBack)
	if err != nil {
		err = fmt.Errorf("the log may now lack what the node has acknowledged: %w", err)
	}
	if err != nil && len(voterIDs(m.store.Servers())) > 1 {
		id.OlderLog = id.OlderLog || id.mayVote()
		id.AdmittedTerm = m.store.raft.CurrentTerm()
		id.KeptVote = false
	}
	return errors.Join(err, writeIdentity(identityFile{m.dir}, id))
}

// writeLogBack copies the open log file to its path, and keeps the file that it finds there. The open file may be the
// last copy, because one job may have replaced the files of all nodes.
func (m *monitor) writeLogBack() error {
	content, err := m.bolt.retire()
	if err != nil {
		return fmt.Errorf("read the open file: %w", err)
	}
	if index := lastSnapshot(m.store.raft).Index; index > 0 && lacksSnapshot(filepath.Join(m.dir, snapshotDir), index) {
		return errors.New("its snapshot is gone too")
	}
	path := filepath.Join(m.dir, logFile)
	if err := os.Link(path, path+".found-"+clock.Now().UTC().Format(fileTimeLayout)); err != nil && !isMissing(err) {
		return err
	}
	return WriteFile(path, content)
}

func (m *monitor) checkIdentity() error {
	file := identityFile{m.dir}
	// The directory's ID never changes while the node runs, so a concurrent update does not matter.
	switch id, err := readIdentity(file); {
	case err != nil && !errors.Is(err, ErrDamaged):
		return nil // see checkFiles
	case err != nil || id.Directory != m.store.identity.get().Directory:
		return fmt.Errorf("%s was deleted, replaced or damaged while this node ran", file.path())
	}
	return nil
}

// checkSnapshot replaces a snapshot that is gone. Exiting instead would discard the last copy of the compacted entries,
// and a cleanup job may have run on all nodes.
func (m *monitor) checkSnapshot() error {
	dir := filepath.Join(m.dir, snapshotDir)
	index := lastSnapshot(m.store.raft).Index
	if index == 0 || !lacksSnapshot(dir, index) {
		return nil
	}
	m.store.peers.log.Warn("the newest snapshot was deleted while this node ran; writing another", "dir", dir)
	if err := m.store.raft.Snapshot().Error(); err != nil && lacksSnapshot(dir, index) {
		return fmt.Errorf("the newest snapshot in %s was deleted while this node ran, and not replaced: %w", dir, err)
	}
	return nil
}

// lacksSnapshot reports whether dir certainly has no complete snapshot that includes the entry at index.
func lacksSnapshot(dir string, index uint64) bool {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return isMissing(err)
	}
	return !slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		has := func(name string) bool { return filesys.MayExist(filepath.Join(dir, e.Name(), name)) }
		return snapshotIndexOf(e) >= index && has(snapshotMeta) && has(snapshotState)
	})
}

// checkFormat writes the format file again if it is gone, because the node could not start without it.
func (m *monitor) checkFormat() error {
	if filesys.MayExist(filepath.Join(m.dir, formatFile)) {
		return nil
	}
	m.store.peers.log.Warn("the format file was deleted while this node ran; writing it again", "dir", m.dir)
	return writeFormat(m.dir, m.insecure)
}
