package ledger

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// Ledger is the replicated state of all pairs. Apply and Restore are for one goroutine, that of the
// replicated log; everything else may be called by any at any time.
type Ledger struct {
	mu      sync.RWMutex
	state   state
	watches map[*Watch]struct{}

	// Copies of what every heartbeat reads, so that it need not wait for mu, which Apply holds often in a storm.
	count  atomic.Int64
	level  atomic.Uint32
	drains atomic.Bool
}

// publish is called with mu held, after every change of the state.
func (l *Ledger) publish() {
	l.count.Store(int64(len(l.state.live)))
	l.level.Store(l.state.level)
	l.drains.Store(len(l.state.drained) > 0)
}

// New returns the ledger of a witness without pairs.
func New() *Ledger {
	return &Ledger{state: newState(), watches: map[*Watch]struct{}{}}
}

// Apply carries out one entry of the log and returns a [Result]. An entry that this release does not
// understand ends the process.
func (l *Ledger) Apply(index, term uint64, data []byte) any {
	e, err := decodeEntry(data)
	if err != nil {
		panic(fmt.Sprintf("ledger: log entry %d: %v: %s", index, err, upgrade))
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	result, changes := l.state.apply(index, term, e)
	l.publish()
	for _, c := range changes {
		for w := range l.watches {
			w.offer(c)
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

// PairByName returns the live pair of this name. A removed pair gives its name free; its tombstone is found
// by id, and its events by either.
func (l *Ledger) PairByName(name string) (pair.Record, bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	i, ok := l.state.find(name)
	if !ok {
		return pair.Record{}, false
	}
	return l.state.pairs[l.state.live[i]].record, true
}

// Pairs returns the live pairs by name.
func (l *Ledger) Pairs() []pair.Record {
	return slices.AppendSeq(make([]pair.Record, 0, l.Count()), l.All())
}

// All is Pairs for who only goes through them: it makes no copy of thousands.
func (l *Ledger) All() iter.Seq[pair.Record] {
	return func(yield func(pair.Record) bool) {
		for _, e := range l.entries() {
			if !yield(e.record) {
				return
			}
		}
	}
}

// entries holds the lock only for as long as it takes to copy pointers.
func (l *Ledger) entries() []*entry {
	l.mu.RLock()
	defer l.mu.RUnlock()
	entries := make([]*entry, len(l.state.live))
	for i, id := range l.state.live {
		entries[i] = l.state.pairs[id]
	}
	return entries
}

// Count is how many pairs there are that are not removed.
func (l *Ledger) Count() int { return int(l.count.Load()) }

// EventFilter chooses events.
type EventFilter struct {
	// Pair chooses one pair: its events among the last 10,000 of all pairs, in any case its last 100, and its last 100 of
	// the kinds that last (of a removed pair its last 10 of both). Empty means all pairs, and the last 10,000 events
	// without gaps.
	Pair pair.ID
	// Lasting chooses only events of the kinds that last, of all pairs also those from before the last 10,000.
	Lasting bool
	// Incidents chooses, of the lasting events, only those that end a failover, an outage or a drill.
	Incidents bool
	// After chooses events with higher sequences. An asker for all pairs who goes on where it stopped has
	// missed events if the first sequence it gets is not After+1.
	After uint64
	// Limit bounds the answer to the oldest events chosen; zero means no bound.
	Limit int
	// Newest makes Limit keep the newest ones instead.
	Newest bool
	// Among, if it is not nil, leaves out the events of other pairs, and those of no pair, before Limit counts.
	Among map[pair.ID]bool
}

// Events returns the history, the oldest event first.
func (l *Ledger) Events(f EventFilter) []Event {
	f.Lasting = f.Lasting || f.Incidents
	h, e := l.historyOf(f.Pair)
	var chosen []*Event
	switch {
	case f.Pair == "" && f.Lasting:
		chosen = l.allEvents()
	case f.Pair == "":
		chosen = last(h.window, windowEvents)
	case e != nil:
		chosen = h.of(f.Pair, e)
	}
	chosen = chosen[sort.Search(len(chosen), func(i int) bool { return chosen[i].Sequence > f.After }):]
	if f.Among != nil || f.Lasting {
		chosen = slices.DeleteFunc(slices.Clone(chosen), func(e *Event) bool {
			return f.Among != nil && !f.Among[e.Fact.Pair] || f.Lasting && !lasts(e.Fact) ||
				f.Incidents && !endsIncident(e.Fact)
		})
	}
	if f.Limit > 0 && len(chosen) > f.Limit {
		if f.Newest {
			chosen = last(chosen, f.Limit)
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

// allEvents is all that is kept, with gaps before the last 10,000.
func (l *Ledger) allEvents() []*Event {
	l.mu.RLock()
	h, pairs := l.state.history, maps.Clone(l.state.pairs)
	l.mu.RUnlock()
	return h.all(pairs)
}

func (l *Ledger) historyOf(id pair.ID) (history, *entry) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.state.history, l.state.pairs[id]
}

// Nodes returns the witness's nodes by id.
func (l *Ledger) Nodes() []Node {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return slices.Clone(l.state.nodes)
}

// AppliedIndex is the index of the last entry that this node has applied.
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

// FirstRevision is the revision at which a new pair starts: a command that creates one must name it. Like
// any revision it is decided on once; a restore in between makes the command stale.
func (l *Ledger) FirstRevision() pair.Revision { return pair.NewRevision(l.Generation()) }
