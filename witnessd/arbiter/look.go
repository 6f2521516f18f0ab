package arbiter

import (
	"context"
	"maps"
	"slices"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// Live is a pair as the term has it at one moment: what is recorded and what was heard.
type Live struct {
	Record pair.Record
	Watch  pair.Watch
	Now    pair.Instant
	// Agents are those that speak for the hosts, in the order of the record's members; zero: there is none.
	Agents [2]Agent
}

// Look returns the pair of this name or id, or all pairs by name if it is empty. The answer holds everything
// that was accepted before the call. A removed pair is found by its id.
func (t *Term) Look(ctx context.Context, nameOrID string) ([]Live, error) {
	deadline := t.Clock().Add(lookRefreshTimeout)
	r, err := t.askUntilRefreshed(ctx, func(q *inquiry) {
		if nameOrID == "" {
			q.end(replied{all: t.allLive()})
			return
		}
		t.catchUp()
		if ps := t.find(nameOrID); ps != nil {
			if !t.refresh(ps) && t.now < deadline {
				q.end(replied{err: errReportsPending})
				return
			}
			q.end(replied{all: []Live{t.live(ps)}})
			return
		}
		if record, ok := t.Ledger.Pair(pair.ID(nameOrID)); ok {
			q.end(replied{all: []Live{{Record: record, Now: t.now}}})
			return
		}
		q.end(replied{err: t.unknown(nameOrID)})
	})
	return r.all, err
}

// Present are the hosts whose agents have a session, and whether each is in a pair. It is for people: nothing may be
// decided on it, so nobody is asked whether this term is still that of the leader.
func (t *Term) Present(ctx context.Context) (map[pair.HostID]bool, error) {
	found := make(chan map[pair.HostID]bool, 1)
	if !t.send(ctx, func() {
		present := make(map[pair.HostID]bool)
		for id, h := range t.hosts {
			if len(h.sessions) > 0 {
				present[id] = len(h.pairs) > 0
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

// catchUp follows the changes that are there: what the ledger has applied by now must be in an answer.
func (t *Term) catchUp() {
	for range len(t.watch.Changes()) {
		if c, ok := <-t.watch.Changes(); ok {
			t.follow(c)
		}
	}
}

// allLive is gathered for the first who asks, and good for all whose questions were confirmed with that one: they all
// came before. With thousands of pairs it is the term's most costly answer, and screens ask for it all the time.
func (t *Term) allLive() []Live {
	if t.overview != nil {
		return t.overview
	}
	t.catchUp()
	all := make([]Live, 0, len(t.names))
	for _, name := range slices.Sorted(maps.Keys(t.names)) {
		all = append(all, t.live(t.names[name]))
	}
	t.overview = all
	return all
}

func (t *Term) live(ps *pairState) Live {
	l := Live{Record: *ps.record, Watch: ps.watch, Now: t.now}
	for i, m := range ps.record.Members {
		if h := t.hosts[m.Host]; h != nil && len(h.sessions) > 0 {
			l.Agents[i] = h.agent
		}
	}
	return l
}

// States are the words that State can say.
func States() []string {
	return []string{"forming", "restored", "changing", "manual", "observe", "armed", "exposed"}
}

// State sums the record of a pair that is not removed up in one word, for metrics.
func State(r pair.Record) string {
	switch {
	case r.Stage != pair.StageReady:
		return r.Stage.String()
	case r.Procedure != nil:
		return "changing"
	case r.Mode != pair.ModeAutomatic:
		return r.Mode.String()
	case r.Right == pair.RightLeased:
		return "armed"
	default:
		return "exposed"
	}
}
