package console

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// picture is what was heard of the witness up to a moment. It never changes, so that any number of pages can be made of
// it at once.
type picture struct {
	pairs  []*entry // by name
	asOf   *witnessv1.AsOf
	came   time.Time                    // when the pairs did, by the clock of this machine
	status *witnessv1.GetStatusResponse // nil: not known
	asked  bool                         // for the status, and there was an answer or none
	backup *witnessv1.Event             // that tells of the last one; nil: none is known
	trying string                       // why nothing comes; empty: it does

	alone      bool      // the status is the view of a node that has not asked the others
	statusCame time.Time // by the clock of this machine
	history    history
}

// quiet is how long the witness may say nothing: it sends what is new every second.
const quiet = 3 * time.Second

// old says whether what is shown may not be the present.
func (p *picture) old() bool { return now().Sub(p.came) > quiet }

// statusTimeout is for how long a status counts as the present: it is asked for more often.
const statusTimeout = ask + answer + time.Second

// current reports whether the pairs are the present, as a leader has them.
func (p *picture) current() bool { return p.asOf != nil && !p.asOf.GetStale() && !p.old() }

// quorum reports whether the witness has just been seen with a quorum.
func (p *picture) quorum() bool {
	return now().Sub(p.statusCame) <= statusTimeout && view.Voters(p.status).HasQuorum()
}

// trusted reports whether anything may be shown in green: the picture is the present, and failovers can be decided.
func (p *picture) trusted() bool { return p.current() && p.quorum() }

// entry is a pair with all that lists go by.
type entry struct {
	*witnessv1.Pair
	State view.State
	Since time.Time // when the state began; zero: not known
	Least bool      // it began earlier: that is when it was first seen
	rank  int       // see view.Rank
	words []string  // KEY=VALUE each: what it can be found by, and grouped by
	text  string    // in lower case: where a word is looked for
}

func newEntry(p *witnessv1.Pair, before *entry) *entry {
	e := &entry{Pair: p, State: view.StateOf(p), Since: view.Since(p), rank: view.Rank(p)}
	same := before != nil && before.State.Word == e.State.Word
	switch {
	case same && (e.Since.IsZero() || before.Since.Before(e.Since)): // a new leader has heard nobody for long
		e.Since, e.Least = before.Since, before.Least
	case e.Since.IsZero():
		e.Since, e.Least = p.GetAsOf().GetAt().AsTime(), before == nil
	}
	if before != nil && before.sameWords(e) {
		e.words, e.text = before.words, before.text
		return e
	}
	e.words = []string{"state=" + strings.ReplaceAll(strings.ToLower(e.State.Word), " ", "-")}
	for _, m := range p.GetMembers() {
		e.words = append(append(e.words, "host="+m.GetHost()), m.GetPlace()...)
		if m.GetEngine() != "" {
			e.words = append(e.words, "engine="+m.GetEngine())
		}
	}
	e.words = append(e.words, p.GetLabels()...)
	slices.Sort(e.words)
	e.words = slices.Compact(e.words)
	e.text = strings.ToLower(p.GetName() + " " + strings.Join(e.words, " "))
	return e
}

// sameWords: members and labels change with the record's revision, or without one; they are few.
func (e *entry) sameWords(next *entry) bool {
	return e.State.Word == next.State.Word && e.GetRevision() == next.GetRevision() && e.GetName() == next.GetName() &&
		slices.Equal(e.GetLabels(), next.GetLabels())
}

// Down says whether nobody is known to serve as it should be, also while a change of primary is under way.
func (e *entry) Down() bool {
	return e.State.Level <= view.Outage || e.GetProcedure() != nil && len(e.GetHosts()) > 0 && !view.Serves(e.Pair)
}

// Unprotected says whether the loss of a host may be an outage that a person has to end, or lose rows.
func (e *entry) Unprotected() bool {
	return !e.Down() && (e.State.Level == view.Problem || !view.Protected(e.Pair) && e.State.Level != view.Fine)
}

// Watched says whether the pair is in order as far as the witness sees, which does not decide about it.
func (e *entry) Watched() bool { return e.State.Level == view.Fine && !view.Protected(e.Pair) }

// Warned says whether something wants mending although the mirror would take over.
func (e *entry) Warned() bool {
	return !e.Down() && !e.Unprotected() && e.State.Level != view.Fine
}

// find returns a pair by its name or id; nil if there is none.
func (p *picture) find(name string) *entry {
	for _, e := range p.pairs {
		if e.GetName() == name || e.GetId() == name {
			return e
		}
	}
	return nil
}

// which are the pairs of which something is true, the worst first, and then by name.
func (p *picture) which(holds func(*entry) bool) []*entry {
	var list []*entry
	for _, e := range p.pairs {
		if holds(e) {
			list = append(list, e)
		}
	}
	slices.SortStableFunc(list, func(a, b *entry) int { return cmp.Compare(a.rank, b.rank) })
	return list
}
