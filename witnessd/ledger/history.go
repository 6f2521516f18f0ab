package ledger

import (
	"cmp"
	"slices"
	"sort"

	"github.com/witnessd/witnessd/proto/chain"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// How much history is kept. All of it is in memory and in each snapshot: with 5,000 pairs that have all used up their
// share, about 300 MB.
const (
	// windowEvents are kept of all pairs together, without gaps.
	windowEvents = 10_000
	// keptEvents are kept of each live pair, so that a busy pair does not push out another's last failover.
	keptEvents = 100
	// lastingEvents are kept in addition of each live pair, of the kinds that people ask for after years. Two failovers,
	// a drill a quarter and some changes are about twenty a year.
	lastingEvents = 100
	// keptRemoved are kept of each kind of share of a tombstone: who removed the pair, and why.
	keptRemoved = 10
	// houseEvents are kept of what concerns no pair: changes to nodes, certificates and tokens.
	houseEvents = 5_000
)

// lasts says whether an event is kept for years: who has served and why, what it cost, and what people changed. What a
// pair does by itself while its mirror comes and goes is not. Of a drill its end says all: a weekly one would push out
// the failovers.
func lasts(f pair.Fact) bool {
	switch f.Kind {
	case pair.FactDrillDone, pair.FactDrillFailed:
		return true
	case pair.FactCreated, pair.FactPromoted, pair.FactReinstated, pair.FactModeChanged, pair.FactPolicyChanged,
		pair.FactProcedureDone, pair.FactProcedureFailed, pair.FactMirrorReplaced, pair.FactRemoved, pair.FactRestored,
		pair.FactAdopted, pair.FactRescued, pair.FactRescueFailed, pair.FactShared, pair.FactTargetMissed, pair.FactChange,
		pair.FactCampaignDone, pair.FactCampaignFailed, pair.FactOutage, pair.FactBreakGlass:
		return !pair.OfDrill(f.Procedure)
	default:
		return false
	}
}

// Event is one line of the history.
type Event struct {
	Sequence uint64 // counts the events of all pairs, from 1 and without gaps
	At       int64  // the leader's wall clock in milliseconds; never goes backwards
	Fact     pair.Fact
	Asked    Asked      // of kinds CHANGE and CHANGE_REFUSED; of a drill's or outage's end, in Request, its figures
	Hash     chain.Hash // zero before level 2
}

// history holds the events of all pairs. Events are added behind what readers and snapshots hold, never
// changed; a slice that has grown to twice its bound is replaced, not moved.
type history struct {
	sequence uint64     // of the last event
	at       int64      // of the last event
	head     chain.Hash // of the last event
	window   []*Event
	house    []*Event // of no pair, and lasting
}

func (h *history) append(chained bool, at int64, f pair.Fact, asked Asked) *Event {
	h.sequence++
	h.at = max(h.at, at)
	event := &Event{Sequence: h.sequence, At: h.at, Fact: f, Asked: asked}
	if chained {
		h.head = chain.Next(h.head, event.link())
		event.Hash = h.head
	}
	h.window = appendKept(h.window, event, windowEvents)
	h.keep(event)
	return event
}

// keep keeps an event that no pair keeps.
func (h *history) keep(e *Event) {
	if e.Fact.Pair == "" && lasts(e.Fact) {
		h.house = appendKept(h.house, e, houseEvents)
	}
}

// share is what is kept of one pair, whatever happens to the others.
type share struct {
	recent  []*Event
	lasting []*Event
}

func (s share) with(e *Event) share {
	s.recent = appendKept(s.recent, e, keptEvents)
	if lasts(e.Fact) {
		s.lasting = appendKept(s.lasting, e, lastingEvents)
	}
	return s
}

// last is the last events of a share, at most so many of each kind.
func (s share) last(recent, lasting int) share {
	return share{recent: last(s.recent, recent), lasting: last(s.lasting, lasting)}
}

// events are all of a share, each once.
func (s share) events() []*Event { return slices.Concat(before(s.lasting, s.recent), s.recent) }

// appendKept appends and, at twice the bound, lets go of all but the last. Sliced from a reader's copy the
// old array stays as it is, hence the new one.
func appendKept(events []*Event, e *Event, bound int) []*Event {
	if len(events) >= 2*bound {
		events = append(make([]*Event, 0, 2*bound), last(events, bound-1)...)
	}
	return append(events, e)
}

// last returns the last n events, or all if there are fewer.
func last(events []*Event, n int) []*Event { return events[max(0, len(events)-n):] }

// all merges the window with what is kept from before it, in the order of sequences.
func (h history) all(pairs map[pair.ID]*entry) []*Event {
	window := last(h.window, windowEvents)
	older := slices.Clone(before(last(h.house, houseEvents), window))
	for _, e := range pairs {
		older = append(older, before(e.keep(), window)...)
	}
	slices.SortFunc(older, bySequence)
	return append(older, window...)
}

// of merges what is kept of a pair with the window's events of it.
func (h history) of(id pair.ID, e *entry) []*Event {
	window := last(h.window, windowEvents)
	events := slices.Clone(before(e.keep(), window))
	for _, event := range window {
		if event.Fact.Pair == id {
			events = append(events, event)
		}
	}
	return events
}

// keep returns the events that are kept for this pair's sake.
func (e *entry) keep() []*Event {
	if e.record.Stage == pair.StageRemoved {
		return e.kept.last(keptRemoved, keptRemoved).events()
	}
	return e.kept.last(keptEvents, lastingEvents).events()
}

// before returns the events with sequences below those of the window.
func before(events, window []*Event) []*Event {
	if len(window) == 0 {
		return events
	}
	return events[:sort.Search(len(events), func(i int) bool { return events[i].Sequence >= window[0].Sequence })]
}

func bySequence(a, b *Event) int { return cmp.Compare(a.Sequence, b.Sequence) }
