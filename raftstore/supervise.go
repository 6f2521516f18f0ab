package raftstore

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

// supervision is the state kept between rounds of Supervise.
type supervision struct {
	term             uint64
	reports          map[string]report
	unreachableSince time.Time // zero: this node does not lead, or can be reached
}

// Supervise checks the other nodes once per RPC timeout until ctx ends or the store is closed. While this node leads,
// it also gives a group of an older release its identity, readmits members whose directories are empty, gives every
// nonvoter that has caught up a vote, and hands over if the others cannot reach it. Call it once.
func (s *Store) Supervise(ctx context.Context) {
	ticker := time.NewTicker(s.timing.RPC)
	defer ticker.Stop()
	var last supervision
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		case <-s.closing:
			return
		}
		this := supervision{term: s.leadingTerm(), reports: s.checkLinks(ctx)}
		if this.term == last.term {
			this.unreachableSince = last.unreachableSince
		}
		if this.term != 0 && this.term == s.leadingTerm() {
			s.superviseMembers(ctx, this, last)
			this.unreachableSince = s.stepDownIfUnreachable(ctx, this)
		}
		last = this
	}
}

func (s *Store) superviseMembers(ctx context.Context, this, last supervision) {
	bounded, cancel := context.WithTimeout(ctx, 3*s.timing.RPC)
	defer cancel()
	err := s.migrateIdentity(bounded, this.reports)
	for _, member := range s.withoutSelf(s.Servers()) {
		r, answered := this.reports[member.ID]
		switch id := raft.ServerID(member.ID); {
		case !answered || s.otherGroup(r, true) || s.isBeingAdded(id):
		case r.Empty:
			// One round's delay lets a founder that is late write its own first entry.
			if last.reports[member.ID].Directory == r.Directory {
				err = errors.Join(err, s.readmitMember(bounded, id, r.Directory))
			}
		case member.Nonvoter && r.mayVote() && s.keepsUp(id, this.term, s.raft.CommitIndex()):
			err = errors.Join(err, s.promoteNonvoter(bounded, member))
		}
	}
	if err != nil && ctx.Err() == nil && this.term == s.leadingTerm() {
		s.peers.log.WarnContext(ctx, "members not updated, will retry", "error", err)
	}
}

// keepsUp reports whether a member has all but a few of the entries up to an index.
func (s *Store) keepsUp(id raft.ServerID, term, index uint64) bool {
	match := s.confirm.acceptanceOf(id, term).match
	return match > 0 && match+maxEntryLag >= index
}

// readmitMember demotes a member with an empty directory to a nonvoter, and only then lets it receive entries.
// The other voters commit that change without it, which proves that this node still leads.
func (s *Store) readmitMember(ctx context.Context, id raft.ServerID, directory string) error {
	term := s.raft.CurrentTerm()
	if s.network.admitted.directoryOf(id, term) == directory {
		return nil
	}
	unlock, err := s.lockMembers(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	demote := func() raft.IndexFuture { return s.raft.DemoteVoter(id, 0, s.timing.RPC) }
	if _, err := s.changeMembers(ctx, demote); err != nil {
		return err
	}
	s.network.admitted.add(id, directory, term)
	s.peers.log.WarnContext(ctx, "node has an empty data directory, and no vote until it has caught up", "node", id)
	return nil
}
