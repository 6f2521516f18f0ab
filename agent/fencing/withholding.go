package fencing

import (
	"context"

	"github.com/witnessd/witnessd/agent/lease"
)

// withholding is an instance's state for rule R30.
type withholding struct {
	lease.Withholder
	enabled bool
	answers lease.Answers // as last applied
	next    lease.Instant // when UpdateWithholding must run again

	sessions         lease.SessionWithholder
	sessionsWithheld bool // as last applied
}

// RecordEvent notes the contact that an event proves. It must precede the event's step.
func (f *Instance) RecordEvent(s *lease.State, ev lease.Event, now lease.Instant) {
	f.withhold.Record(s, ev, now)
}

// Answers returns what currently happens to the database's answers.
func (f *Instance) Answers() lease.Answers { return f.withhold.answers }

// UpdateWithholding applies rule R30, and reports whether that needs an extra heartbeat now.
func (f *Instance) UpdateWithholding(
	ctx context.Context, s *lease.State, last lease.LastRequests, now lease.Instant,
) (askPartner, askWitness bool) {
	w := &f.withhold
	if d := w.sessions.Decide(s, now); d.Changed {
		f.applySessions(ctx, d)
	}
	if !w.enabled {
		inherited := f.kernel.on.Load() && f.kernel.fence.Withholds(f.kernel.name)
		if !inherited && !f.MayWithhold(s) {
			return false, false
		}
		w.Withholder = lease.NewWithholder(inherited, now)
		if inherited {
			f.applyAnswers(ctx, lease.AnswersWithheld)
		}
	}
	d := w.Decide(s, last, now)
	f.applyAnswers(ctx, d.Answers)
	w.next = min(d.AskPartner, d.AskWitness, d.Recheck)
	w.enabled = d.Answers == lease.AnswersWithheld || f.MayWithhold(s)
	return d.AskPartner <= now, d.AskWitness <= now
}

// MayWithhold reports whether the instance is in a pair, and has the kernel fence or an exclusive gate.
func (f *Instance) MayWithhold(s *lease.State) bool {
	return s.File.Pair != "" && (f.kernel.on.Load() || f.o.Config.Gate.Exclusive)
}

// applySessions passes a decision about single sessions to the kernel fence and the gate.
func (f *Instance) applySessions(ctx context.Context, d lease.SessionDecision) {
	if f.kernel.on.Load() {
		f.kernel.fence.SetSessions(f.kernel.name, d)
	}
	f.o.SetGateSessions(d)
	was := f.withhold.sessionsWithheld
	f.withhold.sessionsWithheld = len(d.Withheld) > 0
	switch {
	case d.Discard:
		f.o.Log.WarnContext(ctx, "resetting the sessions whose commits the mirror has not confirmed")
	case !was:
		f.o.Log.DebugContext(ctx, "withholding the answers of sessions that wait for the mirror", "sessions", len(d.Withheld))
	}
}

// applyAnswers passes a decision to the kernel fence and the gate. AnswersWithheld is repeated, because each of them
// ends it by itself when a lease expires, even if a renewal follows at once.
func (f *Instance) applyAnswers(ctx context.Context, answers lease.Answers) {
	was := f.withhold.answers == lease.AnswersWithheld
	f.withhold.answers = answers
	if !was && answers != lease.AnswersWithheld {
		return
	}
	if f.kernel.on.Load() {
		f.kernel.fence.SetAnswers(f.kernel.name, answers)
	}
	f.o.SetGateAnswers(answers)
	switch {
	case !was:
		f.o.Log.WarnContext(ctx, "withholding answers to clients: neither the mirror nor the witness responds")
	case answers == lease.AnswersDelivered:
		f.o.Log.InfoContext(ctx, "delivering the withheld answers: no automatic failover can lose their commits")
	case answers == lease.AnswersDiscarded:
		f.o.Log.WarnContext(ctx, "discarding the withheld answers: their connections are reset")
	}
}
