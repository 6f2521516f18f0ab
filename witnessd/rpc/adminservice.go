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

// look returns pairs as their leader has them.
func (s *Server) look(ctx context.Context, nameOrID string) ([]arbiter.Live, error) {
	o, err := s.term()
	if err == nil {
		var all []arbiter.Live
		if all, err = o.Look(ctx, nameOrID); err == nil {
			return all, nil
		}
	}
	if ctx.Err() != nil {
		err = ctx.Err() // what a read was interrupted in is of no interest
	}
	return nil, s.failure(err, nameOrID)
}

// order is a request that asks for a change of a pair.
type order interface {
	GetPair() string
	GetBy() string
	GetExpectedRevision() uint64
}

// ask asks the leader for a wish. read is the record that it was decided on; zero: what the request expects.
func (s *Server) ask(
	ctx context.Context, req order, read pair.Record, wish pair.Wish,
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
	if err := s.checkWords(req.GetBy(), reason); err != nil {
		return nil, "", err
	}
	t, err := s.term()
	if err != nil {
		return nil, "", s.failure(err, req.GetPair())
	}
	reply, err := t.Ask(ctx, a)
	if reply.BasedOn != 0 {
		askedOf(ctx).basedOn = reply.BasedOn
	}
	if err != nil {
		return nil, "", s.failure(err, req.GetPair())
	}
	return s.shown(reply.Live, s.asOf(false)), reply.Procedure, nil
}

func (s *Server) checkWords(by, reason string) error {
	for what, word := range map[string]string{"by": by, "reason": reason} {
		if bad := checkLength(what, word, maxText); bad != nil {
			return s.refused(bad, "")
		}
	}
	return nil
}

// CreatePair makes a new pair, or finds the one that is there.
func (a adminService) CreatePair(
	ctx context.Context, req *witnessv1.CreatePairRequest,
) (*witnessv1.CreatePairResponse, error) {
	if err := a.checkWords(req.GetBy(), ""); err != nil {
		return nil, err
	}
	members, bad := toMembers(req.GetMembers())
	if bad != nil {
		return nil, a.refused(bad, req.GetName())
	}
	policy, bad := toPolicy(pair.DefaultPolicy(), req.GetPolicy())
	if bad == nil {
		bad = a.policyTooOld(policy)
	}
	if bad != nil {
		return nil, a.refused(bad, req.GetName())
	}
	if _, there := a.ledger.PairByName(req.GetName()); !there && a.ledger.Count() >= maxPairs {
		return nil, a.refused(&pair.Refusal{Reason: reasonTooManyPairs, Detail: fmt.Sprintf("there are %d pairs", maxPairs),
			Do: "remove those that are gone, or give the others a witness of their own"}, req.GetName())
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
		Pair: a.arrivals(ctx, a.shown(reply.Live, a.asOf(false))), Created: reply.Created,
	}, nil
}

// GetPair returns one pair.
func (a adminService) GetPair(ctx context.Context, req *witnessv1.GetPairRequest) (*witnessv1.GetPairResponse, error) {
	if req.GetStale() {
		r, ok := a.recorded(req.GetPair())
		if !ok {
			return nil, a.failure(arbiter.ErrUnknownPair, req.GetPair())
		}
		m := a.recordedPair(r)
		m.AsOf = a.asOf(true)
		return a.withWitness(ctx, req, &witnessv1.GetPairResponse{Pair: m})
	}
	one, err := a.one(ctx, req.GetPair())
	if err != nil {
		return nil, err
	}
	return a.withWitness(ctx, req, &witnessv1.GetPairResponse{Pair: a.arrivals(ctx, a.shown(one, a.asOf(false)))})
}

// withWitness adds how the witness itself is: a pair that is armed does not fail over without a quorum.
func (a adminService) withWitness(
	ctx context.Context, req *witnessv1.GetPairRequest, m *witnessv1.GetPairResponse,
) (_ *witnessv1.GetPairResponse, err error) {
	if req.GetWitness() {
		m.Witness, err = witnessService{Server: a.Server}.GetStatus(ctx, &witnessv1.GetStatusRequest{})
	}
	return m, err
}

func (s *Server) one(ctx context.Context, nameOrID string) (arbiter.Live, error) {
	if nameOrID == "" {
		return arbiter.Live{}, s.refused(badRequest("", "the pair is not named"), "")
	}
	all, err := s.look(ctx, nameOrID)
	if err != nil {
		return arbiter.Live{}, err
	}
	// Asked again: labels and names may have changed while the leader made sure that it leads.
	if !s.mayTouch(callerOf(ctx), all[0].Record.ID) {
		return arbiter.Live{}, s.failure(arbiter.ErrUnknownPair, nameOrID)
	}
	return all[0], nil
}

// recorded finds a pair in this node's own ledger.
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
			m.Pairs = append(m.Pairs, a.recordedPair(r))
		}
		return m, nil
	}
	all, err := a.look(ctx, "")
	if err != nil {
		return nil, err
	}
	done, err := a.overview(ctx, "")
	if err != nil {
		return nil, err
	}
	defer done()
	m.AsOf = a.asOf(false)
	for _, l := range a.visible(ctx, all) {
		m.Pairs = append(m.Pairs, a.shown(l, nil))
	}
	return m, nil
}

// Pairs are all pairs as ListPairs shows them, made one by one. It is an error if this node does not lead.
func (s *Server) Pairs(ctx context.Context) (iter.Seq[*witnessv1.Pair], error) {
	all, err := s.look(ctx, "")
	if err != nil {
		return nil, err
	}
	return func(yield func(*witnessv1.Pair) bool) {
		for i := range all {
			if !yield(s.shown(all[i], nil)) {
				return
			}
		}
	}, nil
}

// ExplainPair answers every question that the pair raises now.
func (a adminService) ExplainPair(
	ctx context.Context, req *witnessv1.ExplainPairRequest,
) (*witnessv1.ExplainPairResponse, error) {
	one, err := a.one(ctx, req.GetPair())
	if err != nil {
		return nil, err
	}
	m := &witnessv1.ExplainPairResponse{Pair: a.arrivals(ctx, a.shown(one, a.asOf(false)))}
	for _, v := range pair.Explain(one.Record, one.Watch, one.Now) {
		m.Verdicts = append(m.Verdicts, fromVerdict(a.explainDrain(one.Record, v)))
	}
	return m, nil
}

// Switchover starts a planned change of primary.
func (a adminService) Switchover(
	ctx context.Context, req *witnessv1.SwitchoverRequest,
) (*witnessv1.SwitchoverResponse, error) {
	m, procedure, err := a.ask(ctx, req, pair.Record{}, pair.WishSwitchover{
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
			Detail: "a forced failover must name the epoch that it ends",
			Do:     "read the pair and name the epoch that you see"}, req.GetPair())
	}
	m, procedure, err := a.ask(ctx, req, pair.Record{}, pair.WishForce{
		AcceptLoss: req.GetAcceptLoss(), HostOff: pair.HostID(req.GetHostOff()),
		By: req.GetBy(), Reason: req.GetReason(),
	})
	if err != nil {
		return nil, err
	}
	return &witnessv1.ForceFailoverResponse{Pair: m, Procedure: procedure}, nil
}

// Pause keeps the witness from deciding.
func (a adminService) Pause(ctx context.Context, req *witnessv1.PauseRequest) (*witnessv1.PauseResponse, error) {
	mode := toMode(req.GetMode(), pair.ModeManual)
	if mode != pair.ModeManual && mode != pair.ModeObserve {
		return nil, a.refused(&pair.Refusal{Reason: pair.ReasonBadSpec, Do: "use manual or observe, or resume",
			Detail: "a pair is paused in mode manual or observe"}, req.GetPair())
	}
	m, _, err := a.ask(ctx, req, pair.Record{}, pair.WishCommand{Body: pair.SetMode{
		Mode: mode, Pause: pair.Pause{By: req.GetBy(), Reason: req.GetReason()},
	}})
	if err != nil {
		return nil, err
	}
	return &witnessv1.PauseResponse{Pair: m}, nil
}

// Resume lets the witness decide again.
func (a adminService) Resume(ctx context.Context, req *witnessv1.ResumeRequest) (*witnessv1.ResumeResponse, error) {
	m, _, err := a.ask(ctx, req, pair.Record{}, pair.WishCommand{Body: pair.SetMode{
		Mode: pair.ModeAutomatic, Pause: pair.Pause{By: req.GetBy(), Reason: req.GetReason()},
	}})
	if err != nil {
		return nil, err
	}
	return &witnessv1.ResumeResponse{Pair: m}, nil
}

// SetPolicy changes timing and targets. What the request does not say stays as it is.
func (a adminService) SetPolicy(
	ctx context.Context, req *witnessv1.SetPolicyRequest,
) (*witnessv1.SetPolicyResponse, error) {
	m, err := a.adjust(ctx, req, func(r pair.Record) (pair.Body, *pair.Refusal) {
		policy, bad := toPolicy(r.Policy, req.GetPolicy())
		if bad == nil {
			bad = a.policyTooOld(policy)
		}
		return pair.SetPolicy{Policy: policy, By: req.GetBy()}, bad
	})
	if err != nil {
		return nil, err
	}
	return &witnessv1.SetPolicyResponse{Pair: m}, nil
}

// tries bounds how often a change that the witness itself has overtaken is decided anew.
const tries = 5

// adjust asks for a command that keeps a part of what is recorded. It is decided on the record that was read, and on no
// other: a change in between, or a new pair of that name, would be overwritten.
func (s *Server) adjust(
	ctx context.Context, req order, decide func(pair.Record) (pair.Body, *pair.Refusal),
) (*witnessv1.Pair, error) {
	name, expected := req.GetPair(), pair.Revision(req.GetExpectedRevision())
	for range tries {
		one, err := s.one(ctx, name)
		if err != nil {
			return nil, err
		}
		if expected != 0 && expected != one.Record.Revision {
			return nil, s.refused(pair.StaleRevision(one.Record, expected), name)
		}
		body, bad := decide(one.Record)
		if bad != nil {
			return nil, s.refused(bad, name)
		}
		m, _, err := s.ask(ctx, req, one.Record, pair.WishCommand{Body: body})
		if err == nil {
			return m, nil
		}
		// Another look tells what the caller decided on: another revision, no pair of that name, or another one.
		// Of one that was removed before the look it tells the same again.
		r := reasonOf(err)
		if r != pair.ReasonStaleRevision && (r != pair.ReasonRemoved || one.Record.Stage == pair.StageRemoved) {
			return nil, err
		}
	}
	return nil, s.failure(arbiter.ErrBusy, name)
}

// ReplaceMirror puts another host in the mirror's place.
func (a adminService) ReplaceMirror(
	ctx context.Context, req *witnessv1.ReplaceMirrorRequest,
) (*witnessv1.ReplaceMirrorResponse, error) {
	member := named(req.GetMember())
	bad := checkName("host name", string(member.Host))
	if bad == nil && member.Instance != "" { // the leader chooses an instance that is left out
		bad = checkName("instance name", member.Instance)
	}
	if bad != nil {
		return nil, a.refused(bad, req.GetPair())
	}
	m, _, err := a.ask(ctx, req, pair.Record{}, pair.WishCommand{
		Body: pair.ReplaceMirror{Member: member, By: req.GetBy()},
	})
	if err != nil {
		return nil, err
	}
	return &witnessv1.ReplaceMirrorResponse{Pair: a.arrivals(ctx, m)}, nil
}

// RemovePair takes the pair out of the witness's care.
func (a adminService) RemovePair(
	ctx context.Context, req *witnessv1.RemovePairRequest,
) (*witnessv1.RemovePairResponse, error) {
	m, procedure, err := a.ask(ctx, req, pair.Record{}, pair.WishRemove{
		HostOff: pair.HostID(req.GetHostOff()), By: req.GetBy(), Reason: req.GetReason(),
	})
	if err != nil {
		return nil, err
	}
	return &witnessv1.RemovePairResponse{Pair: m, Procedure: procedure}, nil
}

// AdoptPair speaks for a host whose epoch file is gone (rule R15).
func (a adminService) AdoptPair(
	ctx context.Context, req *witnessv1.AdoptPairRequest,
) (*witnessv1.AdoptPairResponse, error) {
	m, _, err := a.ask(ctx, req, pair.Record{}, pair.WishSpeak{Host: pair.HostID(req.GetHost()), By: req.GetBy()})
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
	filter, err := a.filter(ctx, req.GetPair())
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
	m.Oldest, m.Newest = a.bounds()
	return m, nil
}

// filter chooses the events of a pair, also of one that was removed, by id or by its last name. Pairs that the caller
// may not see are not there.
func (s *Server) filter(ctx context.Context, nameOrID string) (ledger.EventFilter, error) {
	its := s.among(ctx)
	if nameOrID == "" {
		return ledger.EventFilter{Among: its}, nil
	}
	if r, ok := s.recorded(nameOrID); ok && (its == nil || its[r.ID]) {
		return ledger.EventFilter{Pair: r.ID}, nil
	}
	for _, e := range slices.Backward(s.ledger.Events(ledger.EventFilter{Among: its})) {
		// A call for a pair that was not there is an event with that name and of no pair.
		if e.Fact.PairName == nameOrID && e.Fact.Pair != "" {
			return ledger.EventFilter{Pair: e.Fact.Pair}, nil
		}
	}
	return ledger.EventFilter{}, s.failure(arbiter.ErrUnknownPair, nameOrID)
}

// bounds are the sequences of the oldest and the newest event that there are.
func (s *Server) bounds() (oldest, newest uint64) {
	for _, e := range s.ledger.Events(ledger.EventFilter{Limit: 1}) {
		oldest = e.Sequence
	}
	for _, e := range s.ledger.Events(ledger.EventFilter{Limit: 1, Newest: true}) {
		newest = e.Sequence
	}
	return oldest, newest
}
