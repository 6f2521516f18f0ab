package ledger

import (
	"cmp"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	logv1 "github.com/witnessd/witnessd/proto/gen/witnesslog/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func fromRecord(r pair.Record) *logv1.Pair {
	m := &logv1.Pair{
		Id: string(r.ID), Name: r.Name, Stage: fromEnum[logv1.Stage](r.Stage, logv1.Stage_name),
		Revision: uint64(r.Revision), Epoch: uint64(r.Epoch),
		Primary: string(r.Primary), Mirror: string(r.Mirror), Members: fromMembers(r.Members),
		Right: fromEnum[logv1.Right](r.Right, logv1.Right_name), Mode: fromMode(r.Mode),
		Pause: fromPause(r.Pause), Policy: fromPolicy(r.Policy), LongestLeaseNs: int64(r.LongestLease),
		ChangedMs: r.Changed, EpochChangedMs: r.EpochChanged,
		Shared: fromShared(r.Shared), Former: fromShared(r.Former), Cost: fromCost(r.Cost),
		Drill: fromDrill(r.Drill), DrilledMs: r.Drilled, DrillDone: r.DrillDone,
		Replicas: fromReplicas(r.Replicas), SiteStandby: string(r.SiteStandby),
		UpgradedVersion: r.Upgraded.Version, OutdatedSystemId: r.Upgraded.OldSystemID,
		RecloneWithdrawn: uint64(r.RecloneWithdrawn), Marks: fromMarks(r.Marks), LeftSickMs: r.LeftSick,
	}
	if p := r.Procedure; p != nil {
		m.Procedure = fromProcedure(*p)
	}
	if o := r.Last; o != nil {
		m.Last = &logv1.Outcome{
			Procedure: fromProcedure(o.Procedure), Done: o.Done, Reason: string(o.Reason),
			Detail: o.Detail, EndedMs: o.Ended,
		}
	}
	return m
}

func (d *decoder) decodeRecord(m *logv1.Pair) pair.Record {
	r := pair.Record{
		ID: pair.ID(m.GetId()), Name: m.GetName(),
		Stage:    toEnum[pair.Stage](d, m.GetStage(), logv1.Stage_name),
		Revision: protocol.Revision(m.GetRevision()), Epoch: protocol.Epoch(m.GetEpoch()),
		Primary: pair.HostID(m.GetPrimary()), Mirror: pair.HostID(m.GetMirror()),
		Members: d.decodeMembers(m.GetMembers()), Right: toEnum[pair.Right](d, m.GetRight(), logv1.Right_name),
		Mode: d.decodeMode(m.GetMode()), Pause: toPause(m.GetPause()), Policy: d.decodePolicy(m.GetPolicy()),
		LongestLease: time.Duration(m.GetLongestLeaseNs()),
		Changed:      m.GetChangedMs(), EpochChanged: m.GetEpochChangedMs(),
		Shared: toShared(m.GetShared()), Former: toShared(m.GetFormer()), Cost: d.decodeCost(m.GetCost()),
		Drill: d.decodeDrill(m.GetDrill()), Drilled: m.GetDrilledMs(),
		DrillDone: m.GetDrillDone(), Replicas: toReplicas(m.GetReplicas()), SiteStandby: pair.HostID(m.GetSiteStandby()),
		Upgraded:         pair.Upgraded{Version: m.GetUpgradedVersion(), OldSystemID: m.GetOutdatedSystemId()},
		RecloneWithdrawn: protocol.Revision(m.GetRecloneWithdrawn()), Marks: toMarks(m.GetMarks()),
		LeftSick: m.GetLeftSickMs(),
	}
	if m.GetProcedure() != nil {
		p := d.decodeProcedure(m.GetProcedure())
		r.Procedure = &p
	}
	if o := m.GetLast(); o != nil {
		r.Last = &pair.Outcome{
			Procedure: d.decodeProcedure(o.GetProcedure()), Done: o.GetDone(), Reason: pair.Reason(o.GetReason()),
			Detail: o.GetDetail(), Ended: o.GetEndedMs(),
		}
	}
	return r
}

func fromEvent(e *Event) *logv1.Event {
	return &logv1.Event{
		Sequence: e.Sequence, AtMs: e.At,
		Kind: string(e.Fact.Kind), Pair: string(e.Fact.Pair), PairName: e.Fact.PairName,
		Revision: uint64(e.Fact.Revision), Epoch: uint64(e.Fact.Epoch), Host: string(e.Fact.Host),
		Procedure: e.Fact.Procedure, Cause: e.Fact.Cause, By: e.Fact.By, Asked: fromAsked(e.Asked), Hash: fromHash(e.Hash),
		ProcedureKind: logv1.ProcedureKind(e.Fact.ProcedureKind), Reason: string(e.Fact.Reason),
	}
}

func toEvent(m *logv1.Event) (*Event, error) {
	hash, err := toHash(m.GetHash())
	return &Event{Sequence: m.GetSequence(), At: m.GetAtMs(), Fact: pair.Fact{
		Kind: pair.FactKind(m.GetKind()), Pair: pair.ID(m.GetPair()), PairName: m.GetPairName(),
		Revision: protocol.Revision(m.GetRevision()), Epoch: protocol.Epoch(m.GetEpoch()),
		Host: pair.HostID(m.GetHost()), Procedure: m.GetProcedure(), Cause: m.GetCause(), By: m.GetBy(),
		ProcedureKind: pair.ProcedureKind(m.GetProcedureKind()), Reason: pair.Reason(m.GetReason()),
	}, Asked: toAsked(m.GetAsked()), Hash: hash}, err
}

func fromNode(n Node) *logv1.Node {
	return &logv1.Node{Id: n.ID, RaftAddress: n.RaftAddress, ApiAddress: n.APIAddress}
}

func toNode(m *logv1.Node) Node {
	return Node{ID: m.GetId(), RaftAddress: m.GetRaftAddress(), APIAddress: m.GetApiAddress()}
}

func fromCursor(c Cursor) *logv1.Cursor {
	return &logv1.Cursor{Webhook: c.Webhook, Sequence: c.Sequence}
}

func toCursor(m *logv1.Cursor) Cursor {
	return Cursor{Webhook: m.GetWebhook(), Sequence: m.GetSequence()}
}

func fromProcedure(p pair.Procedure) *logv1.Procedure {
	return &logv1.Procedure{
		Id: p.ID, Kind: fromEnum[logv1.ProcedureKind](p.Kind, logv1.ProcedureKind_name), Step: fromStep(p.Step),
		Epoch: uint64(p.Epoch), Target: string(p.Target), TimeoutNs: int64(p.Timeout),
		AcceptLoss: p.AcceptLoss, HostOff: string(p.HostOff), Limits: fromTexts(p.Limits),
		By: p.By, Reason: p.Reason, StartedMs: p.Started, Run: p.Run, Campaign: p.Campaign,
		Off: fromHosts(p.Off), Fence: fromHosts(p.Fence), RollbackCause: p.RollbackCause, LeavesSick: p.LeavesSick,
		UpgradeVersion: p.Upgrade.Version, UpgradeCheckOnly: p.Upgrade.CheckOnly, UpgradeHold: p.Upgrade.Hold,
		AcceptDiscard: p.AcceptDiscard,
	}
}

func (d *decoder) decodeProcedure(m *logv1.Procedure) pair.Procedure {
	return pair.Procedure{
		ID: m.GetId(), Kind: toEnum[pair.ProcedureKind](d, m.GetKind(), logv1.ProcedureKind_name),
		Step: d.decodeStep(m.GetStep()), Epoch: protocol.Epoch(m.GetEpoch()), Target: pair.HostID(m.GetTarget()),
		Timeout: time.Duration(m.GetTimeoutNs()), AcceptLoss: m.GetAcceptLoss(),
		HostOff: pair.HostID(m.GetHostOff()), Limits: toTexts(m.GetLimits()),
		By: m.GetBy(), Reason: m.GetReason(), Started: m.GetStartedMs(), Run: m.GetRun(),
		Campaign: m.GetCampaign(), Off: toHosts(m.GetOff()), Fence: toHosts(m.GetFence()), LeavesSick: m.GetLeavesSick(),
		AcceptDiscard: m.GetAcceptDiscard(), RollbackCause: m.GetRollbackCause(), Upgrade: pair.UpgradeOptions{
			Version: m.GetUpgradeVersion(), CheckOnly: m.GetUpgradeCheckOnly(), Hold: m.GetUpgradeHold(),
		},
	}
}

func fromMembers(members [2]pair.Member) []*logv1.Member {
	return []*logv1.Member{fromMember(members[0]), fromMember(members[1])}
}

func (d *decoder) decodeMembers(m []*logv1.Member) [2]pair.Member {
	if len(m) != 2 {
		d.fail("pair has %d hosts, want 2", len(m))
		return [2]pair.Member{}
	}
	return [2]pair.Member{toMember(m[0]), toMember(m[1])}
}

func fromMember(m pair.Member) *logv1.Member {
	return &logv1.Member{
		Host: string(m.Host), Instance: m.Instance, LinkAddress: m.LinkAddress,
		ServiceAddress: m.ServiceAddress, Engine: m.Engine, SystemId: m.SystemID, Place: string(m.Place),
	}
}

func toMember(m *logv1.Member) pair.Member {
	return pair.Member{
		Host: pair.HostID(m.GetHost()), Instance: m.GetInstance(), LinkAddress: m.GetLinkAddress(),
		ServiceAddress: m.GetServiceAddress(), Engine: m.GetEngine(), SystemID: m.GetSystemId(),
		Place: pair.Place(m.GetPlace()),
	}
}

func fromPolicy(p pair.Policy) *logv1.Policy {
	return &logv1.Policy{
		Profile: p.Profile, HeartbeatNs: int64(p.Heartbeat), LeaseNs: int64(p.Lease), GuardNs: int64(p.Guard),
		MirrorTimeoutNs: int64(p.MirrorTimeout), ReleaseTimeoutNs: int64(p.ReleaseTimeout),
		PromoteTimeoutNs: int64(p.PromoteTimeout),
		RtoNs:            fromTarget(p.RTO, pair.DefaultTargets().RTO),
		RpoNs:            fromTarget(p.RPO, pair.DefaultTargets().RPO),
		Drills:           fromWindow(p.Drills),
		Strict:           p.Strict, SpareAfterNs: int64(p.SpareAfter), SiteLimitNs: int64(p.SiteLimit),
		PreferredPrimary: string(p.Preference.Host), FailbackWindow: p.Preference.Window,
		PrimarySite: p.Sites.Primary, MirrorSite: p.Sites.Mirror, SitesDeclared: p.Sites.Declared,
		LeaveSick: p.Health.LeaveSick, MirrorLagTimeoutNs: int64(p.Health.MirrorLagTimeout),
		DisposableTables: p.DisposableTables,
	}
}

func (d *decoder) decodePolicy(m *logv1.Policy) pair.Policy {
	return pair.Policy{
		Profile: m.GetProfile(), Heartbeat: time.Duration(m.GetHeartbeatNs()),
		Lease: time.Duration(m.GetLeaseNs()), Guard: time.Duration(m.GetGuardNs()),
		MirrorTimeout:  time.Duration(m.GetMirrorTimeoutNs()),
		ReleaseTimeout: time.Duration(m.GetReleaseTimeoutNs()),
		PromoteTimeout: time.Duration(m.GetPromoteTimeoutNs()),
		Targets: pair.Targets{
			RTO: cmp.Or(time.Duration(m.GetRtoNs()), pair.DefaultTargets().RTO),
			RPO: cmp.Or(time.Duration(m.GetRpoNs()), pair.DefaultTargets().RPO),
		},
		Drills:     d.decodeWindow(m.GetDrills()),
		Preference: pair.Preference{Host: pair.HostID(m.GetPreferredPrimary()), Window: m.GetFailbackWindow()},
		Sites:      pair.Sites{Primary: m.GetPrimarySite(), Mirror: m.GetMirrorSite(), Declared: m.GetSitesDeclared()},
		Protection: pair.Protection{
			Strict: m.GetStrict(), SpareAfter: time.Duration(m.GetSpareAfterNs()), SiteLimit: time.Duration(m.GetSiteLimitNs()),
		},
		Health: pair.HealthPolicy{LeaveSick: m.GetLeaveSick(), MirrorLagTimeout: time.Duration(m.GetMirrorLagTimeoutNs())},

		DisposableTables: m.GetDisposableTables(),
	}
}

func fromPause(p pair.Pause) *logv1.Pause { return &logv1.Pause{By: p.By, Reason: p.Reason} }

func toPause(m *logv1.Pause) pair.Pause { return pair.Pause{By: m.GetBy(), Reason: m.GetReason()} }

func fromMode(m pair.Mode) logv1.Mode { return fromEnum[logv1.Mode](m, logv1.Mode_name) }

func (d *decoder) decodeMode(m logv1.Mode) pair.Mode { return toEnum[pair.Mode](d, m, logv1.Mode_name) }

func fromStep(s pair.ProcedureStep) logv1.ProcedureStep {
	return fromEnum[logv1.ProcedureStep](s, logv1.ProcedureStep_name)
}

func (d *decoder) decodeStep(m logv1.ProcedureStep) pair.ProcedureStep {
	return toEnum[pair.ProcedureStep](d, m, logv1.ProcedureStep_name)
}
