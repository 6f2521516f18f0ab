package raftstore

import (
	"bytes"
	"encoding/json"
	"slices"
	"strconv"

	"github.com/hashicorp/raft"
)

// position identifies a log entry. The zero value stands for no entry.
type position struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
}

// excludes reports whether no log can hold both entries, because the terms in a log never decrease.
func (p position) excludes(q position) bool {
	if p.Index == 0 || q.Index == 0 {
		return false
	}
	return (p.Index <= q.Index && p.Term > q.Term) || (p.Index >= q.Index && p.Term < q.Term)
}

// commitRecord is what a node knows to be committed. Raft forgets that at a restart, so the record is kept in a file:
// see commitFile. A record is never modified.
type commitRecord struct {
	Directory string   `json:"directory"` // see identity; another directory's record is void
	Last      position `json:"last"`
	// TermChanges are the entries on both sides of the latest changes of term, oldest first. They accompany a
	// snapshot, which by itself does not show whether it includes the entries that it replaces.
	TermChanges []position `json:"term_changes,omitempty"`
}

// maxTermChanges keeps the record within commitFileSize.
const maxTermChanges = 60

// extendedTo returns the record with a later last entry, and with those of changes that lie in between.
func (c commitRecord) extendedTo(last position, changes []position) commitRecord {
	if last.Index <= c.Last.Index {
		return c
	}
	all := slices.Clone(c.TermChanges)
	for _, p := range changes {
		if c.Last.Index <= p.Index && p.Index <= last.Index {
			all = append(all, p)
		}
	}
	return commitRecord{Directory: c.Directory, Last: last, TermChanges: all[max(0, len(all)-maxTermChanges):]}
}

// truncatedTo returns the record without the entries after last.
func (c commitRecord) truncatedTo(last position) commitRecord {
	changes := slices.DeleteFunc(slices.Clone(c.TermChanges), func(p position) bool { return p.Index > last.Index })
	return commitRecord{Directory: c.Directory, Last: last, TermChanges: changes}
}

// findTermChanges returns the entries on both sides of each change of term after from, up to and including to. It
// skips entries that it cannot read.
func findTermChanges(log raft.LogStore, from, to position) (changes []position) {
	for last := from; last.Term != to.Term && last.Index < to.Index; {
		var entry raft.Log
		if log.GetLog(last.Index+1, &entry) != nil {
			last = position{Index: last.Index + 1}
			continue
		}
		next := position{entry.Index, entry.Term}
		if next.Term != last.Term && last.Term != 0 {
			changes = append(changes, last, next)
		}
		last = next
	}
	return changes
}

// termChangesMark begins the term changes in InstallSnapshotRequest.Peers, which raft v1.8.0 reads only for snapshots
// of version 0. Older releases therefore ignore them.
const termChangesMark = "|terms1|"

func encodeTermChanges(changes []position) []byte {
	text, _ := json.Marshal(changes) // numbers always encode
	return append([]byte(termChangesMark), text...)
}

// decodeTermChanges returns nil for the snapshot of an older release.
func decodeTermChanges(field []byte) (changes []position) {
	if text, found := bytes.CutPrefix(field, []byte(termChangesMark)); !found || json.Unmarshal(text, &changes) != nil {
		return nil
	}
	return changes
}

// leaderLog is what a request shows of its sender's log.
type leaderLog struct {
	id        string
	term      uint64
	positions []position
	entries   []*raft.Log
}

// leaderLogOf returns the zero value for a request that is not a leader's.
func leaderLogOf(command any) leaderLog {
	switch r := command.(type) {
	case *raft.AppendEntriesRequest:
		positions := []position{{r.PrevLogEntry, r.PrevLogTerm}}
		for _, e := range r.Entries {
			positions = append(positions, position{e.Index, e.Term})
		}
		return leaderLog{id: string(r.ID), term: r.Term, positions: positions, entries: r.Entries}
	case *raft.InstallSnapshotRequest:
		positions := append(decodeTermChanges(r.Peers), position{r.LastLogIndex, r.LastLogTerm})
		return leaderLog{id: string(r.ID), term: r.Term, positions: positions}
	default:
		return leaderLog{}
	}
}

// lacks reports whether the leader's log cannot hold an entry. A log that is too short shows that too, because a new
// leader appends an entry of its own term.
func (l leaderLog) lacks(entry position) bool {
	return slices.ContainsFunc(l.positions, entry.excludes)
}

// forkedFrom reports whether the leader has another entry than log under the same index and term. That takes two
// leaders in one term, and so a node that forgot its vote. Raft would take the entries for equal.
func (l leaderLog) forkedFrom(log raft.LogStore, lastIndex uint64) bool {
	return slices.ContainsFunc(l.entries, func(theirs *raft.Log) bool {
		var ours raft.Log
		if theirs.Index > lastIndex || log.GetLog(theirs.Index, &ours) != nil || ours.Term != theirs.Term {
			return false
		}
		// Offline.SetAddresses changes the data of configurations.
		sameData := ours.Type == raft.LogConfiguration || bytes.Equal(ours.Data, theirs.Data)
		return ours.Type != theirs.Type || !sameData || !ours.AppendedAt.Equal(theirs.AppendedAt)
	})
}

// lastSnapshot returns the last entry of the snapshot that raft relies on. Raft has no other accessor for it.
func lastSnapshot(r *raft.Raft) position {
	stats := r.Stats()
	index, _ := strconv.ParseUint(stats["last_snapshot_index"], 10, 64) // always numbers
	term, _ := strconv.ParseUint(stats["last_snapshot_term"], 10, 64)
	return position{index, term}
}
