package arbiter

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Ask is an operator's wish for a pair.
type Ask struct {
	Pair string // name or id
	// Revision and Epoch are what the operator decided on; zero means "whatever it is now".
	Revision pair.Revision
	Epoch    pair.Epoch
	// Limits are labels: whoever asks may touch only pairs that carry all of them.
	Limits []string
	Wish   pair.Wish
}

// Reply is what became of a wish that was not refused.
type Reply struct {
	Live      Live
	Procedure string        // id of the procedure that was started; else empty
	Created   bool          // Create: the pair is new
	BasedOn   pair.Revision // what the wish was decided on; also of one that was refused
}

// inquiry is somebody who waits for a reply.
type inquiry struct {
	token   uint64
	basedOn pair.Revision
	hear    func(*inquiry)
	taken   atomic.Bool  // by the loop, which hears it, or by its asker, who gives up first
	done    chan replied // has room for one
}

// take is true for one of the two who take an inquiry: what nobody waits for is not heard.
func (q *inquiry) take() bool { return q.taken.CompareAndSwap(false, true) }

type replied struct {
	reply Reply
	all   []Live
	err   error
}

// reply may be called on nil, when nobody waits, and more than once; the first counts.
func (q *inquiry) reply(r Reply, err error) {
	if q != nil {
		r.BasedOn = q.basedOn
	}
	q.end(replied{reply: r, err: err})
}

func (q *inquiry) end(r replied) {
	if q == nil {
		return
	}
	select {
	case q.done <- r:
	default:
	}
}

// ask runs a question on the loop after its confirmation. A refusal by a leader that was deposed long ago
// would be as wrong as a grant.
func (t *Term) ask(ctx context.Context, hear func(*inquiry)) (replied, error) {
	q := &inquiry{hear: hear, done: make(chan replied, 1)}
	mark := t.Log.Mark()
	if t.ctx.Err() != nil {
		return replied{}, ErrNotLeading
	}
	select {
	case t.calls <- func() { t.wait(&question{mark: mark, inquiry: q, urgent: true}) }:
	default:
		return replied{}, ErrBusy
	}
	select {
	case r := <-q.done:
		return r, r.err
	case <-ctx.Done():
		if q.take() {
			return replied{}, &pair.Refusal{Reason: ReasonGivenUp, Detail: "the asker gave up before it was heard"}
		}
		return replied{}, fmt.Errorf("%w: %w", ErrOutcomeUnknown, context.Cause(ctx))
	case <-t.done:
	}
	select {
	case r := <-q.done:
		return r, r.err
	default:
	}
	if q.take() {
		return replied{}, ErrNotLeading
	}
	return replied{}, ErrOutcomeUnknown
}

// Ask asks for a wish of an operator. The error is a *pair.Refusal if a rule says no.
func (t *Term) Ask(ctx context.Context, a Ask) (Reply, error) {
	r, err := t.askUntilRefreshed(ctx, func(q *inquiry) {
		ps := t.find(a.Pair)
		if ps == nil || !t.Ledger.Carries(ps.record.ID, a.Limits) {
			q.reply(Reply{}, t.unknown(a.Pair))
			return
		}
		q.basedOn = ps.record.Revision
		if needsReports(a.Wish) && !t.refresh(ps) {
			q.reply(Reply{}, errReportsPending)
			return
		}
		if bad := t.prepare(ps, &a); bad != nil {
			q.reply(Reply{}, bad)
			return
		}
		t.asked++
		q.token = t.asked
		ps.asked = q
		t.step(ps, pair.Ask{Token: q.token, Revision: a.Revision, Epoch: a.Epoch, Wish: a.Wish})
		ps.asked = nil
		if ps.waiter == nil {
			t.unclaim(ps) // it was refused, and nobody else waits
		}
	})
	return r.reply, err
}

// prepare looks at what a pair by itself cannot know: the other pairs, and what is configured.
func (t *Term) prepare(ps *pairState, a *Ask) *pair.Refusal {
	switch wish := a.Wish.(type) {
	case pair.WishSwitchover:
		return Drained(t.Ledger, ps.record.Mirror)
	case pair.WishRestart:
		if !wish.Interrupt {
			return Drained(t.Ledger, ps.record.Mirror)
		}
	case pair.WishForce:
		wish.Limits = a.Limits
		if t.Fence != nil {
			wish.Spared = t.spared(ps, a.Limits)
			wish.CanFence = wish.Spared == ""
		}
		a.Wish = wish
	case pair.WishDrill:
		return t.mayDrill(ps)
	case pair.WishCommand:
		if b, ok := wish.Body.(pair.ReplaceMirror); ok {
			if bad := t.choose(&b.Member); bad != nil {
				return bad
			}
			a.Wish = pair.WishCommand{Body: b}
			return t.claim(ps, b.Member)
		}
	}
	return nil
}

func (t *Term) find(nameOrID string) *pairState {
	if ps := t.names[nameOrID]; ps != nil {
		return ps
	}
	return t.pairs[pair.ID(nameOrID)]
}

// unknown says that no pair has the name or id, or that the one that had it was removed.
func (t *Term) unknown(nameOrID string) error {
	if r, ok := t.Ledger.Pair(pair.ID(nameOrID)); ok && r.Stage == pair.StageRemoved {
		return &pair.Refusal{Reason: pair.ReasonRemoved, Detail: fmt.Sprintf("pair %s was removed", r.Name)}
	}
	return fmt.Errorf("%w: %s", ErrUnknownPair, nameOrID)
}

// replyTo passes on what the pair replied to the question being asked.
func (t *Term) replyTo(ps *pairState, r pair.Reply) {
	if ps.asked == nil || ps.asked.token != r.Token {
		return
	}
	if r.Refusal != nil {
		ps.asked.reply(Reply{}, r.Refusal)
		return
	}
	ps.asked.reply(Reply{Live: t.live(ps)}, nil)
}

// defaultInstance is the name in the example of an agent's configuration.
const defaultInstance = "main"

// choose names the instance of a member that names only its host: the only one there without a pair, or the one called
// like the example.
func (t *Term) choose(m *pair.Member) *pair.Refusal {
	if m.Instance != "" {
		return nil
	}
	var free []string
	if h := t.hosts[m.Host]; h != nil {
		for _, r := range h.said {
			if name := r.Said.Member.Instance; t.claims[place{m.Host, name}] == "" {
				free = append(free, name)
			}
		}
	}
	switch {
	case len(free) == 0, slices.Contains(free, defaultInstance):
		m.Instance = defaultInstance
	case len(free) == 1:
		m.Instance = free[0]
	default:
		slices.Sort(free)
		return &pair.Refusal{Reason: pair.ReasonBadSpec, Do: fmt.Sprintf("name one: %s=%s", m.Host, free[0]),
			Detail: fmt.Sprintf("host %s has several instances without a pair: %s", m.Host, strings.Join(free, ", "))}
	}
	return nil
}

// free refuses an instance that another pair has: two pairs would give it two orders.
func (t *Term) free(m pair.Member, name string) *pair.Refusal {
	other, taken := t.claims[place{m.Host, m.Instance}]
	if !taken || other == name {
		return nil
	}
	return &pair.Refusal{
		Reason: pair.ReasonHostConflict,
		Detail: fmt.Sprintf("instance %s of host %s belongs to pair %s", m.Instance, m.Host, other),
		Do:     "name another instance, or remove that pair first",
	}
}

// claim keeps an instance for a pair whose change is about to be proposed.
func (t *Term) claim(ps *pairState, m pair.Member) *pair.Refusal {
	if bad := t.free(m, ps.record.Name); bad != nil {
		return bad
	}
	if p := (place{m.Host, m.Instance}); t.claims[p] == "" {
		t.claims[p], ps.claimed = ps.record.Name, p
	}
	return nil
}

// unclaim gives an instance free that the pair did not get.
func (t *Term) unclaim(ps *pairState) {
	ps.drills = false
	if ps.claimed != (place{}) {
		delete(t.claims, ps.claimed)
		ps.claimed = place{}
	}
}

// Create makes a new pair, or returns the pair that is there already and is of the same hosts.
func (t *Term) Create(ctx context.Context, spec pair.Create) (Reply, error) {
	r, err := t.ask(ctx, func(q *inquiry) { t.create(q, spec) })
	return r.reply, err
}

func (t *Term) create(q *inquiry, spec pair.Create) {
	there := t.names[spec.Name]
	if bad := t.complete(&spec, there); bad != nil {
		q.reply(Reply{}, bad)
		return
	}
	if bad := pair.CheckSpec(spec); bad != nil {
		q.reply(Reply{}, bad)
		return
	}
	if there != nil {
		if bad := differs(*there.record, spec); bad != nil {
			q.reply(Reply{}, bad)
			return
		}
		q.reply(Reply{Live: t.live(there)}, nil)
		return
	}
	if t.creating[spec.Name] != nil {
		q.reply(Reply{}, &pair.Refusal{Reason: pair.ReasonChangeUndecided, Do: "try again",
			Detail: fmt.Sprintf("pair %s is being created", spec.Name)})
		return
	}
	for _, m := range spec.Members {
		if bad := t.free(m, spec.Name); bad != nil {
			q.reply(Reply{}, bad)
			return
		}
	}
	t.creating[spec.Name] = q
	for _, m := range spec.Members {
		t.claims[place{m.Host, m.Instance}] = spec.Name
	}
	id := t.NewID()
	c := pair.Command{
		Pair: id, Revision: t.Ledger.FirstRevision(), Term: t.number, At: t.Wall(), Body: spec,
	}
	t.submit(outcome{pair: id, create: spec.Name, members: spec.Members}, ledger.EncodeCommand(c))
}

// complete names the instances that the operator did not. In a pair that is there already it is what it was.
func (t *Term) complete(spec *pair.Create, there *pairState) *pair.Refusal {
	for i := range spec.Members {
		m := &spec.Members[i]
		if there != nil && m.Instance == "" {
			known, _ := there.record.Member(m.Host)
			m.Instance = known.Instance
		}
		if bad := t.choose(m); bad != nil {
			return bad
		}
	}
	return nil
}

// differs says what keeps an existing pair from being the one that is asked for. Roles and mode change in
// the life of a pair, so they are not compared: `create` may be run again at any time.
func differs(r pair.Record, spec pair.Create) *pair.Refusal {
	for _, m := range spec.Members {
		if known, ok := r.Member(m.Host); !ok || known.Instance != m.Instance {
			a, b := r.Members[0], r.Members[1]
			return &pair.Refusal{Reason: pair.ReasonNameTaken, Do: "choose another name, or remove that pair first",
				Detail: fmt.Sprintf("pair %s exists, of instance %s on %s and %s on %s",
					r.Name, a.Instance, a.Host, b.Instance, b.Host)}
		}
	}
	if r.Policy != spec.Policy {
		return &pair.Refusal{Reason: pair.ReasonNameTaken, Do: "change its policy instead",
			Detail: fmt.Sprintf("pair %s exists with another policy (profile %s)", r.Name, r.Policy.Profile)}
	}
	return nil
}

// created ends the wait for a new pair.
func (t *Term) created(name string) *inquiry {
	q := t.creating[name]
	delete(t.creating, name)
	return q
}

// settleCreate acts on the outcome of a proposal for a new pair that the ledger has not shown.
func (t *Term) settleCreate(out outcome) {
	switch {
	case out.err == nil && out.refusal == nil:
		return // the ledger will show it
	case out.err == nil:
		t.created(out.create).reply(Reply{}, out.refusal)
	case out.word() == "dropped":
		t.created(out.create).reply(Reply{}, ErrBusy)
	default:
		// It may still come to be: its name and its instances stay taken until the term ends.
		t.creating[out.create].reply(Reply{}, ErrOutcomeUnknown)
		return
	}
	for _, m := range out.members {
		delete(t.claims, place{m.Host, m.Instance})
	}
}
