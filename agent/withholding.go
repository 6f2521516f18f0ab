package agent

import (
	"context"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/hold"
)

// withholding is an instance's state for rule R30. The loop owns it.
type withholding struct {
	hold.Withholder
	enabled      bool
	answers      hold.Answers // as last applied
	partnerAsked hold.Instant // the last extra heartbeat
	next         hold.Instant // when updateWithholding must run again
	// suspended decides for the gate's inherited sessions alone. It is nil if none are waiting.
	suspended *hold.Withholder
}

// recordEvent notes the contact that an event proves.
func (w *withholding) recordEvent(s *hold.State, ev hold.Event, now hold.Instant) {
	w.Record(s, ev, now)
	if w.suspended != nil {
		w.suspended.Record(s, ev, now)
	}
}

// nextUpdate returns when the loop must wake up for the instance.
func (w *withholding) nextUpdate() hold.Instant {
	if !w.enabled {
		return hold.Never
	}
	return w.next
}

// updateWithholding applies rule R30 to all instances. It follows sendDue, so that a scheduled heartbeat makes an
// extra one unnecessary.
func (a *Agent) updateWithholding(ctx context.Context, now hold.Instant) {
	for _, i := range a.instances {
		w := &i.withhold
		if !w.enabled {
			// What the previous agent process withheld needs a decision even if the key was turned off since.
			inherited := i.kernel.on.Load() && i.kernel.fence.Withholds(i.name)
			if !inherited && !a.mayWithhold(i) {
				continue
			}
			w.Withholder = hold.NewWithholder(inherited, now)
			if inherited {
				i.applyAnswers(ctx, hold.AnswersWithheld)
			}
		}
		last := hold.LastRequests{Partner: max(a.heartbeat.linked, w.partnerAsked), Witness: a.heartbeat.last}
		d := w.Decide(&i.state, last, now)
		i.applyAnswers(ctx, d.Answers)
		if d.AskPartner <= now {
			a.sendPartners(now)
			for _, each := range a.instances {
				each.withhold.partnerAsked = now
			}
		}
		if d.AskWitness <= now {
			a.sendWitness(now, a.reportCadence(now))
		}
		w.next = min(d.AskPartner, d.AskWitness, d.Recheck)
		w.enabled = d.Answers == hold.AnswersWithheld || a.mayWithhold(i)
	}
}

// mayWithhold reports whether withholding is configured, and the instance is at fence level kernel or gate.
func (a *Agent) mayWithhold(i *instance) bool {
	f := a.config.Fence
	return f.WithholdAnswers && i.managed &&
		(i.kernel.on.Load() || i.config.Gate.Exclusive && f.Level != config.FenceEngine)
}

// applyAnswers passes a decision to the kernel fence and the gate. AnswersWithheld is repeated, because each of them
// ends it by itself when a lease expires, even if a renewal follows at once.
func (i *instance) applyAnswers(ctx context.Context, answers hold.Answers) {
	was := i.withhold.answers == hold.AnswersWithheld
	i.withhold.answers = answers
	if !was && answers != hold.AnswersWithheld {
		return
	}
	if i.kernel.on.Load() {
		i.kernel.fence.SetAnswers(i.name, answers)
	}
	if i.router.gate != nil {
		i.router.gate.SetAnswers(answers)
	}
	switch {
	case !was:
		i.log.WarnContext(ctx, "withholding answers to clients: neither the mirror nor the witness responds")
	case answers == hold.AnswersDelivered:
		i.log.InfoContext(ctx, "delivering the withheld answers: no automatic failover can lose their commits")
	case answers == hold.AnswersDiscarded:
		i.log.WarnContext(ctx, "discarding the withheld answers: their connections are reset")
	}
}
