package wire

import (
	"math"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/timing"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// EncodeReport converts a report. Texts are truncated and made valid UTF-8, so that any report can be sent.
func EncodeReport(r *protocol.Report) *witnessv1.PairReport {
	m := &witnessv1.PairReport{
		Pair:                      ToUTF8(r.Pair),
		Urgent:                    r.Urgent,
		Established:               r.Established,
		Duplicate:                 r.Duplicate,
		PartnerIncarnation:        LimitText(r.PartnerIncarnation),
		PartnerUnknown:            r.PartnerUnknown,
		Challenge:                 r.Challenge,
		FileKnown:                 r.FileKnown,
		Epoch:                     uint64(r.Epoch),
		EpochPrimary:              ToUTF8(r.EpochPrimary),
		EpochMirror:               ToUTF8(r.EpochMirror),
		EpochHosts:                encodeEpochHosts(r.EpochHosts),
		Revision:                  uint64(r.Revision),
		LongestLease:              EncodeDuration(r.LongestLease),
		Released:                  uint64(r.Released),
		ReleasedEverything:        r.ReleasedEverything,
		Override:                  r.Override,
		Followed:                  uint64(r.Followed),
		PartnerReleased:           uint64(r.PartnerReleased),
		PartnerReleasedEverything: r.PartnerReleasedEverything,
		AskLease:                  r.AskLease,
		Request:                   witnessv1.Request(r.Request),
		RequestRevision:           uint64(r.RequestRevision),
		RequestCause:              LimitText(r.RequestCause),
		Promise:                   EncodeDuration(r.Promise),
		HearsPartner:              r.HearsPartner,
		Serving:                   r.Serving,
		ServesFor:                 EncodeDuration(r.ServesFor),
		Unmanaged:                 r.Unmanaged,
		Complaint:                 LimitText(r.Complaint),
		Health:                    FromVerdict(r.Health),
		HungFor:                   EncodeDuration(r.HungFor),
		ShuttingDown:              r.ShuttingDown,
		AskSwitchover:             r.AskSwitchover,
		MirrorOptional:            r.MirrorOptional,
		Sole:                      r.Sole,
		CommitsWait:               r.CommitsWait,
		PrimaryPosition:           r.PrimaryPosition,
		SiteRequest:               witnessv1.SiteRequest(r.SiteRequest),
		SiteStandby:               ToUTF8(r.SiteStandby),
		SitePromise:               EncodeDuration(r.SitePromise),
		Marks:                     FromMarks(r.Marks),
		LacksMark:                 r.LacksMark,
		KeepsCommits:              r.KeepsCommits,
		OnlyMarksChecked:          r.OnlyMarksChecked,
		Task:                      encodeTask(r.Task),

		// Nodes of 0.5.0 still ask for these capabilities.
		ReadsMirrorDrained: true, KnowsReplicas: true, ChecksSettings: true,
	}
	addHostState(m, &r.HostState)
	return m
}

// DecodeReport converts a report, and treats a missing message as empty. The caller must first refuse unknown requests
// and oversized names and lists.
func DecodeReport(m *witnessv1.PairReport) protocol.Report {
	return protocol.Report{
		Pair:                      m.GetPair(),
		Urgent:                    m.GetUrgent(),
		Established:               m.GetEstablished(),
		Duplicate:                 m.GetDuplicate(),
		PartnerIncarnation:        m.GetPartnerIncarnation(),
		PartnerUnknown:            m.GetPartnerUnknown(),
		Challenge:                 m.GetChallenge(),
		FileKnown:                 m.GetFileKnown(),
		Epoch:                     protocol.Epoch(m.GetEpoch()),
		EpochPrimary:              m.GetEpochPrimary(),
		EpochMirror:               m.GetEpochMirror(),
		EpochHosts:                decodeEpochHosts(m.GetEpochHosts()),
		Revision:                  protocol.Revision(m.GetRevision()),
		LongestLease:              m.GetLongestLease().AsDuration(),
		Released:                  protocol.Epoch(m.GetReleased()),
		ReleasedEverything:        m.GetReleasedEverything(),
		Override:                  m.GetOverride(),
		Followed:                  protocol.Epoch(m.GetFollowed()),
		PartnerReleased:           protocol.Epoch(m.GetPartnerReleased()),
		PartnerReleasedEverything: m.GetPartnerReleasedEverything(),
		AskLease:                  m.GetAskLease(),
		Request:                   protocol.Request(m.GetRequest()),
		RequestRevision:           protocol.Revision(m.GetRequestRevision()),
		RequestCause:              m.GetRequestCause(),
		Promise:                   m.GetPromise().AsDuration(),
		HearsPartner:              m.GetHearsPartner(),
		Serving:                   m.GetServing(),
		ServesFor:                 m.GetServesFor().AsDuration(),
		Unmanaged:                 m.GetUnmanaged(),
		Complaint:                 m.GetComplaint(),
		Health:                    ToVerdict(m.GetHealth()),
		HungFor:                   max(0, m.GetHungFor().AsDuration()),
		ShuttingDown:              m.GetShuttingDown(),
		AskSwitchover:             m.GetAskSwitchover(),
		MirrorOptional:            m.GetMirrorOptional(),
		Sole:                      m.GetSole(),
		CommitsWait:               m.GetCommitsWait(),
		PrimaryPosition:           m.GetPrimaryPosition(),
		SiteRequest:               protocol.SiteRequest(m.GetSiteRequest()),
		SiteStandby:               m.GetSiteStandby(),
		SitePromise:               m.GetSitePromise().AsDuration(),
		Marks:                     ToMarks(m.GetMarks()),
		LacksMark:                 m.GetLacksMark(),
		KeepsCommits:              m.GetKeepsCommits(),
		OnlyMarksChecked:          m.GetOnlyMarksChecked(),
		Task:                      decodeTask(m.GetTask()),
		HostState:                 decodeHostState(m),
	}
}

func addHostState(m *witnessv1.PairReport, h *protocol.HostState) {
	m.Starting = h.Starting
	m.OtherRight = h.OtherRight
	m.FenceLevel = ToUTF8(h.FenceLevel)
	m.FenceNote = LimitText(h.FenceNote)
	m.Watchdog = h.Watchdog
	m.StopsIfFrozen = h.StopsIfFrozen
	m.CanReclone = h.CanReclone
	m.CanUpgrade = h.CanUpgrade
	m.Lag = encodeLag(h.Lag)
	m.Examination = FromExamination(h.Examination)
	m.Checkpoint = encodeCheckpoint(h.Checkpoint)
	m.LocalData = encodeLocalData(h.LocalData)
	m.Delays = encodeDelays(h.Delays)
	m.GateAddress = LimitText(h.GateAddress)
	m.GateSessions = h.GateSessions
	m.SessionsCut = encodeSessionsCut(h.SessionsCut)
}

func decodeHostState(m *witnessv1.PairReport) protocol.HostState {
	return protocol.HostState{
		Starting:      m.GetStarting(),
		OtherRight:    m.GetOtherRight(),
		FenceLevel:    m.GetFenceLevel(),
		FenceNote:     m.GetFenceNote(),
		Watchdog:      m.GetWatchdog(),
		StopsIfFrozen: m.GetStopsIfFrozen(),
		CanReclone:    m.GetCanReclone(),
		CanUpgrade:    m.GetCanUpgrade(),
		Lag:           decodeLag(m.GetLag()),
		Examination:   ToExamination(m.GetExamination()),
		Checkpoint:    decodeCheckpoint(m.GetCheckpoint()),
		LocalData:     decodeLocalData(m.GetLocalData()),
		Delays:        decodeDelays(m.GetDelays()),
		GateAddress:   m.GetGateAddress(),
		GateSessions:  m.GetGateSessions(),
		SessionsCut:   decodeSessionsCut(m.GetSessionsCut()),
	}
}

func encodeEpochHosts(hosts []protocol.EpochHost) (list []*witnessv1.Replica) {
	for _, h := range hosts {
		list = append(list, &witnessv1.Replica{
			Member: &witnessv1.Member{Host: ToUTF8(h.Host), Instance: ToUTF8(h.Instance)},
			Spare:  h.Spare, Delay: EncodeDuration(h.Delay),
		})
	}
	return list
}

func decodeEpochHosts(list []*witnessv1.Replica) (hosts []protocol.EpochHost) {
	for _, m := range list {
		hosts = append(hosts, protocol.EpochHost{
			Host: m.GetMember().GetHost(), Instance: m.GetMember().GetInstance(),
			Spare: m.GetSpare(), Delay: m.GetDelay().AsDuration(),
		})
	}
	return hosts
}

func encodeTask(r protocol.TaskResult) *witnessv1.TaskResult {
	if r == (protocol.TaskResult{}) {
		return nil
	}
	return &witnessv1.TaskResult{Error: LimitText(r.Err), Order: &witnessv1.TaskOrder{
		Kind: witnessv1.TaskKind(r.Order.Kind), Procedure: ToUTF8(r.Order.Procedure), Version: r.Order.Version,
	}}
}

func decodeTask(m *witnessv1.TaskResult) protocol.TaskResult {
	o := m.GetOrder()
	return protocol.TaskResult{Err: m.GetError(), Order: protocol.TaskOrder{
		Kind: protocol.TaskKind(o.GetKind()), Procedure: o.GetProcedure(), Version: o.GetVersion(),
	}}
}

func encodeLag(l protocol.ReplicaLag) *witnessv1.ReplicaLag {
	if l == (protocol.ReplicaLag{}) {
		return nil
	}
	return &witnessv1.ReplicaLag{
		Replayed: EncodeDuration(l.Replayed), Missing: EncodeDuration(l.Missing), Contact: EncodeDuration(l.Contact),
	}
}

func decodeLag(m *witnessv1.ReplicaLag) protocol.ReplicaLag {
	return protocol.ReplicaLag{
		Replayed: max(0, m.GetReplayed().AsDuration()),
		Missing:  max(0, m.GetMissing().AsDuration()),
		Contact:  max(0, m.GetContact().AsDuration()),
	}
}

func encodeCheckpoint(c protocol.TaskCheckpoint) *witnessv1.CheckpointProgress {
	if !c.IsRunning() {
		return nil
	}
	return &witnessv1.CheckpointProgress{Advances: c.Advances, Detail: LimitText(c.Detail)}
}

func decodeCheckpoint(m *witnessv1.CheckpointProgress) protocol.TaskCheckpoint {
	return protocol.TaskCheckpoint{Advances: m.GetAdvances(), Detail: m.GetDetail()}
}

func encodeLocalData(d *protocol.LocalData) *witnessv1.LocalData {
	if d == nil {
		return nil
	}
	m := &witnessv1.LocalData{
		Incomplete: d.Incomplete, HasUnlogged: d.HasUnlogged, Error: LimitText(d.Err),
		DisposableTables: d.DisposableTables, Check: d.Check,
	}
	for _, name := range d.Tables {
		m.Tables = append(m.Tables, LimitText(name))
	}
	for _, name := range d.Slots {
		m.Slots = append(m.Slots, LimitText(name))
	}
	return m
}

func decodeLocalData(m *witnessv1.LocalData) *protocol.LocalData {
	if m == nil {
		return nil
	}
	return &protocol.LocalData{
		Tables: m.GetTables(), Slots: m.GetSlots(), Incomplete: m.GetIncomplete(), HasUnlogged: m.GetHasUnlogged(),
		Err: m.GetError(), DisposableTables: m.GetDisposableTables(), Check: m.GetCheck(),
	}
}

func encodeDelays(d timing.Delays) *witnessv1.Delays {
	return &witnessv1.Delays{
		WitnessMs: encodeMilliseconds(d.Witness), PartnerMs: encodeMilliseconds(d.Partner),
		StallMs: encodeMilliseconds(d.Stall), MeasuredMs: encodeMilliseconds(d.Measured),
	}
}

// encodeMilliseconds rounds up, because zero means that nothing was measured.
func encodeMilliseconds(d time.Duration) uint32 {
	return uint32(min(max((d+time.Millisecond-1).Milliseconds(), 0), math.MaxUint32))
}

func decodeDelays(m *witnessv1.Delays) timing.Delays {
	return timing.Delays{
		Witness:  time.Duration(m.GetWitnessMs()) * time.Millisecond,
		Partner:  time.Duration(m.GetPartnerMs()) * time.Millisecond,
		Stall:    time.Duration(m.GetStallMs()) * time.Millisecond,
		Measured: time.Duration(m.GetMeasuredMs()) * time.Millisecond,
	}
}

func encodeSessionsCut(c protocol.SessionsCut) *witnessv1.SessionsCut {
	if c == (protocol.SessionsCut{}) {
		return nil
	}
	return &witnessv1.SessionsCut{Epoch: uint64(c.Epoch), Sessions: c.Sessions, Busy: c.Busy}
}

func decodeSessionsCut(m *witnessv1.SessionsCut) protocol.SessionsCut {
	return protocol.SessionsCut{Epoch: protocol.Epoch(m.GetEpoch()), Sessions: m.GetSessions(), Busy: m.GetBusy()}
}
