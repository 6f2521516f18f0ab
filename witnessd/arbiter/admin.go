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

// adminCall is an admin request whose caller waits for the result.
type adminCall struct {
	token   uint64
	basedOn pair.Revision
	handle  func(*adminCall)
	claimed atomic.Bool      // by the loop to run it, or by the caller to cancel it
	done    chan adminResult // capacity 1
}

// tryClaim returns true only once, to the loop or to the caller, so that a canceled call never runs.
func (q *adminCall) tryClaim() bool { return q.claimed.CompareAndSwap(false, true) }

type adminResult struct {
	reply Reply
	all   []Live
	err   error
}

// sendReply sends the result. It may be called on nil and repeatedly; the first result wins.
func (q *adminCall) sendReply(r Reply, err error) {
	if q != nil {
		r.BasedOn = q.basedOn
	}
	q.sendResult(adminResult{reply: r, err: err})
}

func (q *adminCall) sendResult(r adminResult) {
	if q == nil {
		return
	}
	select {
	case q.done <- r:
	default:
	}
}

// runConfirmed runs handle on the loop once a quorum has confirmed the leadership. Refusals need that too: one from a
// deposed leader would be as wrong as a grant.
func (t *Term) runConfirmed(ctx context.Context, handle func(*adminCall)) (adminResult, error) {
	q := &adminCall{handle: handle, done: make(chan adminResult, 1)}
	mark := t.Log.Mark()
	if t.ctx.Err() != nil {
		return adminResult{}, ErrNotLeading
	}
	select {
	case t.calls <- func() { t.awaitConfirmation(&pendingRequest{mark: mark, admin: q, urgent: true}) }:
	default:
		return adminResult{}, ErrBusy
	}
	select {
	case r := <-q.done:
		return r, r.err
	case <-ctx.Done():
		if q.tryClaim() {
			return adminResult{}, &pair.Refusal{Reason: ReasonGivenUp, Detail: "the caller canceled the request before it was " +
				"handled"}
		}
		return adminResult{}, fmt.Errorf("%w: %w", ErrOutcomeUnknown, context.Cause(ctx))
	case <-t.done:
	}
	select {
	case r := <-q.done:
		return r, r.err
	default:
	}
	if q.tryClaim() {
		return adminResult{}, ErrNotLeading
	}
	return adminResult{}, ErrOutcomeUnknown
}

// Ask runs an admin request and waits for its result. The error is a *pair.Refusal if a rule forbids it.
func (t *Term) Ask(ctx context.Context, a Ask) (Reply, error) {
	r, err := t.runWithFreshReports(ctx, func(q *adminCall) {
		ps := t.findPair(a.Pair)
		if ps == nil || !t.Ledger.Carries(ps.record.ID, a.Limits) {
			q.sendReply(Reply{}, t.unknownPairError(a.Pair))
			return
		}
		q.basedOn = ps.record.Revision
		if needsReports(a.Wish) && !t.refreshReports(ps) {
			q.sendReply(Reply{}, errReportsPending)
			return
		}
		if bad := t.prepareRequest(ps, &a); bad != nil {
			q.sendReply(Reply{}, bad)
			return
		}
		t.lastToken++
		q.token = t.lastToken
		ps.currentCall = q
		t.stepPair(ps, pair.Ask{Token: q.token, Revision: a.Revision, Epoch: a.Epoch, Wish: a.Wish})
		ps.currentCall = nil
		if ps.waiter == nil {
			t.releaseClaims(ps) // refused, and no other request is pending
		}
	})
	return r.reply, err
}

// prepareRequest checks and completes a request with state outside its pair: other pairs, drains and the configuration.
func (t *Term) prepareRequest(ps *pairState, a *Ask) *pair.Refusal {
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
			wish.Spared = t.fenceDenialReason(ps, a.Limits)
			wish.CanFence = wish.Spared == ""
		}
		a.Wish = wish
	case pair.WishDrill:
		return t.reserveDrill(ps)
	case pair.WishCommand:
		if b, ok := wish.Body.(pair.ReplaceMirror); ok {
			if bad := t.chooseInstance(&b.Member); bad != nil {
				return bad
			}
			a.Wish = pair.WishCommand{Body: b}
			return t.claimInstance(ps, b.Member)
		}
	}
	return nil
}

func (t *Term) findPair(nameOrID string) *pairState {
	if ps := t.names[nameOrID]; ps != nil {
		return ps
	}
	return t.pairs[pair.ID(nameOrID)]
}

// unknownPairError returns the error for a pair that does not exist or was removed.
func (t *Term) unknownPairError(nameOrID string) error {
	if r, ok := t.Ledger.Pair(pair.ID(nameOrID)); ok && r.Stage == pair.StageRemoved {
		return &pair.Refusal{Reason: pair.ReasonRemoved, Detail: fmt.Sprintf("pair %s was removed", r.Name)}
	}
	return fmt.Errorf("%w: %s", ErrUnknownPair, nameOrID)
}

// deliverReply delivers the reply of pair.Step to the admin call that is being handled.
func (t *Term) deliverReply(ps *pairState, r pair.Reply) {
	if ps.currentCall == nil || ps.currentCall.token != r.Token {
		return
	}
	if r.Refusal != nil {
		ps.currentCall.sendReply(Reply{}, r.Refusal)
		return
	}
	ps.currentCall.sendReply(Reply{Live: t.snapshotPair(ps)}, nil)
}

// defaultInstance is the instance name in the example agent configuration.
const defaultInstance = "main"

// chooseInstance fills in an omitted instance name: the host's only unpaired instance, or defaultInstance.
func (t *Term) chooseInstance(m *pair.Member) *pair.Refusal {
	if m.Instance != "" {
		return nil
	}
	var free []string
	if h := t.hosts[m.Host]; h != nil {
		for _, r := range h.lastReports {
			if name := r.Said.Member.Instance; t.claims[instanceKey{m.Host, name}] == "" {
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

// checkInstanceFree refuses an instance that belongs to another pair, because it would get conflicting orders.
func (t *Term) checkInstanceFree(m pair.Member, name string) *pair.Refusal {
	other, taken := t.claims[instanceKey{m.Host, m.Instance}]
	if !taken || other == name {
		return nil
	}
	return &pair.Refusal{
		Reason: pair.ReasonHostConflict,
		Detail: fmt.Sprintf("instance %s of host %s belongs to pair %s", m.Instance, m.Host, other),
		Do:     "choose another instance, or remove that pair first",
	}
}

// claimInstance reserves an instance for a pair whose change is about to be proposed.
func (t *Term) claimInstance(ps *pairState, m pair.Member) *pair.Refusal {
	if bad := t.checkInstanceFree(m, ps.record.Name); bad != nil {
		return bad
	}
	if p := (instanceKey{m.Host, m.Instance}); t.claims[p] == "" {
		t.claims[p], ps.claimed = ps.record.Name, p
	}
	return nil
}

// releaseClaims releases the instance and the drill site that were reserved for a pending change.
func (t *Term) releaseClaims(ps *pairState) {
	ps.startsDrill = false
	if ps.claimed != (instanceKey{}) {
		delete(t.claims, ps.claimed)
		ps.claimed = instanceKey{}
	}
}

// Create creates a pair, or returns the existing pair if it has the same members and policy.
func (t *Term) Create(ctx context.Context, spec pair.Create) (Reply, error) {
	r, err := t.runConfirmed(ctx, func(q *adminCall) { t.handleCreate(q, spec) })
	return r.reply, err
}

func (t *Term) handleCreate(q *adminCall, spec pair.Create) {
	existing := t.names[spec.Name]
	if bad := t.fillInstances(&spec, existing); bad != nil {
		q.sendReply(Reply{}, bad)
		return
	}
	if bad := pair.CheckSpec(spec); bad != nil {
		q.sendReply(Reply{}, bad)
		return
	}
	if existing != nil {
		if bad := checkSameSpec(*existing.record, spec); bad != nil {
			q.sendReply(Reply{}, bad)
			return
		}
		q.sendReply(Reply{Live: t.snapshotPair(existing)}, nil)
		return
	}
	if t.creating[spec.Name] != nil {
		q.sendReply(Reply{}, &pair.Refusal{Reason: pair.ReasonChangeUndecided, Do: "try again",
			Detail: fmt.Sprintf("pair %s is being created", spec.Name)})
		return
	}
	for _, m := range spec.Members {
		if bad := t.checkInstanceFree(m, spec.Name); bad != nil {
			q.sendReply(Reply{}, bad)
			return
		}
	}
	t.creating[spec.Name] = q
	for _, m := range spec.Members {
		t.claims[instanceKey{m.Host, m.Instance}] = spec.Name
	}
	id := t.NewID()
	c := pair.Command{
		Pair: id, Revision: t.Ledger.FirstRevision(), Term: t.number, At: t.Wall(), Body: spec,
	}
	t.submitEntry(proposalOutcome{pair: id, create: spec.Name, members: spec.Members}, ledger.EncodeCommand(c))
}

// fillInstances fills in omitted instance names, from the existing pair if there is one.
func (t *Term) fillInstances(spec *pair.Create, existing *pairState) *pair.Refusal {
	for i := range spec.Members {
		m := &spec.Members[i]
		if existing != nil && m.Instance == "" {
			known, _ := existing.record.Member(m.Host)
			m.Instance = known.Instance
		}
		if bad := t.chooseInstance(m); bad != nil {
			return bad
		}
	}
	return nil
}

// checkSameSpec refuses a spec that conflicts with the existing pair. Roles and mode change over time and are not
// compared, so that create stays idempotent.
func checkSameSpec(r pair.Record, spec pair.Create) *pair.Refusal {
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

// takeCreateCall removes and returns the call that waits for a new pair, if any.
func (t *Term) takeCreateCall(name string) *adminCall {
	q := t.creating[name]
	delete(t.creating, name)
	return q
}

// handleCreateOutcome handles the outcome of a create proposal that the ledger watch has not delivered.
func (t *Term) handleCreateOutcome(out proposalOutcome) {
	switch {
	case out.err == nil && out.refusal == nil:
		return // the ledger watch will deliver it
	case out.err == nil:
		t.takeCreateCall(out.create).sendReply(Reply{}, out.refusal)
	case out.metricLabel() == "dropped":
		t.takeCreateCall(out.create).sendReply(Reply{}, ErrBusy)
	default:
		// It may still be committed, so its name and instances stay reserved until the term ends.
		t.creating[out.create].sendReply(Reply{}, ErrOutcomeUnknown)
		return
	}
	for _, m := range out.members {
		delete(t.claims, instanceKey{m.Host, m.Instance})
	}
}
