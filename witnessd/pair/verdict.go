package pair

import (
	"fmt"
	"time"
)

// FailoverVerdict is rule R5: may the right move to the mirror now? Automatic failover, switchover and
// forced failover ask the same question; an operator replaces the mode, and accepted loss replaces the
// condition on the right, but nobody replaces a wait.
func FailoverVerdict(r Record, w Watch, now Instant) Verdict {
	q := inquire(AskFailover, fmt.Sprintf("would %s take over if %s were lost now?", r.Mirror, r.Primary))
	q.failover(r, w, now)
	return q.verdict
}

// mayFailOver is FailoverVerdict without its sentences, as the leader asks at each step.
func mayFailOver(r Record, w Watch, now Instant) bool {
	q := inquiry{brief: true}
	q.failover(r, w, now)
	return !q.no
}

// mayFailOverOnLoss says whether everything holds that does not depend on the primary being lost.
func mayFailOverOnLoss(r Record, w Watch, now Instant) bool {
	q := inquiry{brief: true}
	q.failover(r, w, now)
	return !q.noOnLoss
}

func (q *inquiry) failover(r Record, w Watch, now Instant) {
	operator := operatorAsked(r)
	q.require(r.Stage == StageReady, "pair is ready", ReasonForming, func() string { return unready(r, w, now) })
	why := ahead(r, w)
	q.require(why == "", "record is not behind its agents", ReasonAhead, func() string {
		return orElse(why, "no agent remembers more")
	})
	free := (r.Procedure == nil || operator) && !w.Pending.Active
	q.require(free, "no other change under way", ReasonProcedureUnderWay, func() string {
		return underWay(r, w)
	})
	q.require(r.Mode == ModeAutomatic || operator, "mode is automatic", ReasonNotAutomatic, func() string {
		if r.Mode == ModeManual {
			return "the pair is paused"
		}
		return fmt.Sprintf("mode is %v", r.Mode)
	})
	q.right(r, w)
	q.loss(r, w)
	q.primaryGone(r, w, now)
	q.mirror(r, w, now)
}

// loss: an engine that cannot hold commits until the record says sole (SQL Server's mirroring) may have told clients of
// commits that the mirror lacks. A primary that has released its epoch has seen its own end; for the rest the mirror's
// agent states a bound, or that its configuration takes nothing unproven.
func (q *inquiry) loss(r Record, w Watch) {
	e := w.seen(r, r.Mirror).Report.Engine
	if e.LossBound <= 0 && !e.NeedsRelease {
		return
	}
	p := r.Procedure
	accepted := p != nil && p.Kind == KindForced && p.Epoch == r.Epoch && p.AcceptLoss
	q.require(!e.NeedsRelease || w.released(r) || accepted, "loss is excluded, or bounded and accepted",
		ReasonLossNotExcluded, func() string {
			bound := fmt.Sprintf("its engine may have acknowledged commits alone for up to %v", round(e.LossBound))
			switch {
			case w.released(r):
				return fmt.Sprintf("%s released epoch %d", r.Primary, r.Epoch)
			case accepted:
				return "an operator accepted the loss"
			case e.NeedsRelease:
				return fmt.Sprintf("%s has not said that it stopped, %s, and the policy of %s is strict", r.Primary, bound,
					r.Mirror)
			}
			return fmt.Sprintf("without a word of %s %s; with its word nothing is lost", r.Primary, bound)
		})
}

// right: the record permits a promotion, or the old primary has said that it stopped and that the
// mirror has everything, or an operator has accepted the loss and its procedure has done what R14 asks.
func (q *inquiry) right(r Record, w Watch) {
	everything := w.released(r) && w.ReleasedEverything
	p := r.Procedure
	accepted := p != nil && p.Kind == KindForced && p.Epoch == r.Epoch && p.AcceptLoss &&
		(p.Step == StepWithhold || w.released(r))
	q.require(r.Right == RightLeased || everything || accepted, "mirror has every acknowledged commit",
		ReasonExposed, func() string {
			switch {
			case everything:
				return fmt.Sprintf("right is %v, and %s stopped with everything on the mirror", r.Right, r.Primary)
			case accepted:
				return fmt.Sprintf("right is %v, and an operator accepted the loss", r.Right)
			case r.Right == RightSole:
				return "right is sole: the mirror may lack acknowledged commits"
			}
			return fmt.Sprintf("right is %v", r.Right)
		})
}

func (q *inquiry) primaryGone(r Record, w Watch, now Instant) {
	left := w.LeaseUntil.Sub(now)
	switch {
	case w.released(r):
		q.requireLoss(true, "primary's lease is over", "", func() string {
			return fmt.Sprintf("%s released epoch %d", r.Primary, r.Epoch)
		})
	case left <= 0:
		q.requireLoss(true, "primary's lease is over", "", func() string {
			return fmt.Sprintf("lease ended %v ago", round(-left))
		})
	default:
		reason := ReasonLeaseOutstanding
		if s := w.seen(r, r.Primary); !s.Heard {
			reason = ReasonGrace
		}
		q.requireLoss(false, "primary's lease is over", reason, func() string {
			return fmt.Sprintf("%s may hold a lease for another %v", r.Primary, round(left))
		})
	}
}

// mirror: the mirror's own word, in a message that quotes this leader's term and the record's epoch. What a silent one
// said before may not be so any more, and is not looked at.
func (q *inquiry) mirror(r Record, w Watch, now Instant) {
	s := w.seen(r, r.Mirror)
	fresh := w.Fresh(r, r.Mirror, now)
	q.require(fresh, "mirror is heard", ReasonMirrorSilent, func() string {
		return w.age(r, r.Mirror, now)
	})
	if !fresh {
		return
	}
	heard := s.Heard && s.Report.TermHeard == w.Term && s.Report.Epoch == r.Epoch
	q.require(heard, "mirror has heard this leader", ReasonMirrorNotHeardTerm, func() string {
		if !s.Heard {
			return fmt.Sprintf("%s has not said whom it has heard", r.Mirror)
		}
		return fmt.Sprintf("%s quotes term %d and epoch %d; leader's term is %d, epoch %d", r.Mirror,
			s.Report.TermHeard, s.Report.Epoch, w.Term, r.Epoch)
	})
	promise := s.Heard && s.Report.Promise <= 0
	q.requireLoss(promise, "mirror has no promise outstanding", ReasonPromiseOutstanding, func() string {
		return fmt.Sprintf("%s has %s", r.Mirror, promiseText(*s))
	})
	q.require(s.Heard && s.Report.Engine.Promotable, "mirror can be promoted", ReasonNotPromotable, func() string {
		return fmt.Sprintf("%s %s", r.Mirror, promotableText(*s))
	})
	if p := r.Procedure; p != nil && p.Kind == KindForced && r.Right == RightSole && !w.released(r) {
		q.require(s.Heard && !s.Report.HearsPartner, "mirror does not hear the primary",
			ReasonPrimaryHeard, func() string {
				return fmt.Sprintf("%s %s", r.Mirror, hearsText(*s, r.Primary))
			})
		q.require(r.knowsMirror(), "primary has heard of its mirror", ReasonPrimarySilent, func() string {
			return mirrorKnownText(r)
		})
		q.require(w.unreachable(r, r.Primary, now), "witness does not hear the primary", ReasonPrimaryHeard,
			func() string {
				return w.age(r, r.Primary, now)
			})
	}
}

// operatorAsked says whether the procedure under way is an operator's wish for this very epoch.
func operatorAsked(r Record) bool {
	p := r.Procedure
	if p == nil || p.Epoch != r.Epoch {
		return false
	}
	switch p.Kind {
	case KindSwitchover, KindForced:
		return p.Step != StepPromote
	default:
		return false
	}
}

// SwitchoverVerdict says whether a planned change of primary may begin.
func SwitchoverVerdict(r Record, w Watch, now Instant) Verdict {
	q := inquire(AskSwitchover, fmt.Sprintf("could %s take over by a switchover now?", r.Mirror))
	q.switchover(r, w, now)
	return q.verdict
}

// MaySwitchOver is SwitchoverVerdict without its sentences, for who asks it of thousands of pairs.
func MaySwitchOver(r Record, w Watch, now Instant) bool {
	q := inquiry{brief: true}
	q.switchover(r, w, now)
	return !q.no
}

func (q *inquiry) switchover(r Record, w Watch, now Instant) {
	q.require(r.Stage == StageReady, "pair is ready", ReasonForming, func() string { return unready(r, w, now) })
	why := ahead(r, w)
	q.require(why == "", "record is not behind its agents", ReasonAhead, func() string {
		return orElse(why, "no agent remembers more")
	})
	q.require(r.Procedure == nil && !w.Pending.Active, "no other change under way",
		ReasonProcedureUnderWay, func() string {
			return underWay(r, w)
		})
	m := w.seen(r, r.Mirror)
	q.require(w.Fresh(r, r.Primary, now), "primary is heard", ReasonPrimarySilent, func() string {
		return w.age(r, r.Primary, now)
	})
	heard := w.Fresh(r, r.Mirror, now)
	q.require(heard, "mirror is heard", ReasonMirrorSilent, func() string {
		return w.age(r, r.Mirror, now)
	})
	if !heard {
		return
	}
	q.require(m.Report.Engine.Following, "mirror follows", ReasonNotFollowing, func() string {
		return followText(r.Mirror, *m)
	})
	q.require(m.Report.Engine.Promotable, "mirror can be promoted", ReasonNotPromotable, func() string {
		return fmt.Sprintf("%s %s", r.Mirror, promotableText(*m))
	})
	q.checksPass(r, w, now, "switchover checks pass", func(e Engine) string { return e.SwitchoverBlocked })
	q.noCriticalWarning(r, w, now)
}

// Explain answers, for people and programs, every question that a pair may raise.
func Explain(r Record, w Watch, now Instant) []Verdict {
	switch r.Stage {
	case StageForming, StageRestored:
		if adopting(r, w) {
			_, v := adoption(r, w, now)
			return []Verdict{v}
		}
		return []Verdict{FormVerdict(r, w, now)}
	case StageReady:
		return []Verdict{ReadinessVerdict(r, w, now), SwitchoverVerdict(r, w, now), FenceVerdict(r, w, now)}
	default:
		return nil
	}
}

// unready says what a pair waits for that has not begun, or has not begun again.
func unready(r Record, w Watch, now Instant) string {
	if r.Stage != StageReady {
		for _, v := range Explain(r, w, now) {
			if no := v.Refusal(); no != nil {
				return no.Detail
			}
		}
	}
	return fmt.Sprintf("pair is %v", r.Stage)
}

func underWay(r Record, w Watch) string {
	switch {
	case r.Procedure != nil:
		return fmt.Sprintf("%v %s is at step %v", r.Procedure.Kind, r.Procedure.ID, r.Procedure.Step)
	case w.Pending.Active:
		return "a change was proposed and its outcome is awaited"
	default:
		return "nothing is under way"
	}
}

// age says how long a host has been silent, in the words of package view.
func (w *Watch) age(r Record, h HostID, now Instant) string {
	s, limit := w.seen(r, h), round(w.silence(r, h))
	ago := now.Sub(s.At)
	switch {
	case !s.Heard:
		return fmt.Sprintf("%s has not been heard by this leader", h)
	case ago > limit:
		return fmt.Sprintf("%s has not been heard for %v (limit %v)", h, round(ago), limit)
	default:
		return fmt.Sprintf("%s was heard %v ago (limit %v)", h, round(ago), limit)
	}
}

func promiseText(s Seen) string {
	switch {
	case !s.Heard:
		return "not said whether a promise is outstanding"
	case s.Report.Promise > 0:
		return fmt.Sprintf("a promise to the primary for another %v", round(s.Report.Promise))
	default:
		return "no promise outstanding"
	}
}

func promotableText(s Seen) string {
	switch {
	case !s.Heard:
		return "has not reported its database"
	case !s.Report.Engine.Promotable:
		return "cannot be promoted: " + orElse(s.Report.Engine.NotPromotable, "its database is not running")
	case s.Report.Engine.ServeIn > 0:
		return fmt.Sprintf("can be promoted, would serve in about %v", s.Report.Engine.ServeIn.Round(time.Second))
	default:
		return "can be promoted"
	}
}

func hearsText(s Seen, primary HostID) string {
	if s.Heard && s.Report.HearsPartner {
		return fmt.Sprintf("hears the agent of %s, which has not released", primary)
	}
	return fmt.Sprintf("does not hear the agent of %s", primary)
}

func followText(h HostID, s Seen) string {
	switch {
	case !s.Heard:
		return fmt.Sprintf("%s has not said whether it receives changes", h)
	case s.Report.Engine.Following:
		return fmt.Sprintf("%s receives changes", h)
	}
	return fmt.Sprintf("%s receives no changes", h)
}

func mirrorKnownText(r Record) string {
	if r.knowsMirror() {
		return fmt.Sprintf("%s has heard that %s is its mirror", r.Primary, r.Mirror)
	}
	return fmt.Sprintf("%s has not heard that %s is its mirror now: the one of before might let it serve",
		r.Primary, r.Mirror)
}

func orElse(s, otherwise string) string {
	if s == "" {
		return otherwise
	}
	return s
}

// round makes durations readable without hiding what matters at this scale.
func round(d time.Duration) time.Duration { return d.Round(10 * time.Millisecond) }
