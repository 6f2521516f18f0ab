package convert

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/timing"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// Timestamp converts Unix milliseconds. Zero becomes nil.
func Timestamp(ms int64) *timestamppb.Timestamp {
	if ms == 0 {
		return nil
	}
	return timestamppb.New(time.UnixMilli(ms))
}

func fromPolicy(p pair.Policy) *witnessv1.Policy {
	m := &witnessv1.Policy{
		Profile:          p.Profile,
		Heartbeat:        durationpb.New(p.Heartbeat),
		Lease:            durationpb.New(p.Lease),
		Guard:            durationpb.New(p.Guard),
		MirrorTimeout:    durationpb.New(p.MirrorTimeout),
		ReleaseTimeout:   durationpb.New(p.ReleaseTimeout),
		PromoteTimeout:   durationpb.New(p.PromoteTimeout),
		Rto:              durationpb.New(p.RTO),
		Rpo:              durationpb.New(p.RPO),
		Drills:           fromWindow(p.Drills),
		SpareAfter:       optionalDuration(p.SpareAfter),
		SiteFailover:     optionalDuration(p.SiteLimit),
		MirrorLagTimeout: optionalDuration(p.Health.MirrorLagTimeout),
	}
	if p.Strict {
		m.Strict = new(true)
	}
	if p.Health.LeaveSick {
		m.LeaveSick = new(true)
	}
	if p.DisposableTables != "" {
		m.DisposableTables = new(p.DisposableTables)
	}
	if p.Preference.Host != "" {
		m.PreferredPrimary = new(string(p.Preference.Host))
		m.FailbackWindow = new(p.Preference.Window)
	}
	return m
}

// CustomProfile is the profile name of a policy that matches no predefined profile.
const CustomProfile = "custom"

// ToPolicy applies a request to a base policy: first the named profile, then each duration that is set.
func ToPolicy(base pair.Policy, m *witnessv1.Policy) (pair.Policy, *pair.Refusal) {
	p := base
	if name := m.GetProfile(); name != "" && name != CustomProfile {
		var known bool
		if p, known = pair.ProfilePolicy(name); !known {
			return p, &pair.Refusal{Reason: pair.ReasonBadSpec, Do: "choose a profile: " + timing.ProfileNames,
				Detail: fmt.Sprintf("there is no timing profile %q", limits.TruncateText(name))}
		}
		p.Targets = base.Targets
		p.Drills = base.Drills
		p.Protection = base.Protection
		p.Preference = base.Preference
		p.Sites = base.Sites
		p.Health = base.Health
		p.DisposableTables = base.DisposableTables
	}
	if m != nil && m.Strict != nil {
		p.Strict = m.GetStrict()
	}
	if m != nil && m.LeaveSick != nil {
		p.Health.LeaveSick = m.GetLeaveSick()
	}
	if m != nil && m.DisposableTables != nil {
		p.DisposableTables = m.GetDisposableTables()
		if err := protocol.CheckTableList(p.DisposableTables); err != nil {
			return p, &pair.Refusal{Reason: pair.ReasonBadSpec, Detail: "the disposable tables " + err.Error()}
		}
	}
	if w := m.GetDrills(); w != nil {
		p.Drills = toWindow(w)
	}
	for _, field := range []struct {
		of *time.Duration
		is *durationpb.Duration
	}{
		{&p.Heartbeat, m.GetHeartbeat()}, {&p.Lease, m.GetLease()}, {&p.Guard, m.GetGuard()},
		{&p.MirrorTimeout, m.GetMirrorTimeout()}, {&p.ReleaseTimeout, m.GetReleaseTimeout()},
		{&p.PromoteTimeout, m.GetPromoteTimeout()}, {&p.RTO, m.GetRto()}, {&p.RPO, m.GetRpo()},
		{&p.SpareAfter, m.GetSpareAfter()}, {&p.SiteLimit, m.GetSiteFailover()},
		{&p.Health.MirrorLagTimeout, m.GetMirrorLagTimeout()},
	} {
		if field.is != nil {
			*field.of = field.is.AsDuration()
		}
	}
	if p.SpareAfter < 0 {
		p.SpareAfter = pair.SpareOff
	}
	if p.Health.MirrorLagTimeout == timing.DefaultMirrorLagTimeout {
		p.Health.MirrorLagTimeout = 0 // which nodes of every release can store
	}
	p.Profile = CustomProfile
	if name, known := pair.ProfileOf(p); known {
		p.Profile = name
	}
	return p, nil
}

func fromMember(m pair.Member) *witnessv1.Member {
	return &witnessv1.Member{
		Host: string(m.Host), Instance: m.Instance, LinkAddress: m.LinkAddress,
		ServiceAddress: m.ServiceAddress, Engine: m.Engine, SystemId: m.SystemID, Place: m.Place.Texts(),
	}
}

func toMember(m *witnessv1.Member) pair.Member {
	return pair.Member{
		Host: pair.HostID(m.GetHost()), Instance: m.GetInstance(), LinkAddress: m.GetLinkAddress(),
		ServiceAddress: m.GetServiceAddress(), Engine: m.GetEngine(), SystemID: m.GetSystemId(),
		Place: ToPlace(m.GetPlace()),
	}
}

// ToMembers converts the two members of a new pair.
func ToMembers(m []*witnessv1.Member) ([2]pair.Member, *pair.Refusal) {
	if len(m) != 2 {
		return [2]pair.Member{}, &pair.Refusal{Reason: pair.ReasonBadSpec, Do: "specify two hosts",
			Detail: fmt.Sprintf("a pair has two hosts, not %d", len(m))}
	}
	return [2]pair.Member{ToMemberSpec(m[0]), ToMemberSpec(m[1])}, nil
}

// ToMemberSpec converts the fields of a member that an operator sets. The agent announces the others.
func ToMemberSpec(m *witnessv1.Member) pair.Member {
	return pair.Member{Host: pair.HostID(m.GetHost()), Instance: m.GetInstance()}
}

// ToMode converts a mode, with a default for MODE_UNSPECIFIED.
func ToMode(m witnessv1.Mode, unspecified pair.Mode) pair.Mode {
	return cmp.Or(pair.Mode(m), unspecified) // package pair refuses unknown values
}

// FromProcedure converts a procedure, which may be nil.
func FromProcedure(p *pair.Procedure) *witnessv1.Procedure {
	if p == nil {
		return nil
	}
	m := &witnessv1.Procedure{
		Id: p.ID, Kind: witnessv1.ProcedureKind(p.Kind), Step: witnessv1.ProcedureStep(p.Step),
		Epoch: uint64(p.Epoch), Target: string(p.Target), Timeout: durationpb.New(p.Timeout),
		AcceptLoss: p.AcceptLoss, HostOff: string(p.HostOff), By: p.By, Reason: p.Reason,
		Started: Timestamp(p.Started), HostsOff: FromHostIDs(p.Off),
	}
	if p.Step == pair.StepCheck || p.Step == pair.StepConvert || p.Step == pair.StepConfirm || p.Step == pair.StepClone {
		m.Timeout = nil // these steps wait for as long as the hosts are reporting
	}
	return m
}

// FromOutcome converts a procedure's outcome, which may be nil.
func FromOutcome(o *pair.Outcome) *witnessv1.Outcome {
	if o == nil {
		return nil
	}
	return &witnessv1.Outcome{
		Procedure: FromProcedure(&o.Procedure), Done: o.Done, Reason: string(o.Reason), Detail: o.Detail,
		Ended: Timestamp(o.Ended),
	}
}

// FromVerdict converts a verdict and its preconditions.
func FromVerdict(v pair.Verdict) *witnessv1.Verdict {
	m := &witnessv1.Verdict{Asked: string(v.Asked), Question: v.Question, Ok: v.OK(), Ready: v.Ready()}
	for _, p := range v.Preconditions {
		m.Preconditions = append(m.Preconditions, fromPrecondition(p))
	}
	return m
}

func fromPrecondition(p pair.Precondition) *witnessv1.Precondition {
	return &witnessv1.Precondition{
		Name: p.Name, Ok: p.OK, Reason: string(p.Reason), Detail: p.Detail, PrimaryLoss: p.PrimaryLoss,
	}
}

// FromEvent converts an event of the history.
func FromEvent(e ledger.Event) *witnessv1.Event {
	m := &witnessv1.Event{
		Sequence: e.Sequence, At: Timestamp(e.At),
		Kind: string(e.Fact.Kind), Pair: string(e.Fact.Pair), PairName: e.Fact.PairName,
		Revision: uint64(e.Fact.Revision), Epoch: uint64(e.Fact.Epoch), Host: string(e.Fact.Host),
		Procedure: e.Fact.Procedure, Cause: e.Fact.Cause, By: e.Fact.By, Call: e.Asked.Call, From: e.Asked.From,
		Request: e.Asked.Request, BasedOn: uint64(e.Asked.BasedOn), Outcome: e.Asked.Outcome, Hash: e.HashBytes(),
	}
	// Nothing is derived for an event of an earlier release, which must stay equal to its exports.
	if kind := e.Fact.ProcedureKind; kind != 0 {
		m.ProcedureKind = new(witnessv1.ProcedureKind(kind))
	}
	if reason := e.Fact.Reason; reason != "" {
		m.Reason = new(string(reason))
	}
	return m
}

// FromRecord converts the replicated record of a pair.
func FromRecord(r pair.Record) *witnessv1.Pair { return fromPair(r, pair.RecordedCondition(&r)) }

func fromPair(r pair.Record, condition pair.Condition) *witnessv1.Pair {
	m := &witnessv1.Pair{
		Id: string(r.ID), Name: r.Name, Stage: witnessv1.Stage(r.Stage),
		Revision: uint64(r.Revision), Epoch: uint64(r.Epoch), Primary: string(r.Primary), Mirror: string(r.Mirror),
		Members: []*witnessv1.Member{fromMember(r.Members[0]), fromMember(r.Members[1])},
		Right:   witnessv1.Right(r.Right), Mode: witnessv1.Mode(r.Mode),
		Policy: fromPolicy(r.Policy), LongestLease: durationpb.New(r.LongestLease),
		Procedure: FromProcedure(r.Procedure), Last: FromOutcome(r.Last),
		Changed: Timestamp(r.Changed), EpochChanged: Timestamp(r.EpochChanged), Shared: fromShared(r),
		Cost: fromCost(r.Cost), SharedPlaces: r.SharedPlaces(), Drill: fromDrill(r.Drill),
		Drilled: Timestamp(r.Drilled), DrillDone: r.DrillDone, SiteStandby: string(r.SiteStandby),
		Condition: fromCondition(condition),
	}
	if r.Policy.Sites.Declared { // not in fromPolicy, because agents have no use for them
		m.Policy.Sites = new(r.Policy.Sites.String())
	}
	for _, c := range r.Replicas.All() {
		m.Replicas = append(m.Replicas, &witnessv1.ReplicaState{Replica: fromReplica(c)})
	}
	if r.Mode != pair.ModeAutomatic {
		m.Pause = &witnessv1.PauseNote{By: r.Pause.By, Reason: r.Pause.Reason}
	}
	return m
}

// FromLive converts a pair's record together with its hosts' latest reports.
func FromLive(l leader.PairSnapshot, asOf *witnessv1.AsOf) *witnessv1.Pair {
	condition := pair.ConditionOf(l.Record, l.Watch, l.Now, l.Nodes)
	m := fromPair(l.Record, condition)
	m.AsOf = asOf
	for i, member := range l.Record.Members {
		m.Hosts = append(m.Hosts, fromSeen(l, member.Host, l.Agents[i]))
	}
	for _, c := range m.GetReplicas() {
		addReplicaState(c, l)
	}
	m.LeaseLeft = durationpb.New(max(0, l.Watch.LeaseUntil.Sub(l.Now)))
	blocked := condition.Blocked
	m.FailoverReady = blocked == nil
	if blocked != nil {
		m.FailoverBlocked = fromPrecondition(*blocked)
	}
	if bad := l.LeaveSickBlocked; bad != nil {
		m.LeaveSickBlocked = fromPrecondition(pair.Precondition{
			Name: "sick primary can be left", Reason: bad.Reason, Detail: bad.Detail,
		})
	}
	m.NextFault = FromPrediction(l.Record, condition.NextFault)
	if l.Record.Stage == pair.StageReady {
		m.Estimate = fromEstimate(condition.Estimate)
		addProtection(m, l)
		addCopies(m, l)
	} else {
		m.LeaseLeft = nil
	}
	return m
}

func fromSeen(l leader.PairSnapshot, host pair.HostID, agent leader.Agent) *witnessv1.HostState {
	m := &witnessv1.HostState{Host: string(host), EpochFileWaived: l.Watch.IsWaived(&l.Record, host)}
	report, age, reported := l.Watch.SeenOf(l.Record, host, l.Now)
	if reported {
		m.Heard, m.Fresh, m.Age = true, l.Watch.Fresh(l.Record, host, l.Now), durationpb.New(age)
		m.Report = DisplayReport(l.Record.ID, report)
	}
	if agent != (leader.Agent{}) {
		m.Agent = FromAgent(agent)
	}
	if d, ok := l.Watch.DuplicateOf(l.Record, host, l.Now); ok {
		showDuplicate(m, d)
	}
	return m
}

// FromNode converts a node as it is advertised to agents.
func FromNode(n ledger.Node) *witnessv1.WitnessNode {
	return &witnessv1.WitnessNode{Id: n.ID, ApiAddress: n.APIAddress}
}

// FromDrain describes the campaign that has drained a host.
func FromDrain(host pair.HostID, c campaign.Campaign) *witnessv1.HostDrain {
	return &witnessv1.HostDrain{
		Host: string(host), Campaign: c.ID, By: c.By, Reason: c.Reason, Since: Timestamp(c.Started),
		CommitsReleasedUntil: Timestamp(c.CommitsReleasedUntil()),
	}
}

// FromToken converts an enrollment token, without its hash.
func FromToken(t ledger.Token) *witnessv1.Token {
	return &witnessv1.Token{Id: t.ID, Host: string(t.Host), Expires: Timestamp(t.Expires)}
}

// ToPlace converts a list of KEY=VALUE failure domains.
func ToPlace(texts []string) pair.Place { return pair.Place(strings.Join(texts, ",")) }
