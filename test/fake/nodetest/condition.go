package nodetest

import (
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/witnessd/witnessd/internal/protocol"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

const (
	serviceUnknown     = witnessv1.ServiceState_SERVICE_STATE_UNKNOWN
	serviceServing     = witnessv1.ServiceState_SERVICE_STATE_SERVING
	serviceCommitsWait = witnessv1.ServiceState_SERVICE_STATE_COMMITS_WAIT
	serviceDown        = witnessv1.ServiceState_SERVICE_STATE_DOWN
	serviceUnreachable = witnessv1.ServiceState_SERVICE_STATE_UNREACHABLE
	serviceSplit       = witnessv1.ServiceState_SERVICE_STATE_SPLIT
)

// Served returns a copy of a pair as a node sends it: with a plausible condition and advice, unless the test has set
// its own. They only approximate the rules of package pair, so a test of a rule needs a real node.
func Served(p *witnessv1.Pair) *witnessv1.Pair {
	p = proto.CloneOf(p)
	completePairs(p.ProtoReflect())
	return p
}

// ServedPair is [Pair] for a test that passes the pair to a screen without a [Witness].
func ServedPair(name string, changes ...func(*witnessv1.Pair)) *witnessv1.Pair {
	return Served(Pair(name, changes...))
}

// completePairs adds the condition and the advice to each pair in a message.
func completePairs(m protoreflect.Message) {
	if p, ok := m.Interface().(*witnessv1.Pair); ok {
		if p.GetCondition() == nil {
			p.Condition = guessCondition(p)
		}
		if p.GetAdvice() == nil && !p.GetAsOf().GetStale() {
			p.Advice = guessAdvice(p)
		}
		return
	}
	m.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		switch {
		case field.Message() == nil, field.IsMap():
		case field.IsList():
			for i := range value.List().Len() {
				completePairs(value.List().Get(i).Message())
			}
		default:
			completePairs(value.Message())
		}
		return true
	})
}

func guessCondition(p *witnessv1.Pair) *witnessv1.Condition {
	c := &witnessv1.Condition{Activities: guessActivities(p), Detail: p.GetNextFault().GetDetail()}
	c.Service, c.SecondWriter = guessService(p)
	c.Protection = guessProtection(p, c.GetService())
	switch {
	case !p.GetFailoverReady():
		c.Detail = p.GetFailoverBlocked().GetDetail()
	case p.GetNextFault() == nil && p.GetDrill() != nil && c.GetService() == serviceServing:
		c.Detail = "a drill is in progress"
	}
	return c
}

func guessService(p *witnessv1.Pair) (_ witnessv1.ServiceState, secondWriter string) {
	primary := findHost(p, p.GetPrimary())
	serving := primary.GetReport().GetServing()
	epochAge := p.GetAsOf().GetAt().AsTime().Sub(p.GetEpochChanged().AsTime())
	for _, h := range listHosts(p) {
		inThisEpoch := h.GetFresh() && h.GetAge().AsDuration() < epochAge-time.Second
		if h != primary && serving && inThisEpoch && h.GetReport().GetServing() {
			return serviceSplit, h.GetHost()
		}
	}
	switch {
	case p.GetAsOf().GetStale():
	case !primary.GetFresh():
		return serviceUnreachable, ""
	case p.GetCommitsWait():
		return serviceCommitsWait, ""
	case !serving:
		return serviceDown, ""
	case primary.GetReport().GetEpoch() == p.GetEpoch():
		return serviceServing, ""
	}
	return serviceUnknown, ""
}

func guessProtection(p *witnessv1.Pair, service witnessv1.ServiceState) witnessv1.ProtectionState {
	survives := service == serviceServing && p.GetDrill() == nil
	if next := p.GetNextFault(); next != nil {
		survives = next.GetFate() >= witnessv1.Fate_FATE_MOVES
	}
	switch {
	case p.GetStage() != witnessv1.Stage_STAGE_READY:
		return witnessv1.ProtectionState_PROTECTION_STATE_NOT_READY
	case p.GetMode() != witnessv1.Mode_MODE_AUTOMATIC:
		return witnessv1.ProtectionState_PROTECTION_STATE_PAUSED
	case p.GetRight() != witnessv1.Right_RIGHT_LEASED:
		return witnessv1.ProtectionState_PROTECTION_STATE_EXPOSED
	case p.GetAsOf().GetStale():
		return witnessv1.ProtectionState_PROTECTION_STATE_UNKNOWN
	case !p.GetFailoverReady(), service == serviceCommitsWait:
		return witnessv1.ProtectionState_PROTECTION_STATE_NOT_READY
	case !survives:
		return witnessv1.ProtectionState_PROTECTION_STATE_UNKNOWN
	case slices.ContainsFunc(p.GetHosts(), hasCriticalWarning):
		return witnessv1.ProtectionState_PROTECTION_STATE_AT_RISK
	}
	return witnessv1.ProtectionState_PROTECTION_STATE_READY
}

func hasCriticalWarning(h *witnessv1.HostState) bool {
	return h.GetFresh() && slices.ContainsFunc(h.GetReport().GetEngine().GetWarnings(), func(w *witnessv1.Warning) bool {
		return w.GetSeverity() == witnessv1.Severity_SEVERITY_CRITICAL && !protocol.IsSavedDataWarning(w.GetCode())
	})
}

func guessActivities(p *witnessv1.Pair) []*witnessv1.Activity {
	q := p.GetProcedure()
	if q == nil {
		return nil
	}
	step := strings.ToLower(strings.TrimPrefix(q.GetStep().String(), "PROCEDURE_STEP_"))
	onStandby := q.GetKind() == witnessv1.ProcedureKind_PROCEDURE_KIND_RECLONE ||
		(q.GetKind() == witnessv1.ProcedureKind_PROCEDURE_KIND_RESTART && q.GetTarget() != p.GetPrimary())
	return []*witnessv1.Activity{{
		Id: q.GetId(), Kind: q.GetKind(), Step: step, WaitsFor: "the hosts carry out the step",
		Name:         strings.ToLower(strings.TrimPrefix(q.GetKind().String(), "PROCEDURE_KIND_")),
		StopsPrimary: !onStandby && !slices.Contains([]string{"expose", "check", "clone", "arm"}, step),
		Background:   onStandby && q.GetTarget() != p.GetMirror() && findHost(p, q.GetTarget()) != nil,
	}}
}

// listHosts returns the members and the replicas.
func listHosts(p *witnessv1.Pair) []*witnessv1.HostState {
	hosts := slices.Clone(p.GetHosts())
	for _, r := range p.GetReplicas() {
		if r.GetHost() != nil {
			hosts = append(hosts, r.GetHost())
		}
	}
	return hosts
}

func findHost(p *witnessv1.Pair, name string) *witnessv1.HostState {
	for _, h := range listHosts(p) {
		if h.GetHost() == name {
			return h
		}
	}
	return nil
}
