package ledger

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	logv1 "github.com/witnessd/witnessd/proto/gen/witnesslog/v1"
	"github.com/witnessd/witnessd/witnessd/cluster"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// clusterEntry is a cluster or its tombstone, with its retained events.
type clusterEntry struct {
	record cluster.Record
	kept   pairHistory
}

// FindCluster returns the live cluster with this name, or else the cluster or tombstone with this id.
func (l *Ledger) FindCluster(nameOrID string) (cluster.Record, bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	e, ok := l.state.clusters[cmp.Or(l.state.clusterNames[nameOrID], pair.ID(nameOrID))]
	return e.record, ok
}

// Clusters returns the live clusters, sorted by name.
func (l *Ledger) Clusters() []cluster.Record {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.state.liveClusters()
}

// CountClusters returns the number of live clusters.
func (l *Ledger) CountClusters() int {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return len(l.state.clusterNames)
}

func (s *state) liveClusters() (all []cluster.Record) {
	for _, name := range slices.Sorted(maps.Keys(s.clusterNames)) {
		all = append(all, s.clusters[s.clusterNames[name]].record)
	}
	return all
}

// applyClusterCommand applies a command to its cluster and records its event, or returns a refusal.
func (s *state) applyClusterCommand(c cluster.Command, term uint64) (Result, []*Change) {
	before := s.clusters[c.Next.ID].record
	if before.Removed {
		return Result{Refusal: &pair.Refusal{
			Reason: pair.ReasonRemoved, Detail: fmt.Sprintf("cluster %s was removed", before.Name),
		}}, nil
	}
	after, refusal := before.Apply(c, pair.Term(term))
	if refusal == nil {
		refusal = s.checkClusterUnique(after)
	}
	if refusal != nil {
		return Result{Refusal: refusal}, nil
	}
	facts, change := s.changeCluster(after, c.At, pair.Fact{Kind: c.Kind, Host: c.Host, Cause: c.Cause, By: c.By})
	return Result{Facts: facts}, []*Change{change}
}

// checkClusterUnique refuses a record whose id, name or hosts belong to something else. The leader's own view is not
// enough for that, because proposals for different clusters and pairs are in flight together.
func (s *state) checkClusterUnique(r cluster.Record) *pair.Refusal {
	if r.ID == "" || s.pairs[r.ID] != nil {
		return &pair.Refusal{Reason: pair.ReasonBadSpec, Detail: "a cluster must have an id of its own"}
	}
	if r.Removed {
		return nil
	}
	if _, taken := s.findByName(r.Name); taken {
		return nameTaken("pair", r.Name)
	}
	if other, taken := s.clusterNames[r.Name]; taken && other != r.ID {
		return nameTaken("cluster", r.Name)
	}
	for _, n := range r.Nodes {
		if other, taken := s.clusterHosts[n.Host]; taken && other != r.ID {
			return &pair.Refusal{Reason: pair.ReasonHostConflict, Do: "choose another host, or remove that cluster first",
				Detail: fmt.Sprintf("host %s is a node of cluster %s", n.Host, s.clusters[other].record.Name)}
		}
	}
	return nil
}

func nameTaken(owner, name string) *pair.Refusal {
	return &pair.Refusal{Reason: pair.ReasonNameTaken, Do: "choose another name", Detail: owner + " " + name + " exists"}
}

// changeCluster stores a record, and adds the fact to the history unless it has no kind.
func (s *state) changeCluster(r cluster.Record, at int64, f pair.Fact) ([]pair.Fact, *Change) {
	s.putCluster(r)
	if f.Kind == "" {
		return nil, &Change{Cluster: &r}
	}
	f.Pair = r.ID
	f.PairName = r.Name
	f.Revision = r.Revision
	f.Epoch = r.Epoch
	event := s.history.append(s.chainEnabled(), at, f, AuditDetails{})
	s.retainClusterEvent(event)
	return []pair.Fact{f}, &Change{Cluster: &r, Events: []Event{*event}}
}

// putCluster stores a record that checkClusterUnique has accepted, and updates the indexes.
func (s *state) putCluster(r cluster.Record) {
	e, exists := s.clusters[r.ID]
	if exists {
		delete(s.clusterNames, e.record.Name)
		for _, n := range e.record.Nodes {
			delete(s.clusterHosts, n.Host)
		}
	}
	s.clusters[r.ID] = clusterEntry{record: r, kept: e.kept}
	if r.Removed {
		return
	}
	s.clusterNames[r.Name] = r.ID
	for _, n := range r.Nodes {
		if n.Host != "" {
			s.clusterHosts[n.Host] = r.ID
		}
	}
}

// retainClusterEvent keeps an event with its cluster, if it has one.
func (s *state) retainClusterEvent(event *Event) {
	e, ok := s.clusters[event.Fact.Pair]
	if !ok {
		return
	}
	e.kept = e.kept.withEvent(event)
	if e.record.Removed {
		e.kept = e.kept.forTombstone()
	}
	s.clusters[event.Fact.Pair] = e
}

func (e clusterEntry) retainedEvents() []*Event { return e.kept.retainedEvents(e.record.Removed) }

// restoreClusters moves the live clusters into the current generation. The vote may have moved since the backup, so
// their records forget where it is (rule C6).
func (s *state) restoreClusters(at int64) (facts []pair.Fact, changes []*Change) {
	for _, r := range s.liveClusters() {
		next := r.Restored(s.generation)
		if next.Epoch != r.Epoch {
			next.Since = at
		}
		more, change := s.changeCluster(next, at, pair.Fact{
			Kind: pair.FactRestored, Cause: "the witness was restored, and waits for both nodes to report where the vote is",
		})
		facts = append(facts, more...)
		changes = append(changes, change)
	}
	return facts, changes
}

func (s *state) loadCluster(m *logv1.Cluster) error {
	var d decoder
	r := d.decodeCluster(m)
	if d.err != nil {
		return fmt.Errorf("cluster %s: %w: %s", r.ID, d.err, upgradeHint)
	}
	if r.Revision == 0 || r.Revision.Generation() > s.generation {
		return fmt.Errorf("cluster %s has revision %v, which is invalid in generation %d", r.ID, r.Revision, s.generation)
	}
	if _, exists := s.clusters[r.ID]; exists {
		return fmt.Errorf("cluster %s appears twice", r.ID)
	}
	if refusal := s.checkClusterUnique(r); refusal != nil {
		return fmt.Errorf("cluster %s: %s", r.ID, refusal.Detail)
	}
	s.putCluster(r)
	return nil
}
