package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// An empty node cannot distinguish a first start from the loss of its disk, and neither can a majority of empty
// nodes: the missing member may hold all the data. So a group is founded only when every initial member has
// reported that it is empty.

// chooseFounders returns the directories that found a new group, by node, or what this node is waiting for.
func chooseFounders(self report, others []Server, reports map[string]report) (_ map[string]string, waiting string) {
	founders := map[string]string{self.Node: self.Directory}
	var silent []string
	exists := self.Claimed
	for _, node := range others {
		r, answered := reports[node.ID]
		switch theirs := r.Founders; {
		case !answered:
			silent = append(silent, node.ID)
		case theirs[self.Node] == self.Directory && listsAll(theirs, others):
			return theirs, "" // that node saw all directories empty, this one among them
		case !r.isBlank():
			exists = true
		}
		founders[node.ID] = r.Directory
	}
	switch {
	case exists:
		return nil, "a leader to admit this node, because a witness already exists; if it has lost its quorum for good, " +
			"run witnessd recover --alone on a node that has data, or restore a backup; to found a new one, stop all nodes " +
			"and empty their data directories before starting any"
	case len(silent) > 0:
		return nil, strings.Join(silent, ", ") + " to answer: a new witness starts only when all listed nodes run"
	}
	return founders, ""
}

func listsAll(founders map[string]string, others []Server) bool {
	return len(founders) == len(others)+1 && !slices.ContainsFunc(others, func(node Server) bool {
		_, listed := founders[node.ID]
		return !listed
	})
}

// FoundAlone makes a stopped node without state the only member of a new group. For insecure, see [Options].
func FoundAlone(dir string, self Server, insecure bool, logger *slog.Logger) (err error) {
	if err := checkFormat(dir, insecure); err != nil {
		return err
	}
	stores, err := openStores(dir, newRaftLog(cmp.Or(logger, slog.New(slog.DiscardHandler))))
	if errors.Is(err, errInUse) {
		return fmt.Errorf("%w: stop the node first (systemctl stop witnessd)", err)
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stores.Close()) }()
	exists, err := raft.HasExistingState(stores.Log, stores.Stable, stores.Snapshots)
	if err != nil {
		return fmt.Errorf("look for an earlier state: %w", err)
	}
	if exists {
		return fmt.Errorf("%s has the data of a witness, so nothing was changed", dir)
	}
	if err := writeNewIdentity(dir, self.ID); err != nil {
		return err
	}
	config := raft.DefaultConfig()
	config.LocalID = raft.ServerID(self.ID)
	members := raft.Configuration{Servers: []raft.Server{self.toRaft()}}
	// Only older versions of raft's protocol use the transport.
	if err := raft.BootstrapCluster(config, stores.Log, stores.Stable, stores.Snapshots, nil, members); err != nil {
		return fmt.Errorf("write the first entry to %s (empty it before trying again): %w", dir, withRemedy(err))
	}
	return nil
}

// runFounding runs on an empty node that has a list of initial members, until it has founded a group or a leader
// admits it.
func (s *Store) runFounding(ctx context.Context, first []Server) {
	// Members that were added later are not on the list. If they exist, they call this node within this delay.
	delay := 2 * s.timing.Election
	began := clock.Now()
	logged := ""
	for ; s.identity.get().Empty; delay = s.timing.Commit {
		if clock.Sleep(ctx, delay) != nil {
			return
		}
		founders, waiting := s.findFounders(ctx, first)
		if founders != nil {
			if err := s.bootstrap(founders, first); err != nil && ctx.Err() == nil {
				s.disk.reportFault(err)
			}
			return
		}
		if waiting != logged && clock.Since(began) > 2*s.timing.RPC && s.identity.get().Empty && ctx.Err() == nil {
			logged = waiting
			s.peers.log.WarnContext(ctx, "the data directory is empty, so this node has no vote", "waiting_for", waiting)
		}
	}
}

func (s *Store) findFounders(ctx context.Context, first []Server) (_ map[string]string, waiting string) {
	others := s.withoutSelf(first)
	reports := s.network.probeAll(ctx, others)
	return chooseFounders(report{identity: s.identity.get(), Claimed: s.network.claimed.Load()}, others, reports)
}

// withoutSelf returns the nodes other than this one.
func (s *Store) withoutSelf(nodes []Server) []Server {
	return slices.DeleteFunc(slices.Clone(nodes), func(node Server) bool { return node.ID == string(s.id) })
}

// bootstrap writes the identity of a new group, and then its first entry, which is the same on every node.
func (s *Store) bootstrap(founders map[string]string, first []Server) error {
	defer s.identity.lock()()
	id := s.identity.get()
	if !id.Empty {
		return nil // a leader has admitted this node meanwhile
	}
	id.Group = groupID(founders)
	id.Founders = founders
	id.Empty = false
	// Keep refusing requests until raft has the entry, because raft cannot bootstrap after accepting a request.
	if err := writeIdentity(s.identity.storage, id); err != nil {
		return err
	}
	var servers []raft.Server
	for _, node := range first {
		servers = append(servers, node.toRaft())
	}
	slices.SortFunc(servers, func(a, b raft.Server) int { return cmp.Compare(a.ID, b.ID) })
	if err := s.raft.BootstrapCluster(raft.Configuration{Servers: servers}).Error(); err != nil {
		return fmt.Errorf("found a new group: %w", err)
	}
	s.identity.current.Store(&id)
	s.peers.log.Info("new witness founded", "witness", id.Group)
	return nil
}

// migratedFounders returns the directories that give a group of an older release its identity, or nil if they are
// not all known yet. All members are required, so that successive leaders compute the same identity without an
// entry that older releases cannot read.
func migratedFounders(self identity, others []Server, reports map[string]report) map[string]string {
	founders := map[string]string{self.Node: self.Directory}
	complete := true
	for _, node := range others {
		r, answered := reports[node.ID]
		if r.Founders[self.Node] == self.Directory {
			return r.Founders // an earlier leader has chosen them
		}
		complete = complete && answered && !r.oldRelease() && !r.Empty && r.Group == ""
		founders[node.ID] = r.Directory
	}
	if !complete {
		return nil
	}
	return founders
}

// migrateIdentity gives an identity to a group that has none. Followers take it from the leader's next entries.
func (s *Store) migrateIdentity(ctx context.Context, reports map[string]report) error {
	if s.identity.get().Group != "" {
		return nil
	}
	founders := migratedFounders(s.identity.get(), s.withoutSelf(s.Servers()), reports)
	if founders == nil {
		return nil
	}
	if _, err := s.ReadIndex(ctx); err != nil { // a deposed leader may have an outdated list of members
		return err
	}
	changed, err := s.identity.update(func(id *identity) bool {
		if id.Group != "" {
			return false
		}
		id.Group = groupID(founders)
		id.Founders = founders
		return true
	})
	if changed && err == nil {
		s.peers.log.InfoContext(ctx, "the witness now has an identity", "witness", groupID(founders))
	}
	return err
}
