package ledger

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Ledger is the replicated state of all pairs. Apply and Restore must be called from Raft's one goroutine. All
// other methods are safe for concurrent use.
type Ledger struct {
	mu      sync.RWMutex
	state   state
	watches map[*Watch]struct{}

	// Copies of the values that every heartbeat reads. They avoid waiting for mu, which Apply holds often under
	// load.
	count  atomic.Int64
	level  atomic.Uint32
	drains atomic.Bool
}

// publishLocked updates the lock-free copies. It must follow every change of the state.
func (l *Ledger) publishLocked() {
	l.count.Store(int64(len(l.state.live)))
	l.level.Store(l.state.level)
	l.drains.Store(len(l.state.drained) > 0)
}

// New returns the ledger of a witness without pairs.
func New() *Ledger {
	return &Ledger{state: newState(), watches: map[*Watch]struct{}{}}
}

// Apply executes one log entry and returns a [Result]. It panics on an entry that this release cannot decode.
func (l *Ledger) Apply(index, term uint64, data []byte) any {
	e, err := decodeEntry(data)
	if err != nil {
		panic(fmt.Sprintf("ledger: log entry %d: %v: %s", index, err, upgradeHint))
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	result, changes := l.state.applyEntry(index, term, e)
	l.publishLocked()
	for _, c := range changes {
		for w := range l.watches {
			w.sendLocked(c)
		}
	}
	return result
}

// Pair returns the pair, or the tombstone, with this id.
func (l *Ledger) Pair(id pair.ID) (pair.Record, bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	e, ok := l.state.pairs[id]
	if !ok {
		return pair.Record{}, false
	}
	return e.record, true
}

// PairByName returns the live pair with this name. Removal frees a pair's name, so a tombstone can be found only
// by id.
func (l *Ledger) PairByName(name string) (pair.Record, bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	i, ok := l.state.findByName(name)
	if !ok {
		return pair.Record{}, false
	}
	return l.state.pairs[l.state.live[i]].record, true
}

// Pairs returns the live pairs, sorted by name.
func (l *Ledger) Pairs() []pair.Record {
	return slices.AppendSeq(make([]pair.Record, 0, l.Count()), l.All())
}

// All iterates over the same records as Pairs, without copying them all first.
func (l *Ledger) All() iter.Seq[pair.Record] {
	return func(yield func(pair.Record) bool) {
		for _, e := range l.liveEntries() {
			if !yield(e.record) {
				return
			}
		}
	}
}

// liveEntries holds the lock only for as long as it takes to copy pointers.
func (l *Ledger) liveEntries() []*entry {
	l.mu.RLock()
	defer l.mu.RUnlock()
	entries := make([]*entry, len(l.state.live))
	for i, id := range l.state.live {
		entries[i] = l.state.pairs[id]
	}
	return entries
}

// Count returns the number of live pairs.
func (l *Ledger) Count() int { return int(l.count.Load()) }

// EventFilter selects events.
type EventFilter struct {
	// Pair selects one pair's events: those among the last 10,000 of all pairs, its own last 100, and its last 100
	// long-term events (10 and 10 for a removed pair). Empty selects the last 10,000 events of all pairs, without
	// gaps.
	Pair pair.ID
	// Lasting selects only long-term events, including those older than the last 10,000.
	Lasting bool
	// Incidents selects only the long-term events that end a failover, an outage or a drill.
	Incidents bool
	// After selects events with higher sequences. A caller that resumes reading all pairs has missed events if the
	// first sequence returned is not After+1.
	After uint64
	// Limit caps the result, keeping the oldest selected events; 0: no limit.
	Limit int
	// Newest makes Limit keep the newest ones instead.
	Newest bool
	// Among, if not nil, keeps only the events of these pairs. It is applied before Limit.
	Among map[pair.ID]bool
}

// Events returns the history, the oldest event first.
func (l *Ledger) Events(f EventFilter) []Event {
	f.Lasting = f.Lasting || f.Incidents
	h, retained, known := l.historyOf(f.Pair)
	var chosen []*Event
	switch {
	case f.Pair == "" && f.Lasting:
		chosen = l.allEvents()
	case f.Pair == "":
		chosen = lastEvents(h.window, windowEvents)
	case known:
		chosen = h.eventsOf(f.Pair, retained)
	}
	chosen = chosen[sort.Search(len(chosen), func(i int) bool { return chosen[i].Sequence > f.After }):]
	if f.Among != nil || f.Lasting {
		chosen = slices.DeleteFunc(slices.Clone(chosen), func(e *Event) bool {
			return (f.Among != nil && !f.Among[e.Fact.Pair]) || (f.Lasting && !isLongTerm(e.Fact)) ||
				(f.Incidents && !endsIncident(e))
		})
	}
	if f.Limit > 0 && len(chosen) > f.Limit {
		if f.Newest {
			chosen = lastEvents(chosen, f.Limit)
		} else {
			chosen = chosen[:f.Limit]
		}
	}
	events := make([]Event, len(chosen))
	for i, event := range chosen {
		events[i] = *event
	}
	return events
}

// allEvents returns every retained event. There are gaps before the last 10,000.
func (l *Ledger) allEvents() []*Event {
	l.mu.RLock()
	h := l.state.history
	pairs := maps.Clone(l.state.pairs)
	clusters := maps.Clone(l.state.clusters)
	l.mu.RUnlock()
	return h.allEvents(pairs, clusters)
}

// historyOf returns the history, and the retained events of a pair or cluster.
func (l *Ledger) historyOf(id pair.ID) (_ history, retained []*Event, known bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if e := l.state.pairs[id]; e != nil {
		return l.state.history, e.retainedEvents(), true
	}
	e, known := l.state.clusters[id]
	return l.state.history, e.retainedEvents(), known
}

// Nodes returns the witness's nodes, sorted by id.
func (l *Ledger) Nodes() []Node {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return slices.Clone(l.state.nodes)
}

// AppliedIndex returns the index of the last entry that this node has applied.
func (l *Ledger) AppliedIndex() uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.state.applied
}

// Generation is 0 until the witness is restored, and then rises with each restore (rule R15).
func (l *Ledger) Generation() uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.state.generation
}

// FirstRevision returns the revision that a Create command must carry. A restore between this call and Apply
// makes the command stale.
func (l *Ledger) FirstRevision() protocol.Revision { return protocol.NewRevision(l.Generation()) }
