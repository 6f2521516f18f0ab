package link

import (
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/agent/hook"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/link/transport"
	"github.com/witnessd/witnessd/agent/routing/vip"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/timing"
	"github.com/witnessd/witnessd/internal/protocol/wire"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// The conversions accept any input, and treat a missing message as empty. Invalid or unknown values are reported
// (see check.go), never guessed.

func heartbeatRequest(h Heartbeat) *witnessv1.SessionRequest {
	m := &witnessv1.Heartbeat{
		Sequence: h.Sequence, TermHeard: h.TermHeard, Pairs: make([]*witnessv1.PairReport, len(h.Pairs)),
		ReportInterval: wire.EncodeDuration(h.ReportInterval), Cluster: h.Cluster,
	}
	for i, p := range h.Pairs {
		m.Pairs[i] = pairReport(p)
	}
	return &witnessv1.SessionRequest{Message: &witnessv1.SessionRequest_Heartbeat{Heartbeat: m}}
}

func pairReport(p PairReport) *witnessv1.PairReport {
	m := wire.EncodeReport(&p.Report.Report)
	m.Member = encodeMember(p.Member)
	m.Engine = transport.EngineState(p.Engine)
	m.Hooks = hookResults(p.Hooks)
	m.Shared = sharedState(p.Shared)
	m.Drill = drillState(p.Drill)
	m.Addresses = virtualAddresses(p.Addresses)
	m.Program = programState(p.Program)
	m.Risks = &witnessv1.Risks{Warnings: transport.EncodeWarnings(p.Risks)}
	m.SettingsCheck = encodeSettingsCheck(p.SettingsCheck)
	return m
}

func programState(s ProgramState) *witnessv1.ProgramState {
	if s == (ProgramState{}) {
		return nil
	}
	return &witnessv1.ProgramState{
		Order: &witnessv1.ProgramOrder{Campaign: wire.ToUTF8(s.Order.Campaign),
			Program: wire.ToUTF8(s.Order.Program)},
		Ended: s.Ended, Ok: s.OK, Detail: wire.LimitText(s.Detail),
	}
}

func virtualAddresses(list []vip.Address) []*witnessv1.VirtualAddress {
	var out []*witnessv1.VirtualAddress
	for _, a := range list {
		out = append(out, &witnessv1.VirtualAddress{
			Address: wire.ToUTF8(a.Address), Interface: wire.ToUTF8(a.Interface),
			Trouble: wire.LimitText(a.Trouble),
		})
	}
	return out
}

func hookResults(list []hook.Result) []*witnessv1.HookResult {
	out := make([]*witnessv1.HookResult, len(list))
	for i, h := range list {
		out[i] = &witnessv1.HookResult{
			Sequence: h.Sequence, Event: wire.ToUTF8(string(h.Event)), Epoch: h.Epoch,
			Command: wire.LimitText(h.Command), Ok: h.OK,
			Detail: wire.LimitText(h.Detail), Took: wire.EncodeDuration(h.Took),
		}
	}
	return out
}

func encodeMember(m Member) *witnessv1.Member {
	return &witnessv1.Member{
		Host: wire.ToUTF8(m.Host), Instance: wire.ToUTF8(m.Instance), LinkAddress: wire.ToUTF8(m.LinkAddress),
		ServiceAddress: wire.ToUTF8(m.ServiceAddress), Engine: wire.ToUTF8(m.Engine),
		SystemId: wire.ToUTF8(m.SystemID), Place: m.Place,
	}
}

// decodeAnswer converts an answer. It also returns the parts that were not understood, for logging.
func decodeAnswer(m *witnessv1.Answer) (Answer, []decodeProblem) {
	a := Answer{
		Sequence: m.GetSequence(), Term: m.GetTerm(), ReportInterval: reportInterval(m),
		Cluster: m.GetCluster(), HighestSequence: m.GetHighestSequence(),
	}
	var problems []decodeProblem
	for _, p := range m.GetPairs() {
		answer, err := pairAnswer(p, a.Term)
		if err != nil {
			problems = append(problems, decodeProblem{pair: wire.LimitText(p.GetPair()), what: err.Error()})
		}
		if answer.Pair != "" {
			answer.Message.ReportInterval = a.ReportInterval
			a.Pairs = append(a.Pairs, answer)
		}
	}
	for _, id := range m.GetRemoved() {
		if err := transport.CheckName("a removed pair's id", id); err != nil {
			problems = append(problems, decodeProblem{what: err.Error()})
			continue
		}
		a.Removed = append(a.Removed, id)
	}
	a.Superseded = m.GetSuperseded()
	return a, problems
}

func reportInterval(m interface{ GetReportInterval() *durationpb.Duration }) time.Duration {
	return timing.ClampInterval(m.GetReportInterval().AsDuration())
}

// pairAnswer converts the answer for one pair. The result is mute if the witness set that flag, or if a part was
// not understood, which the error describes. It is empty if the pair's names are invalid.
func pairAnswer(m *witnessv1.PairAnswer, term uint64) (PairAnswer, error) {
	if err := checkPairNames(m); err != nil {
		return PairAnswer{}, err
	}
	a := PairAnswer{
		Pair: m.GetPair(), Name: m.GetName(), Instance: m.GetInstance(), Mute: true, HooksRecorded: m.GetHooksRecorded(),
	}
	a.Message = lease.WitnessResponse{Term: term, Name: m.GetName(), Refused: wire.LimitText(m.GetRefused())}
	a.IncumbentAge = m.GetIncumbentAge().AsDuration()
	if m.GetMute() {
		return a, nil
	}
	stage := m.GetStage()
	if stage == witnessv1.Stage_STAGE_RESTORED || stage == witnessv1.Stage_STAGE_REMOVED {
		// A restored record is not authoritative until both agents have reported (R15). Only Answer.Removed
		// announces a removal.
		return a, nil
	}
	response, err := decodePairState(m)
	if err != nil {
		a.Message.Refused = RefusedNotUnderstood
		return a, err
	}
	response.Term = a.Message.Term
	response.Name = a.Message.Name
	response.Refused = a.Message.Refused
	a.Mute, a.Message, a.Shared = false, response, sharedOf(m.GetPair(), m.GetShared())
	a.Drill, a.SettingsCheck = drillOf(m.GetDrill()), decodeSettingsCheck(m.GetSettingsCheck())
	a.Run = ProgramOrder{
		Campaign: wire.LimitText(m.GetRun().GetCampaign()), Program: wire.LimitText(m.GetRun().GetProgram()),
	}
	return a, nil
}

// RefusedNotUnderstood is the reason in a pair's answer that this agent did not understand: the witness is
// newer, and the agent must be upgraded.
const RefusedNotUnderstood = "NOT_UNDERSTOOD"

// decodePairState converts the state of a forming or ready pair.
func decodePairState(m *witnessv1.PairAnswer) (lease.WitnessResponse, error) {
	var response lease.WitnessResponse
	var err error
	response.Forming, err = decodeStage(m.GetStage())
	if err != nil {
		return response, err
	}
	response.Right, err = decodeRight(m.GetRight())
	if err != nil {
		return response, err
	}
	response.Automatic, err = decodeMode(m.GetMode())
	if err != nil {
		return response, err
	}
	response.Ask, response.AskEpoch, err = decodeProcedure(m.GetProcedure())
	if err != nil {
		return response, err
	}
	response.Task, err = decodeTask(m.GetTask())
	if err != nil {
		return response, err
	}
	response.Revision = protocol.Revision(m.GetRevision())
	response.Epoch = protocol.Epoch(m.GetEpoch())
	response.Primary = m.GetPrimary()
	response.Mirror = m.GetMirror()
	response.Timing = decodeTiming(m.GetPolicy())
	response.Longest = m.GetLongestLease().AsDuration()
	response.Peer = decodePeer(m.GetPartner())
	response.Lease = m.GetLease().AsDuration()
	response.Released = protocol.Epoch(m.GetReleased())
	response.Restart = m.GetRestart()
	response.MirrorDrained = m.GetMirrorDrained()
	response.PartnerIncarnation = m.GetPartnerIncarnation()
	response.Challenge = m.GetChallenge()
	response.Hosts = decodeRoster(m.GetHosts())
	response.Strict = m.GetPolicy().GetStrict()
	response.Site = decodeSiteOrder(m)
	response.Marks = wire.ToMarks(m.GetMarks())
	response.LocalData = decodeLocalDataOrder(m)
	response.LeaveSick = m.GetPolicy().GetLeaveSick()
	response.MirrorLagTimeout = m.GetPolicy().GetMirrorLagTimeout().AsDuration()
	return response, checkPairState(response)
}

func decodeStage(s witnessv1.Stage) (bool, error) {
	switch s {
	case witnessv1.Stage_STAGE_FORMING:
		return true, nil
	case witnessv1.Stage_STAGE_READY:
		return false, nil
	default:
		return false, unknownValue("stage", s)
	}
}

func decodeRight(r witnessv1.Right) (lease.Right, error) {
	switch r {
	case witnessv1.Right_RIGHT_SOLE:
		return lease.RightSole, nil
	case witnessv1.Right_RIGHT_LEASED:
		return lease.RightLeased, nil
	default:
		return lease.RightUnknown, unknownValue("right", r)
	}
}

func decodeMode(m witnessv1.Mode) (bool, error) {
	switch m {
	case witnessv1.Mode_MODE_AUTOMATIC:
		return true, nil
	case witnessv1.Mode_MODE_MANUAL, witnessv1.Mode_MODE_OBSERVE:
		return false, nil
	default:
		return false, unknownValue("mode", m)
	}
}

// decodeProcedure returns what the running operation requires of the primary. Both hosts receive it: the mirror
// relays a release request, and refuses leases while they are withheld.
func decodeProcedure(p *witnessv1.Procedure) (lease.Order, protocol.Epoch, error) {
	if p == nil {
		return lease.OrderNone, 0, nil
	}
	asked, err := ProcedureOrder(p.GetKind(), p.GetStep())
	return asked, protocol.Epoch(p.GetEpoch()), err
}

// ProcedureOrder returns what a procedure's step requires of the primary. It knows no reclones and upgrades: the
// witness sends only their tasks.
func ProcedureOrder(kind witnessv1.ProcedureKind, step witnessv1.ProcedureStep) (lease.Order, error) {
	switch step {
	case witnessv1.ProcedureStep_PROCEDURE_STEP_RELEASE, witnessv1.ProcedureStep_PROCEDURE_STEP_WITHHOLD,
		witnessv1.ProcedureStep_PROCEDURE_STEP_FENCE, witnessv1.ProcedureStep_PROCEDURE_STEP_PROMOTE,
		witnessv1.ProcedureStep_PROCEDURE_STEP_UNMANAGE, witnessv1.ProcedureStep_PROCEDURE_STEP_RESTART,
		witnessv1.ProcedureStep_PROCEDURE_STEP_EXPOSE:
	default:
		return lease.OrderNone, unknownValue("procedure step", step)
	}
	switch kind {
	case witnessv1.ProcedureKind_PROCEDURE_KIND_SWITCHOVER:
		if step == witnessv1.ProcedureStep_PROCEDURE_STEP_RELEASE {
			return lease.OrderHandOver, nil
		}
	case witnessv1.ProcedureKind_PROCEDURE_KIND_FORCED:
		return askForced(step), nil
	case witnessv1.ProcedureKind_PROCEDURE_KIND_FORCED_REPLICA:
		if askForced(step) == lease.OrderRelease {
			return lease.OrderRelease, nil
		}
	case witnessv1.ProcedureKind_PROCEDURE_KIND_EXCHANGE:
		if step == witnessv1.ProcedureStep_PROCEDURE_STEP_EXPOSE {
			return lease.OrderExpose, nil
		}
	case witnessv1.ProcedureKind_PROCEDURE_KIND_SITE_FAILOVER: // see decodeSiteOrder
	case witnessv1.ProcedureKind_PROCEDURE_KIND_REMOVE:
		if step == witnessv1.ProcedureStep_PROCEDURE_STEP_UNMANAGE {
			return lease.OrderUnmanage, nil
		}
	case witnessv1.ProcedureKind_PROCEDURE_KIND_FAILOVER, witnessv1.ProcedureKind_PROCEDURE_KIND_REINSTATE,
		witnessv1.ProcedureKind_PROCEDURE_KIND_RESTART: // the answer identifies the database process to stop
	default:
		return lease.OrderNone, unknownValue("procedure kind", kind)
	}
	return lease.OrderNone, nil
}

// askForced also requests a release while the fencing command runs: a primary that steps down makes it
// unnecessary.
func askForced(step witnessv1.ProcedureStep) lease.Order {
	switch step {
	case witnessv1.ProcedureStep_PROCEDURE_STEP_RELEASE, witnessv1.ProcedureStep_PROCEDURE_STEP_FENCE:
		return lease.OrderRelease
	case witnessv1.ProcedureStep_PROCEDURE_STEP_WITHHOLD:
		return lease.OrderWithhold
	default:
		return lease.OrderNone
	}
}

func decodeTiming(p *witnessv1.Policy) lease.Timing {
	return lease.Timing{
		Heartbeat: p.GetHeartbeat().AsDuration(), Lease: p.GetLease().AsDuration(),
		Guard: p.GetGuard().AsDuration(), MirrorTimeout: p.GetMirrorTimeout().AsDuration(),
	}
}

func decodePeer(m *witnessv1.Member) lease.Peer {
	return lease.Peer{
		Host: m.GetHost(), Instance: m.GetInstance(), LinkAddress: m.GetLinkAddress(),
		ServiceAddress: m.GetServiceAddress(), SystemID: m.GetSystemId(),
	}
}

func decodeLocalDataOrder(m *witnessv1.PairAnswer) lease.LocalDataOrder {
	check := m.GetLocalDataCheck()
	return lease.LocalDataOrder{
		DisposableTables: m.GetPolicy().GetDisposableTables(), Check: check.GetId(), KeepsSlots: check.GetKeepsSlots(),
	}
}

func decodeTask(m *witnessv1.TaskOrder) (protocol.TaskOrder, error) {
	if _, known := witnessv1.TaskKind_name[int32(m.GetKind())]; !known {
		return protocol.TaskOrder{}, unknownValue("task", m.GetKind())
	}
	return protocol.TaskOrder{
		Kind: protocol.TaskKind(m.GetKind()), Procedure: wire.LimitText(m.GetProcedure()), Version: m.GetVersion(),
	}, nil
}
