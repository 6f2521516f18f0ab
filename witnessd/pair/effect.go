package pair

import "cmp"

// Effect is what a request would do to its pair, for the rules that span pairs.
type Effect struct {
	After Record // with the roles, mode and policy that the request leads to
	// Targets are the hosts that become the primary, even briefly, or that change from a replica to the mirror.
	Targets []HostID
	// Repairs is set if the request forces a promotion, or replaces a mirror that does not replicate.
	Repairs bool
	Forced  bool
}

// PredictEffect returns the effect of a request. It follows from the request's command and the table of operations.
func PredictEffect(r Record, w Watch, req AdminRequest, now Instant) Effect {
	c := req.claim(&r)
	r = r.withoutProcedure()
	e := Effect{After: r, Forced: c.need == needForced}
	e.Repairs = e.Forced || (c.need == needMirror && w.lacksMirror(&r, now))
	switch b := intendedCommand(r, w, req, now).(type) {
	case nil:
	case StartDrill:
		e.Targets = []HostID{r.Primary, r.Mirror}
	case StartProcedure:
		r.Procedure = &b.Procedure
		switch target := b.Procedure.Target; {
		case !r.hasHost(target) || target == r.Primary:
		case r.runningProcedure().promotesTarget:
			e.Targets = []HostID{target}
			e.After.assignRoles(target, r.Primary)
		case b.Procedure.Kind == KindExchange:
			e.Targets = []HostID{target}
			e.After.assignRoles(r.Primary, target)
		}
	default:
		if _, bad := r.applyBody(Command{Body: b}); bad == nil {
			e.After = r
		}
	}
	return e
}

// intendedCommand returns the request's command, or nil. Planned changes of roles have one even while the pair would
// refuse them, so that a host which was drained and switched off is reported as drained, not as unreachable.
func intendedCommand(r Record, w Watch, req AdminRequest, now Instant) Body {
	switch req := req.(type) {
	case DrillRequest:
		return StartDrill{}
	case SwitchoverRequest:
		return StartProcedure{Procedure{Kind: KindSwitchover, Target: r.Mirror}}
	case ExchangeRequest:
		return StartProcedure{Procedure{Kind: KindExchange, Target: req.Host}}
	case RestartRequest:
		if !req.Interrupt {
			return StartProcedure{Procedure{Kind: KindRestart, Target: cmp.Or(req.Replica, r.Mirror)}}
		}
	}
	if b, bad := req.plan(r, w, now); bad == nil {
		return b
	}
	return nil
}

// PredictSettled is [PredictUninterrupted] for a record that has no reports yet, such as [Effect.After]. It assumes
// that the pair is idle and that its members are healthy until the loss.
func PredictSettled(r Record, l Lost) Prediction {
	if l.Hosts[r.Primary] {
		return Prediction{Fate: FateDown, Reason: ReasonAlreadyPrimary, Detail: string(r.Primary) + " is its primary"}
	}
	r.Stage = StageReady
	r.Procedure = nil
	r.Drill = nil
	w := NewWatch(r, 0, 0)
	for i, m := range r.Members {
		w.Seen[i] = LastReport{Heard: true, Report: Report{
			Host: m.Host, Epoch: r.Epoch, Serving: m.Host == r.Primary, HearsPartner: true,
			Engine: Engine{Following: m.Host == r.Mirror},
		}}
	}
	return PredictUninterrupted(r, w, 0, l)
}

// WarningsVerdict checks that both members are reporting, without an error or a warning.
func WarningsVerdict(r Record, w Watch, now Instant) Verdict {
	q := newChecklist(QuestionSwitchover, "")
	q.requireNoWarnings(r, w, now)
	return q.verdict
}
