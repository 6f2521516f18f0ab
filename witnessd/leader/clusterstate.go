package leader

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/witnessd/witnessd/witnessd/cluster"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// clusters is a term's state of all corosync clusters.
type clusters struct {
	byID   map[pair.ID]*clusterState
	byName map[string]*clusterState
	// nextCheck is no later than any cluster's deadline. A healthy cluster has none, so a scan needs no heap.
	nextCheck pair.Instant
}

// clusterState is the term's state of one cluster. Its watch lasts as long as the term: a new one would count the
// leases from zero again, and take an old release for a current one (rule C3).
type clusterState struct {
	record cluster.Record // has revision 0 until the cluster's creation is applied
	watch  cluster.Watch
	hosts  [2]ClusterHost // in the order of record.Nodes

	proposal uint64     // numbers the proposals, so that a late outcome is not mistaken for the current one
	waiter   *adminCall // waits for the pending change
	// deadline is when to decide again or, if outcomeUnknown is set, to end the term.
	deadline       pair.Instant
	outcomeUnknown bool
	drops          int           // consecutive decisions that did not reach the log
	retryAt        pair.Instant  // the end of their backoff
	changeQuota    *rate.Limiter // see minChangeInterval; operators are exempt
}

func (cs *clusterState) exists() bool { return cs.record.Revision != 0 }

// addCluster begins to watch a cluster.
func (t *Term) addCluster(r cluster.Record) *clusterState {
	cs := &clusterState{
		record: r, watch: cluster.NewWatch(r, t.number, t.now), deadline: pair.Never,
		changeQuota: rate.NewLimiter(rate.Every(minChangeInterval), changeBurst),
	}
	t.clusters.byID[r.ID] = cs
	t.clusters.byName[r.Name] = cs
	return cs
}

// forgetCluster drops a cluster that was removed, or whose creation has failed.
func (t *Term) forgetCluster(cs *clusterState) {
	delete(t.clusters.byID, cs.record.ID)
	delete(t.clusters.byName, cs.record.Name)
	for _, n := range cs.record.Nodes {
		if h := t.hosts[n.Host]; h != nil && h.cluster == cs {
			h.cluster = nil
			t.nudgeHost(n.Host)
		}
	}
}

// loadClusters reads the clusters from the ledger, at the start of the term and after it has missed changes.
func (t *Term) loadClusters() {
	for id := range t.clusters.byID {
		if r, ok := t.Ledger.FindCluster(string(id)); ok && r.Removed {
			t.applyClusterChange(r)
		}
	}
	for _, r := range t.Ledger.Clusters() {
		t.applyClusterChange(r)
	}
}

// applyClusterChange takes a record from the ledger. Only this term can change a cluster (rule R6), with one proposal
// at a time, so a higher revision is the result of the pending proposal.
func (t *Term) applyClusterChange(r cluster.Record) {
	t.steps.Add(1) // as in newPairState
	t.updateNow()
	cs := t.clusters.byID[r.ID]
	switch {
	case cs == nil && r.Removed, cs != nil && r.Revision <= cs.record.Revision:
		return // loadClusters was ahead of the ledger watch
	case cs == nil:
		cs = t.addCluster(r)
	}
	cs.record = r
	cs.outcomeUnknown = false
	cs.drops = 0
	cs.retryAt = 0
	cs.watch.Settle()
	cs.waiter.sendResult(adminResult{clusters: []ClusterSnapshot{t.snapshotCluster(cs)}})
	cs.waiter = nil
	if r.Removed {
		t.forgetCluster(cs)
		return
	}
	for _, n := range r.Nodes {
		if n.Host != "" && t.ensureHost(n.Host).cluster != cs {
			t.hosts[n.Host].cluster = cs
			t.nudgeHost(n.Host)
		}
	}
	t.decideCluster(cs, "")
}

// decideCluster executes the watch's next decision. Backoff and quota delay the call, so that no decision is undone.
// reporter is a host that is about to be answered: instead of a nudge, the result tells whether there is news for it.
func (t *Term) decideCluster(cs *clusterState, reporter pair.HostID) (news bool) {
	if cs.watch.Pending() {
		return false
	}
	allowed := cs.retryAt
	if missing := 1 - cs.changeQuota.TokensAt(t.quotaTime()); missing > 0 {
		allowed = max(allowed, t.now.Add(time.Duration(missing*float64(minChangeInterval))))
	}
	if t.now < allowed {
		t.setClusterDeadline(cs, allowed)
		return false
	}
	d := cs.watch.Decide(cs.record, t.now)
	t.setClusterDeadline(cs, cmp.Or(d.Due, pair.Never))
	if d.Command != nil {
		cs.changeQuota.ReserveN(t.quotaTime(), 1)
		t.proposeClusterCommand(cs, *d.Command, nil)
	}
	for _, host := range d.Nudge {
		if host != reporter {
			t.nudgeHost(host)
		}
	}
	return slices.Contains(d.Nudge, reporter)
}

// proposeClusterCommand appends a command to the log. It takes no slot in the work queue, because corosync holds up
// the whole cluster until it has a vote.
func (t *Term) proposeClusterCommand(cs *clusterState, c cluster.Command, waiter *adminCall) {
	c.At = t.Wall()
	cs.proposal++
	cs.waiter = waiter
	cs.deadline = pair.Never
	t.submitEntry(proposalOutcome{cluster: cs, proposal: cs.proposal}, ledger.EncodeClusterCommand(c))
}

// handleClusterOutcome handles the outcome of a cluster's proposal. An unknown one stays pending (rule R3).
func (t *Term) handleClusterOutcome(cs *clusterState, out proposalOutcome) {
	if cs.proposal != out.proposal || !cs.watch.Pending() {
		return
	}
	log := t.Logger.With("cluster", cs.record.Name, "term", uint64(t.number))
	switch {
	case out.err == nil && out.refusal == nil: // the ledger watch delivers the change
	case out.err == nil:
		log.Warn("change refused", "reason", string(out.refusal.Reason), "error", out.refusal)
		t.dropClusterProposal(cs, out.refusal)
	case errors.Is(out.err, ErrNotProposed):
		log.Warn("cannot propose change", "error", out.err)
		t.dropClusterProposal(cs, ErrBusy)
	case t.ctx.Err() == nil:
		log.Warn("outcome of a change is unknown", "error", out.err)
		cs.waiter.sendReply(Reply{}, ErrOutcomeUnknown)
		cs.outcomeUnknown = true
		t.setClusterDeadline(cs, t.now+unknownOutcomeTimeout)
	}
}

// dropClusterProposal settles a proposal that will never be applied, and decides again, with backoff.
func (t *Term) dropClusterProposal(cs *clusterState, why error) {
	if cs.waiter == nil {
		cs.drops++
		cs.retryAt = t.now.Add(dropBackoff(cs.drops))
	}
	cs.waiter.sendReply(Reply{}, why)
	cs.waiter = nil
	cs.watch.Settle()
	if !cs.exists() {
		t.forgetCluster(cs)
		return
	}
	t.decideCluster(cs, "")
}

func (t *Term) setClusterDeadline(cs *clusterState, at pair.Instant) {
	cs.deadline = at
	t.clusters.nextCheck = min(t.clusters.nextCheck, at)
}

// tickClusters handles the clusters whose deadlines have passed.
func (t *Term) tickClusters() error {
	if t.now < t.clusters.nextCheck {
		return nil
	}
	t.clusters.nextCheck = pair.Never
	for _, cs := range t.clusters.byID {
		switch {
		case t.now < cs.deadline:
			t.setClusterDeadline(cs, cs.deadline)
		case cs.outcomeUnknown:
			return fmt.Errorf("cluster %s in term %d: %w", cs.record.Name, t.number, ErrOutcomeUnknown)
		default:
			t.decideCluster(cs, "")
		}
	}
	return nil
}
