package fencing

import (
	"context"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/hold"
)

// withholding is an instance's state for rule R30.
type withholding struct {
	hold.Withholder
	enabled bool
	answers hold.Answers // as last applied
	next    hold.Instant // when UpdateWithholding must run again
}

// RecordEvent notes the contact that an event proves. It must precede the event's step.
func (f *Instance) RecordEvent(s *hold.State, ev hold.Event, now hold.Instant) {
	f.withhold.Record(s, ev, now)
}

// Answers returns what currently happens to the database's answers.
func (f *Instance) Answers() hold.Answers { return f.withhold.answers }

// UpdateWithholding applies rule R30, and reports whether that needs an extra heartbeat now.
func (f *Instance) UpdateWithholding(
	ctx context.Context, s *hold.State, last hold.LastRequests, now hold.Instant,
) (askPartner, askWitness bool) {
	w := &f.withhold
	if !w.enabled {
		// What the previous agent process withheld needs a decision even if the key was turned off since.
		inherited := f.kernel.on.Load() && f.kernel.fence.Withholds(f.kernel.name)
		if !inherited && !f.MayWithhold(s) {
			return false, false
		}
		w.Withholder = hold.NewWithholder(inherited, now)
		if inherited {
			f.applyAnswers(ctx, hold.AnswersWithheld)
		}
	}
	d := w.Decide(s, last, now)
	f.applyAnswers(ctx, d.Answers)
	w.next = min(d.AskPartner, d.AskWitness, d.Recheck)
	w.enabled = d.Answers == hold.AnswersWithheld || f.MayWithhold(s)
	return d.AskPartner <= now, d.AskWitness <= now
}

// MayWithhold reports whether withholding is configured, and the instance is at fence level kernel or gate.
func (f *Instance) MayWithhold(s *hold.State) bool {
	c := f.host.o.Config.Fence
	atGateLevel := f.o.Config.Gate.Exclusive && c.Level != config.FenceEngine
	return c.WithholdAnswers && s.File.Pair != "" && (f.kernel.on.Load() || atGateLevel)
}

// applyAnswers passes a decision to the kernel fence and the gate. AnswersWithheld is repeated, because each of them
// ends it by itself when a lease expires, even if a renewal follows at once.
func (f *Instance) applyAnswers(ctx context.Context, answers hold.Answers) {
	was := f.withhold.answers == hold.AnswersWithheld
	f.withhold.answers = answers
	if !was && answers != hold.AnswersWithheld {
		return
	}
	if f.kernel.on.Load() {
		f.kernel.fence.SetAnswers(f.kernel.name, answers)
	}
	f.o.SetGateAnswers(answers)
	switch {
	case !was:
		f.o.Log.WarnContext(ctx, "withholding answers to clients: neither the mirror nor the witness responds")
	case answers == hold.AnswersDelivered:
		f.o.Log.InfoContext(ctx, "delivering the withheld answers: no automatic failover can lose their commits")
	case answers == hold.AnswersDiscarded:
		f.o.Log.WarnContext(ctx, "discarding the withheld answers: their connections are reset")
	}
}
