package main

import (
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// A host's disks can go back to a snapshot from before the start state (rules R27, R28). To keep the search finite, a
// history only tells whether the copy has the commits that were acknowledged between the two. The simulation covers
// marks that keep advancing.

// The failures of operations that the agent treats specially.
const (
	failedOlder = "this copy is older than the pair"
	failedKeeps = "this copy has acknowledged commits that the primary lacks"
)

// snapshotPrefix makes a start state one with histories and snapshots.
const snapshotPrefix = "snapshot-"

// revertFamilies returns one narrow family of two faults. Because it matters who returns first, two more families let
// the faults end one by one: a revert after another fault, and another fault after a revert.
func revertFamilies() []*family {
	cuts := []uint8{aToWitness | witnessToA, bToWitness | witnessToB, aToB | bToA}
	faults := []verb{revert, reboot, crash, election, cut}
	starts := []string{"snapshot-armed", "snapshot-paused", "snapshot-exposed", "snapshot-witness-lost"}
	return []*family{
		{name: "reverts", about: "a host whose disks go back to an earlier state", budget: 2, narrow: true,
			cuts: cuts, verbs: faults, starts: starts},
		{name: "reverting", about: "a revert at any moment of a recovery", budget: 1, verbs: []verb{revert},
			starts: append([]string{"snapshot-witness-cut", "snapshot-promoted"}, starts...)},
		{name: "reverted", about: "what happens after a revert", budget: 1, cuts: cuts, verbs: faults,
			starts: []string{"snapshot-old-primary", "snapshot-old-mirror"}},
	}
}

// takeSnapshots keeps the hosts' epoch files, and logs the marks as the leader's next batch would.
func (s *state) takeSnapshots() {
	s.snapshots = &[2]lease.File{s.hosts[a].file, s.hosts[b].file}
	s.runSteps(3)
	record := *s.record
	record.Marks = s.leader.watch.Marks(&record)
	s.record = &record
}

// revertDisks is enabled only while the other copy is intact, so that there is always something to lose.
func (s *state) revertDisks(x side) {
	s.loseHost(x)
	h := s.mutableHost(x)
	h.file, h.db.reverted, h.db.log, h.db.settled = s.snapshots[x], true, nil, 0
}

func (s *state) historyOf(d *database) *lineage.History {
	switch {
	case s.snapshots == nil:
		return nil
	case d.reverted:
		return &lineage.History{Ends: []lineage.Point{{Branch: 1, Offset: 1}}, Exact: true}
	}
	return &lineage.History{Ends: []lineage.Point{{Branch: 1, Offset: 2}}, Exact: true}
}

// needsForcedFailover reports whether the primary is older than a pair that was not armed.
func (s *state) needsForcedFailover() bool {
	primary := s.hosts[sideOf(string(s.record.Primary))]
	return primary.db.reverted && primary.file.Released == s.record.Epoch &&
		s.record.Right == pair.RightSole && s.record.Procedure == nil
}
