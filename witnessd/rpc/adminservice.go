package rpc

import (
	"context"
	"fmt"
	"iter"
	"slices"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/arbiter"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// adminService is for people and their programs. It runs on the leader; stale questions and events are
// answered by any node.
type adminService struct {
	witnessv1.UnimplementedAdminServiceServer
	*Server
}

// readPairs returns the leader's view of one pair, or of all pairs if nameOrID is empty.
func (s *Server) readPairs(ctx context.Context, nameOrID string) ([]arbiter.Live, error) {
	o, err := s.term()
	if err == nil {
		var all []arbiter.Live
		if all, err = o.Look(ctx, nameOrID); err == nil {
			return all, nil
		}
	}
	if ctx.Err() != nil {
		err = ctx.Err() // report the cancellation, not the step that it interrupted
	}
	return nil, s.failure(err, nameOrID)
}

// changeRequest is an API request that changes a pair.
type changeRequest interface {
	GetPair() string
	GetBy() string
	GetExpectedRevision() uint64
}

// submitChange passes an admin request to the arbiter and waits for the result. read is the record on which the request is
// based; if it is zero, the expected revision in req applies.
func (s *Server) submitChange(
	ctx context.Context, req changeRequest, read pair.Record, wish pair.Wish,
) (_ *witnessv1.Pair, procedure string, _ error) {
	a := arbiter.Ask{Pair: req.GetPair(), Revision: pair.Revision(req.GetExpectedRevision()), Wish: wish,
		Limits: callerOf(ctx).who.Labels}
	if read.ID != "" {
		a.Pair, a.Revision = string(read.ID), read.Revision
	}
	if m, ok := req.(interface{ GetExpectedEpoch() uint64 }); ok {
		a.Epoch = pair.Epoch(m.GetExpectedEpoch())
	}
	reason := ""
	if m, ok := req.(interface{ GetReason() string }); ok {
		reason = m.GetReason()
	}
	if err := s.checkByAndReason(req.GetBy(), reason); err != nil {
		return nil, "", err
	}
	t, err := s.term()
	if err != nil {
		return nil, "", s.failure(err, req.GetPair())
	}
	reply, err := t.Ask(ctx, a)
	if reply.BasedOn != 0 {
		auditedCallOf(ctx).basedOn = reply.BasedOn
	}
	if err != nil {
		return nil, "", s.failure(err, req.GetPair())
	}
	return s.pairMessage(reply.Live, s.asOf(false)), reply.Procedure, nil
}

func (s *Server) checkByAndReason(by, reason string) error {
	for what, word := range map[string]string{"by": by, "reason": reason} {
		if bad := checkLength(what, word, maxText); bad != nil {
			return s.refused(bad, "")
		}
	}
	return nil
}

// CreatePair creates a pair, or returns an identical pair that already exists.
func (a adminService) CreatePair(
	ctx context.Context, req *witnessv1.CreatePairRequest,
) (*witnessv1.CreatePairResponse, error) {
	if err := a.checkByAndReason(req.GetBy(), ""); err != nil {
		return nil, err
	}
	members, bad := toMembers(req.GetMembers())
	if bad != nil {
		return nil, a.refused(bad, req.GetName())
	}
	policy, bad := toPolicy(pair.DefaultPolicy(), req.GetPolicy())
	if bad == nil {
		bad = a.checkPolicySupport(policy)
	}
	if bad != nil {
		return nil, a.refused(bad, req.GetName())
	}
	if _, there := a.ledger.PairByName(req.GetName()); !there && a.ledger.Count() >= maxPairs {
		return nil, a.refused(&pair.Refusal{Reason: reasonTooManyPairs, Detail: fmt.Sprintf("the witness has reached "+
			"its limit of %d pairs", maxPairs),
			Do: "remove unused pairs, or set up a second witness"}, req.GetName())
	}
	o, err := a.term()
	if err != nil {
		return nil, a.failure(err, req.GetName())
	}
	reply, err := o.Create(ctx, pair.Create{
		Name: req.GetName(), Members: members, Primary: pair.HostID(req.GetPrimary()),
		Mode: toMode(req.GetMode(), pair.ModeAutomatic), Policy: policy, By: req.GetBy(),
	})
	if err != nil {
		return nil, a.failure(err, req.GetName())
	}
	return &witnessv1.CreatePairResponse{
		Pair: a.addArrivals(ctx, a.pairMessage(reply.Live, a.asOf(false))), Created: reply.Created,
	}, nil
}

// GetPair returns one pair.
func (a adminService) GetPair(ctx context.Context, req *witnessv1.GetPairRequest) (*witnessv1.GetPairResponse, error) {
	if req.GetStale() {
		r, ok := a.recorded(req.GetPair())
		if !ok {
			return nil, a.failure(arbiter.ErrUnknownPair, req.GetPair())
		}
		m := a.stalePairMessage(r)
		m.AsOf = a.asOf(true)
		return a.withWitness(ctx, req, &witnessv1.GetPairResponse{Pair: m})
	}
	live, err := a.readPair(ctx, req.GetPair())
	if err != nil {
		return nil, err
	}
	return a.withWitness(ctx, req, &witnessv1.GetPairResponse{Pair: a.addArrivals(ctx, a.pairMessage(live, a.asOf(false)))})
}

// withWitness adds the witness's status if it was requested: even an armed pair cannot fail over without a quorum.
func (a adminService) withWitness(
	ctx context.Context, req *witnessv1.GetPairRequest, m *witnessv1.GetPairResponse,
) (_ *witnessv1.GetPairResponse, err error) {
	if req.GetWitness() {
		m.Witness, err = witnessService{Server: a.Server}.GetStatus(ctx, &witnessv1.GetStatusRequest{})
	}
	return m, err
}

func (s *Server) readPair(ctx context.Context, nameOrID string) (arbiter.Live, error) {
	if nameOrID == "" {
		return arbiter.Live{}, s.refused(badRequest("", "no pair was specified"), "")
	}
	all, err := s.readPairs(ctx, nameOrID)
	if err != nil {
		return arbiter.Live{}, err
	}
	// Check access again: labels and names may have changed while the leadership was being confirmed.
	if !s.mayTouch(callerOf(ctx), all[0].Record.ID) {
		return arbiter.Live{}, s.failure(arbiter.ErrUnknownPair, nameOrID)
	}
	return all[0], nil
}

// recorded looks a pair up in this node's ledger, which may be stale.
func (s *Server) recorded(nameOrID string) (pair.Record, bool) {
	if r, ok := s.ledger.PairByName(nameOrID); ok {
		return r, true
	}
	return s.ledger.Pair(pair.ID(nameOrID))
}

// ListPairs returns all pairs.
func (a adminService) ListPairs(
	ctx context.Context, req *witnessv1.ListPairsRequest,
) (*witnessv1.ListPairsResponse, error) {
	m := &witnessv1.ListPairsResponse{}
	if req.GetStale() {
		m.AsOf = a.asOf(true)
		for r := range a.ledger.All() {
			if !a.mayTouch(callerOf(ctx), r.ID) {
				continue
			}
			m.Pairs = append(m.Pairs, a.stalePairMessage(r))
		}
		return m, nil
	}
	all, err := a.readPairs(ctx, "")
	if err != nil {
		return nil, err
	}
	done, err := a.acquireListSlot(ctx, "")
	if err != nil {
		return nil, err
	}
	defer done()
	m.AsOf = a.asOf(false)
	for _, l := range a.visiblePairs(ctx, all) {
		m.Pairs = append(m.Pairs, a.pairMessage(l, nil))
	}
	return m, nil
}

// Pairs returns all pairs as ListPairs shows them, converted lazily. It fails if this node is not the leader.
func (s *Server) Pairs(ctx context.Context) (iter.Seq[*witnessv1.Pair], error) {
	all, err := s.readPairs(ctx, "")
	if err != nil {
		return nil, err
	}
	return func(yield func(*witnessv1.Pair) bool) {
		for i := range all {
			if !yield(s.pairMessage(all[i], nil)) {
				return
			}
		}
	}, nil
}

// ExplainPair returns the verdicts that currently apply to a pair, with their preconditions.
func (a adminService) ExplainPair(
	ctx context.Context, req *witnessv1.ExplainPairRequest,
) (*witnessv1.ExplainPairResponse, error) {
	live, err := a.readPair(ctx, req.GetPair())
	if err != nil {
		return nil, err
	}
	m := &witnessv1.ExplainPairResponse{Pair: a.addArrivals(ctx, a.pairMessage(live, a.asOf(false)))}
	for _, v := range pair.Explain(live.Record, live.Watch, live.Now) {
		m.Verdicts = append(m.Verdicts, fromVerdict(a.explainDrain(live.Record, v)))
	}
	return m, nil
}

// Switchover starts a planned change of primary.
func (a adminService) Switchover(
	ctx context.Context, req *witnessv1.SwitchoverRequest,
) (*witnessv1.SwitchoverResponse, error) {
	m, procedure, err := a.submitChange(ctx, req, pair.Record{}, pair.WishSwitchover{
		Target: pair.HostID(req.GetTarget()), By: req.GetBy(), Reason: req.GetReason(),
		AcceptWarnings: req.GetAcceptWarnings(),
	})
	if err != nil {
		return nil, err
	}
	return &witnessv1.SwitchoverResponse{Pair: m, Procedure: procedure}, nil
}

// ForceFailover starts a change of primary on an operator's responsibility (rule R14).
func (a adminService) ForceFailover(
	ctx context.Context, req *witnessv1.ForceFailoverRequest,
) (*witnessv1.ForceFailoverResponse, error) {
	if req.GetExpectedEpoch() == 0 {
		return nil, a.refused(&pair.Refusal{Reason: pair.ReasonBadSpec,
			Detail: "a forced failover must specify the current epoch",
			Do:     "get the pair and pass its epoch as the expected epoch"}, req.GetPair())
	}
	m, procedure, err := a.submitChange(ctx, req, pair.Record{}, pair.WishForce{
		AcceptLoss: req.GetAcceptLoss(), HostOff: pair.HostID(req.GetHostOff()),
		By: req.GetBy(), Reason: req.GetReason(),
	})
	if err != nil {
		return nil, err
	}
	return &witnessv1.ForceFailoverResponse{Pair: m, Procedure: procedure}, nil
}

// Pause turns automatic failover off for a pair.
func (a adminService) Pause(ctx context.Context, req *witnessv1.PauseRequest) (*witnessv1.PauseResponse, error) {
	mode := toMode(req.GetMode(), pair.ModeManual)
	if mode != pair.ModeManual && mode != pair.ModeObserve {
		return nil, a.refused(&pair.Refusal{Reason: pair.ReasonBadSpec, Do: "use manual or observe, or resume",
			Detail: "a pair can only be paused in mode manual or observe"}, req.GetPair())
	}
	m, _, err := a.submitChange(ctx, req, pair.Record{}, pair.WishCommand{Body: pair.SetMode{
		Mode: mode, Pause: pair.Pause{By: req.GetBy(), Reason: req.GetReason()},
	}})
	if err != nil {
		return nil, err
	}
	return &witnessv1.PauseResponse{Pair: m}, nil
}

// Resume turns automatic failover back on.
func (a adminService) Resume(ctx context.Context, req *witnessv1.ResumeRequest) (*witnessv1.ResumeResponse, error) {
	m, _, err := a.submitChange(ctx, req, pair.Record{}, pair.WishCommand{Body: pair.SetMode{
		Mode: pair.ModeAutomatic, Pause: pair.Pause{By: req.GetBy(), Reason: req.GetReason()},
	}})
	if err != nil {
		return nil, err
	}
	return &witnessv1.ResumeResponse{Pair: m}, nil
}

// SetPolicy changes timing and targets. Fields that the request omits keep their values.
func (a adminService) SetPolicy(
	ctx context.Context, req *witnessv1.SetPolicyRequest,
) (*witnessv1.SetPolicyResponse, error) {
	m, err := a.updateRecord(ctx, req, func(r pair.Record) (pair.Body, *pair.Refusal) {
		policy, bad := toPolicy(r.Policy, req.GetPolicy())
		if bad == nil {
			bad = a.checkPolicySupport(policy)
		}
		return pair.SetPolicy{Policy: policy, By: req.GetBy()}, bad
	})
	if err != nil {
		return nil, err
	}
	return &witnessv1.SetPolicyResponse{Pair: m}, nil
}

// maxUpdateAttempts limits how often an update is retried after a concurrent change.
const maxUpdateAttempts = 5

// updateRecord does a read-modify-write of a pair's record. The command is bound to the record that was read; otherwise
// it could overwrite a concurrent change, or a new pair with the same name.
func (s *Server) updateRecord(
	ctx context.Context, req changeRequest, decide func(pair.Record) (pair.Body, *pair.Refusal),
) (*witnessv1.Pair, error) {
	name, expected := req.GetPair(), pair.Revision(req.GetExpectedRevision())
	for range maxUpdateAttempts {
		live, err := s.readPair(ctx, name)
		if err != nil {
			return nil, err
		}
		if expected != 0 && expected != live.Record.Revision {
			return nil, s.refused(pair.StaleRevision(live.Record, expected), name)
		}
		body, bad := decide(live.Record)
		if bad != nil {
			return nil, s.refused(bad, name)
		}
		m, _, err := s.submitChange(ctx, req, live.Record, pair.WishCommand{Body: body})
		if err == nil {
			return m, nil
		}
		// Retry if the revision has changed or the pair was removed after the read. If the pair was already removed
		// when it was read, a retry would give the same result.
		r := reasonOf(err)
		if r != pair.ReasonStaleRevision && (r != pair.ReasonRemoved || live.Record.Stage == pair.StageRemoved) {
			return nil, err
		}
	}
	return nil, s.failure(arbiter.ErrBusy, name)
}

// ReplaceMirror replaces the pair's mirror with another host.
func (a adminService) ReplaceMirror(
	ctx context.Context, req *witnessv1.ReplaceMirrorRequest,
) (*witnessv1.ReplaceMirrorResponse, error) {
	member := named(req.GetMember())
	bad := checkName("host name", string(member.Host))
	if bad == nil && member.Instance != "" { // the leader chooses the instance if it is omitted
		bad = checkName("instance name", member.Instance)
	}
	if bad != nil {
		return nil, a.refused(bad, req.GetPair())
	}
	m, _, err := a.submitChange(ctx, req, pair.Record{}, pair.WishCommand{
		Body: pair.ReplaceMirror{Member: member, By: req.GetBy()},
	})
	if err != nil {
		return nil, err
	}
	return &witnessv1.ReplaceMirrorResponse{Pair: a.addArrivals(ctx, m)}, nil
}

// RemovePair stops managing a pair.
func (a adminService) RemovePair(
	ctx context.Context, req *witnessv1.RemovePairRequest,
) (*witnessv1.RemovePairResponse, error) {
	m, procedure, err := a.submitChange(ctx, req, pair.Record{}, pair.WishRemove{
		HostOff: pair.HostID(req.GetHostOff()), By: req.GetBy(), Reason: req.GetReason(),
	})
	if err != nil {
		return nil, err
	}
	return &witnessv1.RemovePairResponse{Pair: m, Procedure: procedure}, nil
}

// AdoptPair records an operator's confirmation that a host has lost its epoch file (rule R15).
func (a adminService) AdoptPair(
	ctx context.Context, req *witnessv1.AdoptPairRequest,
) (*witnessv1.AdoptPairResponse, error) {
	m, _, err := a.submitChange(ctx, req, pair.Record{}, pair.WishSpeak{Host: pair.HostID(req.GetHost()), By: req.GetBy()})
	if err != nil {
		return nil, err
	}
	return &witnessv1.AdoptPairResponse{Pair: m}, nil
}

// ListEvents returns a part of the history.
func (a adminService) ListEvents(
	ctx context.Context, req *witnessv1.ListEventsRequest,
) (*witnessv1.ListEventsResponse, error) {
	if !req.GetStale() {
		if err := a.group.Read(ctx); err != nil {
			return nil, a.failure(err, "")
		}
	}
	filter, err := a.eventFilter(ctx, req.GetPair())
	if err != nil {
		return nil, err
	}
	filter.Limit = min(int(req.GetLimit()), maxEvents)
	if filter.Limit == 0 {
		filter.Limit = 100
	}
	filter.After, filter.Newest, filter.Lasting = req.GetAfter(), req.After == nil, req.GetLasting()
	filter.Incidents = req.GetIncidents()
	m := &witnessv1.ListEventsResponse{AsOf: a.asOf(req.GetStale())}
	for _, e := range a.ledger.Events(filter) {
		m.Events = append(m.Events, fromEvent(e))
	}
	m.Oldest, m.Newest = a.eventRange()
	return m, nil
}

// eventFilter selects the events of a pair by id or name, including the last name of a removed pair. Pairs that the
// caller may not see are reported as unknown.
func (s *Server) eventFilter(ctx context.Context, nameOrID string) (ledger.EventFilter, error) {
	visible := s.visiblePairIDs(ctx)
	if nameOrID == "" {
		return ledger.EventFilter{Among: visible}, nil
	}
	if r, ok := s.recorded(nameOrID); ok && (visible == nil || visible[r.ID]) {
		return ledger.EventFilter{Pair: r.ID}, nil
	}
	for _, e := range slices.Backward(s.ledger.Events(ledger.EventFilter{Among: visible})) {
		// A call that named an unknown pair leaves an event with a name but no pair id.
		if e.Fact.PairName == nameOrID && e.Fact.Pair != "" {
			return ledger.EventFilter{Pair: e.Fact.Pair}, nil
		}
	}
	return ledger.EventFilter{}, s.failure(arbiter.ErrUnknownPair, nameOrID)
}

// eventRange returns the sequence numbers of the oldest and newest retained events.
func (s *Server) eventRange() (oldest, newest uint64) {
	for _, e := range s.ledger.Events(ledger.EventFilter{Limit: 1}) {
		oldest = e.Sequence
	}
	for _, e := range s.ledger.Events(ledger.EventFilter{Limit: 1, Newest: true}) {
		newest = e.Sequence
	}
	return oldest, newest
}
