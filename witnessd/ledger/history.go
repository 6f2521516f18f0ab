package ledger

import (
	"cmp"
	"slices"
	"sort"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/cluster"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Retention limits of the history, which is held in memory and in each snapshot. With 5,000 pairs at their
// limits, it takes about 300 MB.
const (
	// windowEvents is the number of recent events kept across all pairs, without gaps.
	windowEvents = 10_000
	// keptEvents is the number kept per live pair, so that a busy pair cannot evict another pair's last failover.
	keptEvents = 100
	// longTermEvents is the number of long-term events kept in addition per live pair. Two failovers, quarterly
	// drills and a few changes make about twenty a year.
	longTermEvents = 100
	// keptRemoved replaces both per-pair limits for a removed pair. It is enough to show who removed the pair, and
	// why.
	keptRemoved = 10
	// globalEvents is the number of long-term events kept that concern no pair: changes to nodes, certificates and
	// tokens.
	globalEvents = 5_000
)

// FactKinds returns the kinds of all events, those of clusters included.
func FactKinds() []pair.FactKind { return append(pair.FactKinds(), clusterFactKinds()...) }

func clusterFactKinds() []pair.FactKind {
	return []pair.FactKind{
		cluster.FactNodeAdded, cluster.FactWhole, cluster.FactVoteMoved, cluster.FactNoVote, cluster.FactForced,
		cluster.FactChanged, cluster.FactRemoved,
	}
}

// isLongTerm reports whether an event is kept for years: changes of primary, their costs, and operators' changes.
// Routine arming and exposing is not. Only the end of a drill is kept, or weekly drills would evict the failovers.
func isLongTerm(f pair.Fact) bool {
	switch f.Kind {
	case pair.FactDrillDone, pair.FactDrillFailed:
		return true
	case pair.FactCreated, pair.FactPromoted, pair.FactReinstated, pair.FactModeChanged, pair.FactPolicyChanged,
		pair.FactProcedureDone, pair.FactProcedureFailed, pair.FactMirrorReplaced, pair.FactRemoved, pair.FactRestored,
		pair.FactAdopted, pair.FactRescued, pair.FactRescueFailed, pair.FactShared, pair.FactTargetMissed, pair.FactChange,
		pair.FactCampaignDone, pair.FactCampaignFailed, pair.FactOutage, pair.FactBreakGlass, pair.FactReplicaSet,
		pair.FactReplicaRemoved, pair.FactCommitsSaved, pair.FactLossChecked:
		return !pair.OfDrill(f.Procedure)
	default:
		return slices.Contains(clusterFactKinds(), f.Kind)
	}
}

// Event is one entry of the history.
type Event struct {
	Sequence uint64 // counts the events of all pairs, from 1 and without gaps
	At       int64  // the leader's wall clock in milliseconds; never goes backwards
	Fact     pair.Fact
	Asked    AuditDetails       // set for CHANGE and CHANGE_REFUSED; Request also holds drill and outage figures
	Hash     protocol.ChainHash // zero before level 2
}

// history holds the events of all pairs. Readers and snapshots share its slices, so events are only appended, and
// a slice that reaches twice its limit is replaced instead of being shifted.
type history struct {
	sequence uint64             // of the last event
	at       int64              // of the last event
	head     protocol.ChainHash // of the last event
	window   []*Event
	global   []*Event // long-term events that concern no pair
}

func (h *history) append(chained bool, at int64, f pair.Fact, asked AuditDetails) *Event {
	h.sequence++
	h.at = max(h.at, at)
	event := &Event{Sequence: h.sequence, At: h.at, Fact: f, Asked: asked}
	if chained {
		h.head = protocol.NextChainHash(h.head, event.chainLink())
		event.Hash = h.head
	}
	h.window = appendKept(h.window, event, windowEvents)
	h.retainGlobal(event)
	return event
}

// retainGlobal keeps a long-term event that concerns no pair.
func (h *history) retainGlobal(e *Event) {
	if e.Fact.Pair == "" && isLongTerm(e.Fact) {
		h.global = appendKept(h.global, e, globalEvents)
	}
}

// pairHistory holds the events retained for one pair or cluster, regardless of the activity of others.
type pairHistory struct {
	recent   []*Event
	longTerm []*Event
}

func (s pairHistory) withEvent(e *Event) pairHistory {
	s.recent = appendKept(s.recent, e, keptEvents)
	if isLongTerm(e.Fact) {
		s.longTerm = appendKept(s.longTerm, e, longTermEvents)
	}
	return s
}

// trimTo returns the newest events of both lists, up to the given counts.
func (s pairHistory) trimTo(recent, lasting int) pairHistory {
	return pairHistory{recent: lastEvents(s.recent, recent), longTerm: lastEvents(s.longTerm, lasting)}
}

// mergedEvents returns both lists in order, without duplicates.
func (s pairHistory) mergedEvents() []*Event {
	return slices.Concat(eventsBefore(s.longTerm, s.recent), s.recent)
}

// appendKept appends an event and, at twice the bound, drops all but the newest. It allocates a new array then,
// because readers may hold the old array.
func appendKept(events []*Event, e *Event, bound int) []*Event {
	if len(events) >= 2*bound {
		events = append(make([]*Event, 0, 2*bound), lastEvents(events, bound-1)...)
	}
	return append(events, e)
}

// lastEvents returns the last n events, or all if there are fewer.
func lastEvents(events []*Event, n int) []*Event { return events[max(0, len(events)-n):] }

// allEvents merges the window with the older retained events, ordered by sequence.
func (h history) allEvents(pairs map[pair.ID]*entry, clusters map[pair.ID]clusterEntry) []*Event {
	window := lastEvents(h.window, windowEvents)
	older := slices.Clone(eventsBefore(lastEvents(h.global, globalEvents), window))
	for _, e := range pairs {
		older = append(older, eventsBefore(e.retainedEvents(), window)...)
	}
	for _, e := range clusters {
		older = append(older, eventsBefore(e.retainedEvents(), window)...)
	}
	slices.SortFunc(older, bySequence)
	return append(older, window...)
}

// eventsOf merges a pair's retained events with its events in the window.
func (h history) eventsOf(id pair.ID, retained []*Event) []*Event {
	window := lastEvents(h.window, windowEvents)
	events := slices.Clone(eventsBefore(retained, window))
	for _, event := range window {
		if event.Fact.Pair == id {
			events = append(events, event)
		}
	}
	return events
}

// retainedEvents returns the events that are retained for this pair.
func (e *entry) retainedEvents() []*Event {
	return e.kept.retainedEvents(e.record.Stage == pair.StageRemoved)
}

func (s pairHistory) retainedEvents(removed bool) []*Event {
	if removed {
		return s.trimTo(keptRemoved, keptRemoved).mergedEvents()
	}
	return s.trimTo(keptEvents, longTermEvents).mergedEvents()
}

// forTombstone returns the events that outlast a removal, as a copy so that the others can be freed.
func (s pairHistory) forTombstone() pairHistory {
	left := s.trimTo(keptRemoved, keptRemoved)
	return pairHistory{recent: slices.Clone(left.recent), longTerm: slices.Clone(left.longTerm)}
}

// eventsBefore returns the events with sequences below those of the window.
func eventsBefore(events, window []*Event) []*Event {
	if len(window) == 0 {
		return events
	}
	return events[:sort.Search(len(events), func(i int) bool { return events[i].Sequence >= window[0].Sequence })]
}

func bySequence(a, b *Event) int { return cmp.Compare(a.Sequence, b.Sequence) }
