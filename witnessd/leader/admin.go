package leader

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/admission"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// AdminRequest is an admin request to change a pair.
type AdminRequest struct {
	Pair string // name or id
	// Revision and Epoch are the values that the operator expects. Zero matches any value.
	Revision protocol.Revision
	Epoch    protocol.Epoch
	// Limits are the caller's labels. The request may affect only pairs that have all of them.
	Limits  []string
	Request pair.AdminRequest
}

// Reply is the result of an admin request.
type Reply struct {
	Live      PairSnapshot
	Procedure string            // id of the procedure that was started; else empty
	Created   bool              // Create: the pair is new
	BasedOn   protocol.Revision // the revision that the request was evaluated on; also set after a refusal
}

// adminCall is an admin request whose caller waits for the result.
type adminCall struct {
	token   uint64
	basedOn protocol.Revision
	handle  func(*adminCall)
	claimed atomic.Bool      // by the loop to run it, or by the caller to cancel it
	done    chan adminResult // capacity 1
}

// tryClaim returns true only once, to the loop or to the caller, so that a canceled call never runs.
func (call *adminCall) tryClaim() bool { return call.claimed.CompareAndSwap(false, true) }

type adminResult struct {
	reply    Reply
	all      []PairSnapshot
	clusters []ClusterSnapshot
	err      error
}

// sendReply sends the result. It may be called on nil and repeatedly; the first result wins.
func (call *adminCall) sendReply(r Reply, err error) {
	call.sendResult(adminResult{reply: r, err: err})
}

func (call *adminCall) sendResult(r adminResult) {
	if call == nil {
		return
	}
	r.reply.BasedOn = call.basedOn
	select {
	case call.done <- r:
	default:
	}
}

// runConfirmed runs handle on the loop once a quorum has confirmed the leadership. Refusals need that too: one from a
// deposed leader would be as wrong as a grant.
func (t *Term) runConfirmed(ctx context.Context, handle func(*adminCall)) (adminResult, error) {
	call := &adminCall{handle: handle, done: make(chan adminResult, 1)}
	mark := t.Log.Mark()
	if t.ctx.Err() != nil {
		return adminResult{}, ErrNotLeading
	}
	select {
	case t.calls <- func() { t.awaitConfirmation(&pendingRequest{mark: mark, admin: call, urgent: true}) }:
	default:
		return adminResult{}, ErrBusy
	}
	select {
	case r := <-call.done:
		return r, r.err
	case <-ctx.Done():
		if call.tryClaim() {
			return adminResult{}, &pair.Refusal{Reason: ReasonGivenUp, Detail: "the caller canceled the request before it was " +
				"handled"}
		}
		return adminResult{}, fmt.Errorf("%w: %w", ErrOutcomeUnknown, context.Cause(ctx))
	case <-t.done:
	}
	select {
	case r := <-call.done:
		return r, r.err
	default:
	}
	if call.tryClaim() {
		return adminResult{}, ErrNotLeading
	}
	return adminResult{}, ErrOutcomeUnknown
}

// Ask runs an admin request and waits for its result. The error is a *pair.Refusal if a rule forbids it.
func (t *Term) Ask(ctx context.Context, a AdminRequest) (Reply, error) {
	r, err := t.runWithFreshReports(ctx, func(call *adminCall) { t.handleAdminRequest(call, a) })
	return r.reply, err
}

// handleAdminRequest runs on the loop, after confirmation, and passes the request to its pair.
func (t *Term) handleAdminRequest(call *adminCall, a AdminRequest) {
	ps := t.findPair(a.Pair)
	if ps == nil || !t.Ledger.HasLabels(ps.record.ID, a.Limits) {
		call.sendReply(Reply{}, t.unknownPairError(a.Pair))
		return
	}
	call.basedOn = ps.record.Revision
	if !ps.watch.ReportsCurrentFor(*ps.record, a.Request, t.now) && !t.refreshReports(ps) {
		call.sendReply(Reply{}, errReportsPending)
		return
	}
	if bad := t.admitRequest(ps, &a); bad != nil {
		call.sendReply(Reply{}, bad)
	} else {
		t.lastToken++
		call.token, ps.currentCall = t.lastToken, call
		t.submitRequest(ps, pair.AdminCall{Token: call.token, Revision: a.Revision, Epoch: a.Epoch, Request: a.Request})
		ps.currentCall = nil
	}
	if !ps.watch.Pending.Active {
		t.releaseClaims(ps)
	}
}

// admitRequest completes an operator's request, and applies the rules beyond its pair.
func (t *Term) admitRequest(ps *pairState, a *AdminRequest) *pair.Refusal {
	v := t.observeFleet(a.Limits)
	if !v.Access.CoversRequest(*ps.record, a.Request) { // the host was removed after the caller's rights were checked
		return &pair.Refusal{Reason: pair.ReasonBadSpec, Do: "see witnessctl pair show " + ps.record.Name,
			Detail: "only an admin without labels can add a host to a pair"}
	}
	if bad := t.prepareRequest(ps, a); bad != nil {
		return bad
	}
	return admission.Admit(v, ps.observe(), admission.Request{Request: a.Request}).Refusal()
}

// prepareRequest adds what only the leader knows to a request, and reserves the instance that it would add.
func (t *Term) prepareRequest(ps *pairState, a *AdminRequest) (bad *pair.Refusal) {
	switch request := a.Request.(type) {
	case pair.ForcedFailoverRequest:
		request.Limits = a.Limits
		if t.Fence != nil {
			request.Spared = t.fenceDenialReason(ps.record.Primary, a.Limits)
			request.CanFence = request.Spared == ""
		}
		a.Request = request
	case pair.AddReplicaRequest:
		a.Request, bad = t.prepareReplica(ps, request)
		return bad
	case pair.PromoteReplicaRequest:
		a.Request = t.preparePromotion(ps, request, a.Limits)
	case pair.CommandRequest:
		if b, ok := request.Body.(pair.ReplaceMirror); ok {
			if known, _ := ps.record.Host(b.Member.Host); ps.record.Replicas != nil {
				b.Member.Instance = cmp.Or(b.Member.Instance, known.Instance) // a repeated exchange must not pick another
			}
			if bad := t.chooseInstance(&b.Member); bad != nil {
				return bad
			}
			a.Request = pair.CommandRequest{Body: b}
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
