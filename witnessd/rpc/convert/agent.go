package convert

import (
	"cmp"
	"math"
	"regexp"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/timing"
	"github.com/witnessd/witnessd/internal/protocol/wire"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// FromAgent converts an agent's identity back to its hello.
func FromAgent(a leader.Agent) *witnessv1.Hello {
	return &witnessv1.Hello{
		Host: string(a.Host), AgentId: a.ID, Start: a.Start, Version: a.Version, HttpAddress: a.HTTPAddress,
		Incarnation: a.Incarnation, Address: a.Address,
	}
}

// outdatedVersion matches what the releases before 0.5.0 send as their version: their number, or, up to 0.3.0,
// "unreleased" without a git tag and a pseudo-version after go install. It lists them instead of comparing numbers, so
// that a development build or a version in an unknown form is never refused.
var outdatedVersion = regexp.MustCompile(`^(unreleased|v0\.[1-4]\.0)( \(|$)|^v0\.0\.0-`)

// ToAgent converts and validates a hello, which must identify the agent uniquely. It refuses an agent before 0.5.0,
// which lacks safeguards that the witness relies on without asking.
func ToAgent(m *witnessv1.Hello) (leader.Agent, *pair.Refusal) {
	a := leader.Agent{
		Host: pair.HostID(m.GetHost()), ID: m.GetAgentId(), Start: m.GetStart(),
		Version: m.GetVersion(), HTTPAddress: m.GetHttpAddress(),
		Incarnation: m.GetIncarnation(), Address: m.GetAddress(),
	}
	if bad := limits.CheckName("host name", m.GetHost()); bad != nil {
		return a, bad
	}
	if outdatedVersion.MatchString(a.Version) {
		return a, apierr.BadRequest("upgrade witness-agent on that host to 0.5.0 first, then to this release",
			"the agent of host %s runs a release before 0.5.0", a.Host)
	}
	if a.ID == "" || a.Start == "" {
		return a, apierr.BadRequest("", "the hello of host %s has no agent id or no start id", a.Host)
	}
	for what, s := range map[string]string{
		"agent id": a.ID, "start": a.Start, "version": a.Version, "http address": a.HTTPAddress,
		"incarnation": a.Incarnation, "address": a.Address,
	} {
		if bad := limits.CheckLength(what, s, limits.IDBytes); bad != nil {
			return a, bad
		}
	}
	return a, nil
}

// ToHeartbeat converts a heartbeat. It refuses only messages that no release of the agent sends.
func ToHeartbeat(m *witnessv1.Heartbeat) (leader.Heartbeat, *pair.Refusal) {
	hb := leader.Heartbeat{
		Sequence: m.GetSequence(), TermHeard: pair.Term(m.GetTermHeard()),
		ReportInterval: timing.ClampInterval(m.GetReportInterval().AsDuration()),
	}
	if size := proto.Size(m); size > limits.HeartbeatBytes {
		return hb, apierr.BadRequest("", "heartbeat has %d bytes; the limit is %d", size, limits.HeartbeatBytes)
	}
	if len(m.GetPairs()) > limits.MaxReports {
		return hb, apierr.BadRequest("", "heartbeat has %d reports; the limit is %d", len(m.GetPairs()), limits.MaxReports)
	}
	hb.Reports = make([]leader.Report, 0, len(m.GetPairs()))
	for _, p := range m.GetPairs() {
		r, bad := toReport(p)
		if bad != nil {
			return hb, bad
		}
		hb.Reports = append(hb.Reports, r)
		hb.NeedsLease = hb.NeedsLease || needsLease(p)
	}
	if m.GetCluster() != nil {
		hb.Cluster = toClusterReport(m.GetCluster())
		hb.NeedsLease = true
	}
	return hb, nil
}

// needsLease reports whether r comes from a primary that stops accepting writes unless the witness renews its
// lease, or frees it from its site lease (rule R23).
func needsLease(r *witnessv1.PairReport) bool {
	return r.GetSiteRequest() == witnessv1.SiteRequest_SITE_REQUEST_DISARM ||
		(r.GetAskLease() && r.GetServesFor().AsDuration() >= 0 && (r.GetUrgent() || !r.GetHearsPartner()))
}

// DisplayReport returns a host's report for display. It uses the original message, so new fields pass through the
// witness without code changes. State that belongs to another pair is left out.
func DisplayReport(id pair.ID, r pair.Report) *witnessv1.PairReport {
	report, _ := r.Shown.(*witnessv1.PairReport)
	needsEditing := len(report.GetHooks()) > 0 || len(report.GetRisks().GetWarnings()) > 0 ||
		report.GetSettingsCheck() != nil
	switch {
	case report == nil || (report.GetPair() == string(id) && !needsEditing):
		return report
	case report.GetPair() == string(id) || report.GetPair() == "":
		report = proto.CloneOf(report)
		report.SettingsCheck = nil // only its caller may see what a dry run has tried
	default:
		report = &witnessv1.PairReport{OtherRight: true, Complaint: report.GetComplaint(), FenceLevel: report.GetFenceLevel(),
			FenceNote: report.GetFenceNote(), Watchdog: report.GetWatchdog(), Member: report.GetMember(),
			Engine: report.GetEngine()}
	}
	for _, w := range report.GetRisks().GetWarnings() {
		addWarning(report.GetEngine(), w)
	}
	report.Pair = string(id)
	report.Hooks = nil
	report.Risks = nil
	fillZeroDurations(report)
	return report
}

// fillZeroDurations sets omitted durations to zero, because clients expect "0s" instead of a missing field.
func fillZeroDurations(m *witnessv1.PairReport) {
	for _, d := range []**durationpb.Duration{&m.LongestLease, &m.Promise, &m.ServesFor} {
		if *d == nil {
			*d = durationpb.New(0)
		}
	}
}

// checkReport refuses unknown requests and oversized identifiers.
func checkReport(m *witnessv1.PairReport) *pair.Refusal {
	if _, known := witnessv1.Request_name[int32(m.GetRequest())]; !known {
		return apierr.BadRequest("upgrade the witness", "unknown request %d", m.GetRequest())
	}
	if _, known := witnessv1.SiteRequest_name[int32(m.GetSiteRequest())]; !known {
		return apierr.BadRequest("upgrade the witness", "unknown site request %d", m.GetSiteRequest())
	}
	for what, s := range map[string]string{
		"pair id": m.GetPair(), "epoch's primary": m.GetEpochPrimary(), "host": m.GetMember().GetHost(),
		"instance": m.GetMember().GetInstance(), "link address": m.GetMember().GetLinkAddress(),
		"service address": m.GetMember().GetServiceAddress(), "engine": m.GetMember().GetEngine(),
		"system id": m.GetMember().GetSystemId(), "fence level": m.GetFenceLevel(),
		"partner's incarnation": m.GetPartnerIncarnation(), "epoch's mirror": m.GetEpochMirror(),
		"site standby": m.GetSiteStandby(),
	} {
		if bad := limits.CheckLength(what, s, limits.IDBytes); bad != nil {
			return bad
		}
	}
	return checkEpochHosts(m.GetEpochHosts())
}

// sanitizeReport makes a report of any agent release safe to display.
func sanitizeReport(m *witnessv1.PairReport) {
	if protocol.CheckPlace(m.GetMember().GetPlace()) != nil {
		m.Member.Place = nil // no failover depends on it, so keep the rest of the report
	}
	displayTrimmer().Trim(m.ProtoReflect())
	normalizeWarnings(m.GetEngine(), m.GetMember().GetHost())
	normalizeWarningList(m.GetRisks().GetWarnings(), m.GetMember().GetHost())
	fillZeroDurations(m)
	if rate := float64(m.GetEngine().GetCommitRate()); rate < 0 || math.IsNaN(rate) || math.IsInf(rate, 0) {
		m.Engine.CommitRate = nil
	}
}

// toReport converts and sanitizes a report. Host, start, sequence and term come later from the session and
// heartbeat.
func toReport(m *witnessv1.PairReport) (leader.Report, *pair.Refusal) {
	if bad := checkReport(m); bad != nil {
		return leader.Report{}, bad
	}
	sanitizeReport(m)
	return leader.Report{
		Pair: pair.ID(m.GetPair()), Hooks: toHooks(m.GetHooks()), Program: toProgram(m.GetProgram()),
		SettingsCheck: toSettingsCheckResult(m.GetSettingsCheck()), State: toPairReport(m),
	}, nil
}

// toPairReport converts the part of a sanitized report that decisions depend on.
func toPairReport(m *witnessv1.PairReport) pair.Report {
	engine := toEngine(m.GetEngine())
	engine.Risk = cmp.Or(engine.SlotsMissing, firstWarning(m.GetEngine(), onlySlowsCommits),
		firstWarning(m.GetRisks(), isCritical))
	return pair.Report{
		Report: wire.DecodeReport(m), Member: toMember(m.GetMember()), Engine: engine,
		Shared: toSharedState(m.GetShared()), Drill: toDrilled(m.GetDrill()), Shown: m,
	}
}

// toEngine extracts what package pair decides on. For each effect of a warning it keeps only the most severe text;
// the full list reaches clients through pair.Report.Shown and [DisplayReport].
func toEngine(m *witnessv1.EngineState) pair.Engine {
	return pair.Engine{
		SystemID: m.GetSystemId(), Timeline: m.GetTimeline(), Position: m.GetPosition(),
		Following: m.GetFollowing(), Promotable: m.GetPromotable(), History: wire.ToHistory(m.GetHistory()),
		NotPromotable: m.GetNotPromotable(), LossBound: max(0, m.GetLossBound().AsDuration()),
		NeedsRelease: m.GetNeedsRelease(), ServeIn: max(0, m.GetServeIn().AsDuration()), Watched: m.GetWatched(),
		Run: m.GetRun(), Commits: m.GetCommits(), Lacks: max(0, m.GetLacks().AsDuration()),
		LacksMore: m.GetLacksMore(), Warning: firstWarning(m, needsFix), Primary: m.GetRole() == "primary",
		MaxReplicas: int(m.GetMaxReplicas()), ReplicaLimit: m.GetReplicaLimit(), Stopped: !m.GetRunning(),
		MirrorDetached:    m.GetCommits() == "held" && !m.GetMirrorAttached(),
		NotReady:          firstWarning(m, (*witnessv1.Warning).GetNotReady),
		SwitchoverBlocked: firstWarning(m, (*witnessv1.Warning).GetBlocksSwitchover),
		RestartBlocked:    firstWarning(m, (*witnessv1.Warning).GetBlocksRestart),
		ReconnectBlocked:  firstWarning(m, blocksReconnect),
		RejoinBlocked:     firstWarning(m, concernsRejoin),
		Critical:          firstWarning(m, needsAcceptance),
		TablesLeft:        firstWarning(m, leavesTables),
		SlotsLeft:         firstWarning(m, leavesSlots),
		SlotsMissing:      firstWarning(m, lacksSlots),
		OnlyTimedOut:      firstWarning(m, failsBeyondTimeout) == "",
		Durability:        judgeDurability(m),
	}
}

func toProgram(m *witnessv1.ProgramState) campaign.Program {
	return campaign.Program{
		Campaign: m.GetOrder().GetCampaign(), Ended: m.GetEnded(), OK: m.GetOk(),
		Detail: limits.Truncate(m.GetDetail(), limits.OutputBytes),
	}
}

// toHooks converts the oldest hook results; the agent resends the others. Their output is stored in every node's
// history, so it is shortened to one line.
func toHooks(reported []*witnessv1.HookResult) []pair.Hook {
	var hooks []pair.Hook
	for _, m := range reported[:min(len(reported), limits.MaxHooks)] {
		hooks = append(hooks, pair.Hook{
			Sequence: m.GetSequence(), Event: limits.Truncate(limits.OneLine(m.GetEvent()), limits.NameBytes),
			Epoch:   protocol.Epoch(m.GetEpoch()),
			Command: limits.Truncate(limits.OneLine(m.GetCommand()), limits.CommandBytes), OK: m.GetOk(),
			Detail: limits.Truncate(limits.OneLine(m.GetDetail()), limits.OutputBytes), Took: m.GetTook().AsDuration(),
		})
	}
	return hooks
}

// displayTrimmer returns a trimmer that makes an agent's strings and lists safe to display.
func displayTrimmer() limits.Trimmer {
	return limits.Trimmer{Text: func(s string) string { return limits.TruncateText(limits.OneLine(s)) },
		MaxItems: limits.MaxList}
}

// FromAnswer converts the leader's answer for the agent on host.
func FromAnswer(host pair.HostID, a leader.Answer) *witnessv1.Answer {
	m := &witnessv1.Answer{Sequence: a.Sequence, Term: uint64(a.Term), HighestSequence: a.HighestSequence}
	if a.ReportInterval > 0 {
		m.ReportInterval = durationpb.New(a.ReportInterval)
	}
	for _, p := range a.Pairs {
		m.Pairs = append(m.Pairs, fromPairAnswer(host, p))
	}
	if a.Cluster != nil {
		m.Cluster = fromClusterAnswer(a.Cluster)
	}
	for _, id := range a.Removed {
		m.Removed = append(m.Removed, string(id))
	}
	for _, id := range a.Superseded {
		m.Superseded = append(m.Superseded, string(id))
	}
	return m
}

func fromPairAnswer(host pair.HostID, p leader.PairAnswer) *witnessv1.PairAnswer {
	r := *p.Record
	own, _ := r.Host(host)
	partner, _ := r.Member(r.PeerOf(host))
	m := &witnessv1.PairAnswer{
		Pair: string(r.ID), Name: r.Name, Instance: own.Instance, Mute: p.Mute, Refused: string(p.Refused),
	}
	if p.IncumbentAge > 0 {
		m.IncumbentAge = durationpb.New(p.IncumbentAge)
	}
	if p.Mute {
		return m // the record cannot be trusted yet, so none of it is sent (rule R15)
	}
	m.Stage = witnessv1.Stage(r.Stage)
	m.Revision = uint64(r.Revision)
	m.Epoch = uint64(r.Epoch)
	m.Primary = string(r.Primary)
	m.Mirror = string(r.Mirror)
	m.Right = witnessv1.Right(r.Right)
	m.Mode = witnessv1.Mode(r.Mode)
	m.Policy = fromPolicy(r.Policy)
	m.LongestLease = durationpb.New(r.LongestLease)
	// An agent discards the whole answer over a kind of procedure that it does not know. Later kinds send tasks.
	if q := r.Procedure; q != nil && q.Kind <= pair.KindSiteFailover && q.Kind != pair.KindRestart {
		m.Procedure = FromProcedure(q)
	}
	if t := p.Task; t.Kind != protocol.TaskNone {
		m.Task = &witnessv1.TaskOrder{Kind: witnessv1.TaskKind(t.Kind), Procedure: t.Procedure, Version: t.Version}
	}
	m.Restart, m.LocalDataCheck = r.RestartOf(host), fromLocalDataCheck(p.LocalDataCheck)
	m.Drill, m.SettingsCheck = fromDrillTask(r, host), fromSettingsCheck(p.SettingsCheck)
	if r.Shared != nil && r.Shared.Revision != p.Shared {
		m.Shared = fromShared(r)
	}
	m.Partner = fromMember(partner)
	m.PartnerIncarnation = p.PartnerIncarnation
	m.Challenge = uint64(p.Challenge)
	m.Hosts = fromAllHosts(&r)
	m.SiteStandby = string(cmp.Or(r.SiteStandby, p.SiteCandidate))
	m.SiteArmed = r.SiteStandby != ""
	m.Lease = durationpb.New(p.Lease)
	m.Released = uint64(p.Released)
	m.Marks = wire.FromMarks(p.Marks)
	m.HooksRecorded = p.HooksRecorded
	m.MirrorDrained = p.MirrorDrained
	if p.Run != (leader.ProgramOrder{}) {
		m.Run = &witnessv1.ProgramOrder{Campaign: p.Run.Campaign, Program: p.Run.Program}
	}
	return m
}
