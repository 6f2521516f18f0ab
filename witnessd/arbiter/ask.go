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

// Ask is an admin request to change a pair.
type Ask struct {
	Pair string // name or id
	// Revision and Epoch are the values that the operator expects. Zero matches any value.
	Revision pair.Revision
	Epoch    pair.Epoch
	// Limits are the caller's labels. The request may affect only pairs that have all of them.
	Limits []string
	Wish   pair.Wish
}

// Reply is the result of an admin request.
type Reply struct {
	Live      Live
	Procedure string        // id of the procedure that was started; else empty
	Created   bool          // Create: the pair is new
	BasedOn   pair.Revision // the revision that the request was evaluated on; also set after a refusal
}

// inquiry is an admin request whose caller waits for the result.
type inquiry struct {
	token   uint64
	basedOn pair.Revision
	hear    func(*inquiry)
	taken   atomic.Bool  // by the loop to run it, or by the caller to cancel it
	done    chan replied // capacity 1
}

// take returns true only once, to the loop or to the caller, so that a canceled call never runs.
func (q *inquiry) take() bool { return q.taken.CompareAndSwap(false, true) }

type replied struct {
	reply Reply
	all   []Live
	err   error
}

// reply sends the result. It may be called on nil and repeatedly; the first result wins.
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

// ask runs handle on the loop once a quorum has confirmed the leadership. Refusals need that too: one from a
// deposed leader would be as wrong as a grant.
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
			return replied{}, &pair.Refusal{Reason: ReasonGivenUp, Detail: "the caller canceled the request before it was " +
				"handled"}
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

// Ask runs an admin request and waits for its result. The error is a *pair.Refusal if a rule forbids it.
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
			t.unclaim(ps) // refused, and no other request is pending
		}
	})
	return r.reply, err
}

// prepare checks and completes a request with state outside its pair: other pairs, drains and the configuration.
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

// unknown returns the error for a pair that does not exist or was removed.
func (t *Term) unknown(nameOrID string) error {
	if r, ok := t.Ledger.Pair(pair.ID(nameOrID)); ok && r.Stage == pair.StageRemoved {
		return &pair.Refusal{Reason: pair.ReasonRemoved, Detail: fmt.Sprintf("pair %s was removed", r.Name)}
	}
	return fmt.Errorf("%w: %s", ErrUnknownPair, nameOrID)
}

// replyTo delivers the reply of pair.Step to the admin call that is being handled.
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

// defaultInstance is the instance name in the example agent configuration.
const defaultInstance = "main"

// choose fills in an omitted instance name: the host's only unpaired instance, or defaultInstance.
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
		return &pair.Refusal{Reason: pair.ReasonBadSpec, Do: fmt.Sprintf("specify one: %s=%s", m.Host, free[0]),
			Detail: fmt.Sprintf("host %s has several instances without a pair: %s", m.Host, strings.Join(free, ", "))}
	}
	return nil
}

// free refuses an instance that belongs to another pair, because it would get conflicting orders.
func (t *Term) free(m pair.Member, name string) *pair.Refusal {
	other, taken := t.claims[place{m.Host, m.Instance}]
	if !taken || other == name {
		return nil
	}
	return &pair.Refusal{
		Reason: pair.ReasonHostConflict,
		Detail: fmt.Sprintf("instance %s of host %s belongs to pair %s", m.Instance, m.Host, other),
		Do:     "choose another instance, or remove that pair first",
	}
}

// claim reserves an instance for a pair whose change is about to be proposed.
func (t *Term) claim(ps *pairState, m pair.Member) *pair.Refusal {
	if bad := t.free(m, ps.record.Name); bad != nil {
		return bad
	}
	if p := (place{m.Host, m.Instance}); t.claims[p] == "" {
		t.claims[p], ps.claimed = ps.record.Name, p
	}
	return nil
}

// unclaim releases the instance and the drill site that were reserved for a pending change.
func (t *Term) unclaim(ps *pairState) {
	ps.drills = false
	if ps.claimed != (place{}) {
		delete(t.claims, ps.claimed)
		ps.claimed = place{}
	}
}

// Create creates a pair, or returns the existing pair if it has the same members and policy.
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

// complete fills in omitted instance names, from the existing pair if there is one.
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

// differs refuses a spec that conflicts with the existing pair. Roles and mode change over time and are not
// compared, so that create stays idempotent.
func differs(r pair.Record, spec pair.Create) *pair.Refusal {
	for _, m := range spec.Members {
		if known, ok := r.Member(m.Host); !ok || known.Instance != m.Instance {
			a, b := r.Members[0], r.Members[1]
			return &pair.Refusal{Reason: pair.ReasonNameTaken, Do: "choose another name, or remove that pair first",
				Detail: fmt.Sprintf("pair %s already exists, with instance %s on %s and %s on %s",
					r.Name, a.Instance, a.Host, b.Instance, b.Host)}
		}
	}
	if r.Policy != spec.Policy {
		return &pair.Refusal{Reason: pair.ReasonNameTaken, Do: "change its policy instead",
			Detail: fmt.Sprintf("pair %s exists with another policy (profile %s)", r.Name, r.Policy.Profile)}
	}
	return nil
}

// created removes and returns the call that waits for a new pair, if any.
func (t *Term) created(name string) *inquiry {
	q := t.creating[name]
	delete(t.creating, name)
	return q
}

// settleCreate handles the outcome of a create proposal that the ledger watch has not delivered.
func (t *Term) settleCreate(out outcome) {
	switch {
	case out.err == nil && out.refusal == nil:
		return // the ledger watch will deliver it
	case out.err == nil:
		t.created(out.create).reply(Reply{}, out.refusal)
	case out.word() == "dropped":
		t.created(out.create).reply(Reply{}, ErrBusy)
	default:
		// It may still be committed, so its name and instances stay reserved until the term ends.
		t.creating[out.create].reply(Reply{}, ErrOutcomeUnknown)
		return
	}
	for _, m := range out.members {
		delete(t.claims, place{m.Host, m.Instance})
	}
}
