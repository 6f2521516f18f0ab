package leader

import (
	"context"
	"maps"
	"slices"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// PairSnapshot is a snapshot of a pair on the leader: its record and its hosts' reports.
type PairSnapshot struct {
	Record pair.Record
	Watch  pair.Watch
	Now    pair.Instant
	// Agents are the hosts' active agents, in the order of the record's members; zero if not connected.
	Agents [2]Agent
	// ReplicaAgents are those of the record's replicas, by host.
	ReplicaAgents map[pair.HostID]Agent
	// Scripted are the members on which a campaign's script runs.
	Scripted []pair.HostID
	// Nodes are the witness's nodes, shared by the snapshots of all pairs. A snapshot of one pair has none.
	Nodes []pair.Node
	// LeaveSickBlocked is why a sick primary is not being left although the policy calls for that; else nil.
	LeaveSickBlocked *pair.Refusal
}

// ReadPairs returns the pair with this name or id, or all pairs sorted by name if nameOrID is empty. The result
// reflects everything committed before the call. A removed pair is found by its id.
func (t *Term) ReadPairs(ctx context.Context, nameOrID string) ([]PairSnapshot, error) {
	began := t.Clock()
	r, err := t.runWithFreshReports(ctx, func(call *adminCall) {
		if nameOrID == "" {
			call.sendResult(adminResult{all: t.snapshotAllPairs()})
			return
		}
		t.catchUp()
		if ps := t.findPair(nameOrID); ps != nil {
			if !t.refreshReports(ps) && t.now.Sub(began) < t.chooseReadTimeout(ps) {
				call.sendResult(adminResult{err: errReportsPending})
				return
			}
			call.sendResult(adminResult{all: []PairSnapshot{t.snapshotPair(ps)}})
			return
		}
		if record, ok := t.Ledger.Pair(pair.ID(nameOrID)); ok {
			call.sendResult(adminResult{all: []PairSnapshot{{Record: record, Now: t.now}}})
			return
		}
		call.sendResult(adminResult{err: t.unknownPairError(nameOrID)})
	})
	return r.all, err
}

// Present returns the hosts with a connected agent, and whether each is in a pair or cluster. The leadership is
// not confirmed, so the result is for display only.
func (t *Term) Present(ctx context.Context) (map[pair.HostID]bool, error) {
	found := make(chan map[pair.HostID]bool, 1)
	if !t.postToLoop(ctx, func() {
		present := make(map[pair.HostID]bool)
		for id, h := range t.hosts {
			if len(h.sessions) > 0 {
				present[id] = h.isInUse()
			}
		}
		found <- present
	}) {
		return nil, ErrNotLeading
	}
	select {
	case present := <-found:
		return present, nil
	case <-t.ctx.Done():
		return nil, ErrNotLeading
	}
}

// catchUp applies queued ledger changes, so that a read reflects everything applied so far.
func (t *Term) catchUp() {
	for range len(t.ledgerWatch.Changes()) {
		if c, ok := <-t.ledgerWatch.Changes(); ok {
			t.applyChange(c)
		}
	}
}

// snapshotAllPairs returns a snapshot of all pairs. It is the term's most expensive read and dashboards poll it, so all
// calls of one confirmation round share it. They all arrived before it was taken.
func (t *Term) snapshotAllPairs() []PairSnapshot {
	if t.allPairs != nil {
		return t.allPairs
	}
	t.catchUp()
	all := make([]PairSnapshot, 0, len(t.names))
	var nodes []pair.Node
	if t.Nodes != nil {
		nodes = t.Nodes()
	}
	for i, name := range slices.Sorted(maps.Keys(t.names)) {
		all = append(all, t.snapshotPair(t.names[name]))
		all[i].Nodes = nodes
	}
	t.allPairs = all
	return all
}

func (t *Term) snapshotPair(ps *pairState) PairSnapshot {
	l := PairSnapshot{Record: *ps.record, Watch: ps.watch, Now: t.now, LeaveSickBlocked: t.explainSickPrimary(ps)}
	for i, m := range ps.record.Members {
		l.Agents[i] = t.connectedAgent(m.Host)
		if t.runsScript(m.Host) {
			l.Scripted = append(l.Scripted, m.Host)
		}
	}
	if replicas := ps.record.Replicas.All(); replicas != nil {
		l.ReplicaAgents = make(map[pair.HostID]Agent, len(replicas))
		for _, c := range replicas {
			l.ReplicaAgents[c.Host] = t.connectedAgent(c.Host)
		}
	}
	return l
}

// connectedAgent returns a host's active agent, or zero if it has no session.
func (t *Term) connectedAgent(id pair.HostID) Agent {
	if h := t.hosts[id]; h != nil && len(h.sessions) > 0 {
		return h.agent
	}
	return Agent{}
}

// States lists the possible results of State.
func States() []string {
	return []string{"forming", "restored", "changing", "manual", "observe", "armed", "exposed"}
}

// State summarizes the recorded condition of a pair that is not removed in one word, for metrics.
func State(r pair.Record) string {
	switch c := pair.RecordedCondition(&r); {
	case r.Stage != pair.StageReady:
		return r.Stage.String()
	case r.IsBusy():
		return "changing"
	case c.Protection == pair.ProtectionPaused:
		return r.Mode.String()
	case c.Protection == pair.ProtectionExposed:
		return "exposed"
	default:
		return "armed"
	}
}
