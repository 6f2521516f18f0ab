package console

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/console/samples"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// snapshot is the cached state of the witness. It is immutable, so pages can read it concurrently.
type snapshot struct {
	pairs        []*entry // by name
	asOf         *witnessv1.AsOf
	received     time.Time                    // local time at which the pairs were received
	status       *witnessv1.GetStatusResponse // nil if unknown
	statusPolled bool                         // a status request has finished or failed
	backup       *witnessv1.Event             // audit record of the last backup, if any
	streamError  string                       // error of the pair stream, if any

	alone          bool      // the status is one node's local view
	statusReceived time.Time // local time
	history        history
	clusters       clusterCache
}

// staleTimeout is the age at which a snapshot is stale. The witness sends an update every second.
const staleTimeout = 3 * time.Second

// isOutdated reports whether updates have stopped.
func (p *snapshot) isOutdated() bool { return clock.Since(p.received) > staleTimeout }

// statusTimeout is the age at which a status is stale.
const statusTimeout = statusInterval + requestTimeout + time.Second

// isCurrent reports whether the pairs are recent and come from a leader.
func (p *snapshot) isCurrent() bool { return p.asOf != nil && !p.asOf.GetStale() && !p.isOutdated() }

// hasQuorum reports whether a recent status shows a quorum.
func (p *snapshot) hasQuorum() bool {
	return clock.Since(p.statusReceived) <= statusTimeout && view.Voters(p.status).HasQuorum()
}

// knowsNodes reports whether the status is recent, and from a node that has tried to reach the others.
func (p *snapshot) knowsNodes() bool { return p.hasRecentStatus() && !p.alone }

func (p *snapshot) hasRecentStatus() bool {
	timeout := statusTimeout
	if p.status.GetLeader() == "" {
		timeout = statusInterval + leaderlessTimeout
	}
	return p.status != nil && clock.Since(p.statusReceived) <= timeout
}

// isTrusted reports whether anything may be shown in green: the data is current, and the witness has a quorum.
func (p *snapshot) isTrusted() bool { return p.isCurrent() && p.hasQuorum() }

// estimateTime returns the time by the witness's clock, also after updates have stopped.
func (p *snapshot) estimateTime() time.Time {
	return p.asOf.GetAt().AsTime().Add(clock.Since(p.received))
}

// entry is a pair with precomputed sort and search keys.
type entry struct {
	*witnessv1.Pair
	State   view.State
	health  health
	Since   time.Time // when the state or the outage began; zero: not known
	AtLeast bool      // Since is only when the console first saw the state
	rank    int       // see view.Rank
	tags    []string  // KEY=VALUE tags for searching and grouping
	text    string    // lower-case text for substring search
}

func newEntry(p *witnessv1.Pair, before *entry) *entry {
	e := &entry{Pair: p, State: view.StateOf(p), Since: view.Since(p), rank: view.Rank(p)}
	if view.Attaching(p) {
		e.State = view.State{Word: "arming", Level: view.Attention,
			Note: p.GetMirror() + " is rejoining as the mirror; the pair then arms automatically"}
	}
	e.health = health(samples.Classify(p, e.State.Level))
	if e.Down() && !view.PrimaryUnreachable(p) && p.GetProcedure() == nil {
		e.Since = time.Time{} // it may be the start of a pause, and the response does not date this outage
	}
	same := before != nil && (before.State.Word == e.State.Word || (before.Down() && e.Down()))
	switch {
	case same && (e.Since.IsZero() || before.Since.Before(e.Since)): // a new leader has no older reports
		e.Since = before.Since
		e.AtLeast = before.AtLeast
	case e.Since.IsZero():
		e.Since = p.GetAsOf().GetAt().AsTime()
		e.AtLeast = before == nil
	}
	if before != nil && before.sameTags(e) {
		e.tags = before.tags
		e.text = before.text
		return e
	}
	e.tags = []string{"state=" + strings.ReplaceAll(strings.ToLower(e.State.Word), " ", "-")}
	for _, m := range view.AllMembers(p) {
		e.tags = append(append(e.tags, "host="+m.GetHost()), m.GetPlace()...)
		if m.GetEngine() != "" {
			e.tags = append(e.tags, "engine="+m.GetEngine())
		}
	}
	for _, c := range p.GetReplicas() {
		e.tags = append(e.tags, "replica="+view.ReplicaHost(c))
	}
	e.tags = append(e.tags, p.GetLabels()...)
	slices.Sort(e.tags)
	e.tags = slices.Compact(e.tags)
	e.text = strings.ToLower(p.GetName() + " " + strings.Join(e.tags, " "))
	return e
}

// sameTags reports whether next can reuse the tags. Labels are compared because they can change without a new
// revision.
func (e *entry) sameTags(next *entry) bool {
	return e.State.Word == next.State.Word && e.GetRevision() == next.GetRevision() && e.GetName() == next.GetName() &&
		slices.Equal(e.GetLabels(), next.GetLabels())
}

// Down reports whether the pair lacks a single working primary, including during a change of primary.
func (e *entry) Down() bool { return e.health == healthDown }

// Unprotected reports whether losing a host may lose data, or cause an outage that needs an operator.
func (e *entry) Unprotected() bool { return e.health == healthUnprotected }

// Watched reports whether the pair is healthy but only monitored by the witness.
func (e *entry) Watched() bool { return e.health == healthWatched }

// Warned reports whether the pair would fail over but needs attention.
func (e *entry) Warned() bool { return e.health == healthWarned }

// findPair returns the pair with the given name or id, or nil.
func (p *snapshot) findPair(name string) *entry {
	for _, e := range p.pairs {
		if e.GetName() == name || e.GetId() == name {
			return e
		}
	}
	return nil
}

// filterPairs returns the matching pairs, worst first and then by name.
func (p *snapshot) filterPairs(holds func(*entry) bool) []*entry {
	var list []*entry
	for _, e := range p.pairs {
		if holds(e) {
			list = append(list, e)
		}
	}
	slices.SortStableFunc(list, func(a, b *entry) int { return cmp.Compare(a.rank, b.rank) })
	return list
}
