package admin

import (
	"context"
	"fmt"
	"iter"

	"github.com/witnessd/witnessd/internal/protocol"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/backend"
	"github.com/witnessd/witnessd/witnessd/rpc/convert"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// readPairs returns the leader's view of one pair, or of all pairs if nameOrID is empty.
func (s *Service) readPairs(ctx context.Context, nameOrID string) ([]leader.PairSnapshot, error) {
	o, err := s.CurrentTerm()
	if err == nil {
		var all []leader.PairSnapshot
		if all, err = o.ReadPairs(ctx, nameOrID); err == nil && s.learnNodePlaces(ctx, all) {
			all, err = o.ReadPairs(ctx, nameOrID)
		}
		if err == nil {
			return all, nil
		}
	}
	if ctx.Err() != nil {
		err = ctx.Err() // report the cancellation, not the step that it interrupted
	}
	return nil, s.ToStatus(err, nameOrID)
}

// changeRequest is an API request that changes a pair.
type changeRequest interface {
	GetPair() string
	GetBy() string
	GetExpectedRevision() uint64
}

// submitChange passes an admin request to the leader and waits for the result. read is the record on which the request
// is based; if it is zero, the expected revision in req applies.
func (s *Service) submitChange(
	ctx context.Context, req changeRequest, read pair.Record, request pair.AdminRequest,
) (_ *witnessv1.Pair, procedure string, _ error) {
	a := leader.AdminRequest{Pair: req.GetPair(), Revision: protocol.Revision(req.GetExpectedRevision()), Request: request,
		Limits: backend.CallerOf(ctx).Identity.Labels}
	if read.ID != "" {
		a.Pair = string(read.ID)
		a.Revision = read.Revision
	}
	if m, ok := req.(interface{ GetExpectedEpoch() uint64 }); ok {
		a.Epoch = protocol.Epoch(m.GetExpectedEpoch())
	}
	reason := ""
	if m, ok := req.(interface{ GetReason() string }); ok {
		reason = m.GetReason()
	}
	if err := s.checkByAndReason(req.GetBy(), reason); err != nil {
		return nil, "", err
	}
	if r, _ := s.FindRecord(a.Pair); !s.accessOf(ctx).CoversRequest(r, request) {
		return nil, "", s.denyAccess(ctx, "a host or an instance that is not a replica of the pair")
	}
	t, err := s.CurrentTerm()
	if err != nil {
		return nil, "", s.ToStatus(err, req.GetPair())
	}
	reply, err := t.Ask(ctx, a)
	if reply.BasedOn != 0 {
		s.audit.SetBasedOn(ctx, reply.BasedOn)
	}
	if err != nil {
		return nil, "", s.ToStatus(err, req.GetPair())
	}
	m := s.pairMessage(reply.Live, s.asOf(false))
	m.Scheduled = s.findScheduled(reply.Live.Record.ID)
	return m, reply.Procedure, nil
}

func (s *Service) checkByAndReason(by, reason string) error {
	for what, word := range map[string]string{"by": by, "reason": reason} {
		if bad := limits.CheckLength(what, word, limits.TextBytes); bad != nil {
			return s.Refuse(bad, "")
		}
	}
	return nil
}

// CreatePair creates a pair, or returns an identical pair that already exists.
func (s *Service) CreatePair(
	ctx context.Context, req *witnessv1.CreatePairRequest,
) (*witnessv1.CreatePairResponse, error) {
	if err := s.checkByAndReason(req.GetBy(), ""); err != nil {
		return nil, err
	}
	members, bad := convert.ToMembers(req.GetMembers())
	if bad != nil {
		return nil, s.Refuse(bad, req.GetName())
	}
	policy, bad := convert.ToPolicy(pair.DefaultPolicy(), req.GetPolicy())
	if m := req.GetPolicy(); m.GetPreferredPrimary()+m.GetFailbackWindow()+m.GetSites() != "" {
		bad = apierr.BadRequest("set it after the pair has been created",
			"a new pair cannot have a preferred primary or site")
	}
	if bad == nil {
		bad = s.checkPolicySupport(policy)
	}
	if bad != nil {
		return nil, s.Refuse(bad, req.GetName())
	}
	if _, there := s.Ledger.PairByName(req.GetName()); !there && s.Ledger.Count() >= limits.MaxPairs {
		return nil, s.Refuse(&pair.Refusal{Reason: apierr.ReasonTooManyPairs, Detail: fmt.Sprintf("the witness has reached "+
			"its limit of %d pairs", limits.MaxPairs),
			Do: "remove unused pairs, or set up a second witness"}, req.GetName())
	}
	o, err := s.CurrentTerm()
	if err != nil {
		return nil, s.ToStatus(err, req.GetName())
	}
	reply, err := o.Create(ctx, pair.Create{
		Name: req.GetName(), Members: members, Primary: pair.HostID(req.GetPrimary()),
		Mode: convert.ToMode(req.GetMode(), pair.ModeAutomatic), Policy: policy, By: req.GetBy(),
	})
	if err != nil {
		return nil, s.ToStatus(err, req.GetName())
	}
	return &witnessv1.CreatePairResponse{
		Pair: s.addArrivals(ctx, s.pairMessage(reply.Live, s.asOf(false))), Created: reply.Created,
	}, nil
}

// GetPair returns one pair.
func (s *Service) GetPair(ctx context.Context, req *witnessv1.GetPairRequest) (*witnessv1.GetPairResponse, error) {
	if req.GetStale() {
		r, ok := s.FindRecord(req.GetPair())
		if !ok {
			return nil, s.ToStatus(leader.ErrUnknownPair, req.GetPair())
		}
		m := s.stalePairMessage(r)
		m.AsOf = s.asOf(true)
		return s.withWitness(ctx, req, &witnessv1.GetPairResponse{Pair: m})
	}
	live, err := s.readPair(ctx, req.GetPair())
	if err != nil {
		return nil, err
	}
	m := s.addArrivals(ctx, s.pairMessage(live, s.asOf(false)))
	m.Scheduled = s.findScheduled(live.Record.ID)
	return s.withWitness(ctx, req, &witnessv1.GetPairResponse{Pair: m})
}

// withWitness adds the witness's status if it was requested: even an armed pair cannot fail over without a quorum.
func (s *Service) withWitness(
	ctx context.Context, req *witnessv1.GetPairRequest, m *witnessv1.GetPairResponse,
) (_ *witnessv1.GetPairResponse, err error) {
	if req.GetWitness() {
		m.Witness, err = s.GetStatus(ctx, &witnessv1.GetStatusRequest{})
	}
	return m, err
}

func (s *Service) readPair(ctx context.Context, nameOrID string) (leader.PairSnapshot, error) {
	if nameOrID == "" {
		return leader.PairSnapshot{}, s.Refuse(apierr.BadRequest("", "no pair was specified"), "")
	}
	all, err := s.readPairs(ctx, nameOrID)
	if err != nil {
		return leader.PairSnapshot{}, err
	}
	// Check access again: labels and names may have changed while the leadership was being confirmed.
	if !s.CanAccess(backend.CallerOf(ctx), all[0].Record.ID) {
		return leader.PairSnapshot{}, s.ToStatus(leader.ErrUnknownPair, nameOrID)
	}
	return all[0], nil
}

// Pairs returns all pairs as ListPairs shows them, converted lazily. It fails if this node is not the leader.
func (s *Service) Pairs(ctx context.Context) (iter.Seq[*witnessv1.Pair], error) {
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
func (s *Service) ExplainPair(
	ctx context.Context, req *witnessv1.ExplainPairRequest,
) (*witnessv1.ExplainPairResponse, error) {
	live, err := s.readPair(ctx, req.GetPair())
	if err != nil {
		return nil, err
	}
	live.Nodes = s.Nodes()
	m := &witnessv1.ExplainPairResponse{Pair: s.addArrivals(ctx, s.pairMessage(live, s.asOf(false)))}
	m.Pair.Scheduled = s.findScheduled(live.Record.ID)
	m.ModeChange = convert.FromModeChange(live)
	for _, v := range pair.Explain(live.Record, live.Watch, live.Now) {
		v = v.WithQuorum(live.Record, live.Watch, live.Now, live.Nodes)
		m.Verdicts = append(m.Verdicts, convert.FromVerdict(s.explainAdmission(ctx, live, v)))
	}
	return m, nil
}

// Switchover starts a planned change of primary.
func (s *Service) Switchover(
	ctx context.Context, req *witnessv1.SwitchoverRequest,
) (*witnessv1.SwitchoverResponse, error) {
	if bad := s.checkDiscardSupport(req); bad != nil {
		return nil, s.Refuse(bad, req.GetPair())
	}
	m, procedure, err := s.submitChange(ctx, req, pair.Record{}, pair.SwitchoverRequest{
		Target: pair.HostID(req.GetTarget()), By: req.GetBy(), Reason: req.GetReason(),
		AcceptWarnings: req.GetAcceptWarnings(), AcceptDiscard: req.GetAcceptDiscard(),
	})
	if err != nil {
		return nil, err
	}
	return &witnessv1.SwitchoverResponse{Pair: m, Procedure: procedure}, nil
}

// ForceFailover starts a change of primary on an operator's responsibility (rule R14).
func (s *Service) ForceFailover(
	ctx context.Context, req *witnessv1.ForceFailoverRequest,
) (*witnessv1.ForceFailoverResponse, error) {
	if bad := requireEpoch(req.GetExpectedEpoch()); bad != nil {
		return nil, s.Refuse(bad, req.GetPair())
	}
	m, procedure, err := s.submitChange(ctx, req, pair.Record{}, pair.ForcedFailoverRequest{
		AcceptLoss: req.GetAcceptLoss(), HostOff: pair.HostID(req.GetHostOff()), Target: pair.HostID(req.GetTarget()),
		By: req.GetBy(), Reason: req.GetReason(),
	})
	if err != nil {
		return nil, err
	}
	return &witnessv1.ForceFailoverResponse{Pair: m, Procedure: procedure}, nil
}

// requireEpoch refuses a forced failover without an expected epoch, because a retry could depose the next primary.
func requireEpoch(expected uint64) *pair.Refusal {
	if expected != 0 {
		return nil
	}
	return &pair.Refusal{Reason: pair.ReasonBadSpec, Detail: "a forced failover must specify the current epoch",
		Do: "get the pair and pass its epoch as the expected epoch"}
}

// Pause turns automatic failover off for a pair.
func (s *Service) Pause(ctx context.Context, req *witnessv1.PauseRequest) (*witnessv1.PauseResponse, error) {
	mode := convert.ToMode(req.GetMode(), pair.ModeManual)
	if mode != pair.ModeManual && mode != pair.ModeObserve {
		return nil, s.Refuse(&pair.Refusal{Reason: pair.ReasonBadSpec, Do: "use manual or observe, or resume",
			Detail: "a pair can only be paused in mode manual or observe"}, req.GetPair())
	}
	m, _, err := s.submitChange(ctx, req, pair.Record{}, pair.CommandRequest{Body: pair.SetMode{
		Mode: mode, Pause: pair.Pause{By: req.GetBy(), Reason: req.GetReason()},
	}})
	if err != nil {
		return nil, err
	}
	return &witnessv1.PauseResponse{Pair: m}, nil
}

// Resume turns automatic failover back on.
func (s *Service) Resume(ctx context.Context, req *witnessv1.ResumeRequest) (*witnessv1.ResumeResponse, error) {
	m, _, err := s.submitChange(ctx, req, pair.Record{}, pair.CommandRequest{Body: pair.SetMode{
		Mode: pair.ModeAutomatic, Pause: pair.Pause{By: req.GetBy(), Reason: req.GetReason()},
	}})
	if err != nil {
		return nil, err
	}
	return &witnessv1.ResumeResponse{Pair: m}, nil
}

// SetPolicy changes timing and targets. Fields that the request omits keep their values.
func (s *Service) SetPolicy(
	ctx context.Context, req *witnessv1.SetPolicyRequest,
) (*witnessv1.SetPolicyResponse, error) {
	m, err := s.updateRecord(ctx, req, func(r pair.Record) (pair.Body, *pair.Refusal) {
		policy, bad := convert.ToPolicy(r.Policy, req.GetPolicy())
		if m := req.GetPolicy(); bad == nil && m != nil {
			policy.Preference, bad = changePreference(r, m.PreferredPrimary, m.FailbackWindow)
		}
		if m := req.GetPolicy(); bad == nil && m != nil && m.Sites != nil {
			policy.Sites, bad = pair.ParseSites(&r, m.GetSites())
		}
		if bad == nil {
			bad = s.checkPolicySupport(policy)
		}
		if bad == nil && policy.SiteLimit > 0 && r.Policy.SiteLimit == 0 {
			bad = checkSiteQuorum(r, s.queryNodes(ctx))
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
func (s *Service) updateRecord(
	ctx context.Context, req changeRequest, decide func(pair.Record) (pair.Body, *pair.Refusal),
) (*witnessv1.Pair, error) {
	name := req.GetPair()
	expected := protocol.Revision(req.GetExpectedRevision())
	for range maxUpdateAttempts {
		live, err := s.readPair(ctx, name)
		if err != nil {
			return nil, err
		}
		if expected != 0 && expected != live.Record.Revision {
			return nil, s.Refuse(pair.StaleRevision(live.Record, expected), name)
		}
		body, bad := decide(live.Record)
		if bad != nil {
			return nil, s.Refuse(bad, name)
		}
		m, _, err := s.submitChange(ctx, req, live.Record, pair.CommandRequest{Body: body})
		if err == nil {
			return m, nil
		}
		// Retry if the revision has changed or the pair was removed after the read. If the pair was already removed
		// when it was read, a retry would give the same result.
		r := apierr.ReasonOf(err)
		if r != pair.ReasonStaleRevision && (r != pair.ReasonRemoved || live.Record.Stage == pair.StageRemoved) {
			return nil, err
		}
	}
	return nil, s.ToStatus(leader.ErrBusy, name)
}

// ReplaceMirror replaces the pair's mirror with another host, or starts its exchange with a replica (rule R20).
func (s *Service) ReplaceMirror(
	ctx context.Context, req *witnessv1.ReplaceMirrorRequest,
) (*witnessv1.ReplaceMirrorResponse, error) {
	member := convert.ToMemberSpec(req.GetMember())
	if bad := checkMemberSpec(member); bad != nil {
		return nil, s.Refuse(bad, req.GetPair())
	}
	var request pair.AdminRequest = pair.CommandRequest{Body: pair.ReplaceMirror{Member: member, By: req.GetBy()}}
	r, _ := s.FindRecord(req.GetPair()) // if the host's role changes meanwhile, either request is refused
	if c, ok := r.Replicas.Find(member.Host); ok {
		if member.Instance != "" && member.Instance != c.Instance {
			return nil, s.Refuse(&pair.Refusal{Reason: pair.ReasonBadSpec, Do: "omit the instance",
				Detail: fmt.Sprintf("the replica on %s is instance %s, not %s", c.Host, c.Instance, member.Instance)}, r.Name)
		}
		request = pair.ExchangeRequest{Host: c.Host, By: req.GetBy()}
	}
	m, procedure, err := s.submitChange(ctx, req, pair.Record{}, request)
	if err != nil {
		return nil, err
	}
	return &witnessv1.ReplaceMirrorResponse{Pair: s.addArrivals(ctx, m), Procedure: procedure}, nil
}

// checkMemberSpec refuses invalid names. The leader chooses the instance if it is omitted.
func checkMemberSpec(m pair.Member) *pair.Refusal {
	if bad := limits.CheckName("host name", string(m.Host)); bad != nil || m.Instance == "" {
		return bad
	}
	return limits.CheckName("instance name", m.Instance)
}

// RemovePair stops managing a pair.
func (s *Service) RemovePair(
	ctx context.Context, req *witnessv1.RemovePairRequest,
) (*witnessv1.RemovePairResponse, error) {
	m, procedure, err := s.submitChange(ctx, req, pair.Record{}, pair.RemoveRequest{
		HostOff: pair.HostID(req.GetHostOff()), By: req.GetBy(), Reason: req.GetReason(),
	})
	if err != nil {
		return nil, err
	}
	return &witnessv1.RemovePairResponse{Pair: m, Procedure: procedure}, nil
}

// AdoptPair records an operator's confirmation that a host has lost its epoch file (rule R15).
func (s *Service) AdoptPair(
	ctx context.Context, req *witnessv1.AdoptPairRequest,
) (*witnessv1.AdoptPairResponse, error) {
	m, _, err := s.submitChange(ctx, req, pair.Record{},
		pair.WaiveEpochFileRequest{Host: pair.HostID(req.GetHost()), By: req.GetBy()})
	if err != nil {
		return nil, err
	}
	return &witnessv1.AdoptPairResponse{Pair: m}, nil
}

// pairMessage is pairState with the advice for an operator.
func (s *Service) pairMessage(l leader.PairSnapshot, asOf *witnessv1.AsOf) *witnessv1.Pair {
	m := s.pairState(l, asOf)
	m.Advice = convert.FromAdvice(l, m)
	return m
}

// pairState converts the leader's view of a pair and adds its labels and drains.
func (s *Service) pairState(l leader.PairSnapshot, asOf *witnessv1.AsOf) *witnessv1.Pair {
	if l.Nodes == nil {
		l.Nodes = s.Nodes()
	}
	m := convert.FromLive(l, asOf)
	m.Labels, m.Drained = s.Ledger.Labels(l.Record.ID), s.hostDrains(l.Record)
	return m
}

// stalePairMessage converts a pair from this node's ledger and adds its labels and drains.
func (s *Service) stalePairMessage(r pair.Record) *witnessv1.Pair {
	m := convert.FromRecord(r)
	m.Labels, m.Drained = s.Ledger.Labels(r.ID), s.hostDrains(r)
	return m
}
