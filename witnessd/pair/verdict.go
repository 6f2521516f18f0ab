package pair

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// FailoverVerdict is rule R5: may the right move to the mirror now? Automatic failover, switchover and forced
// failover all use it. An operator's request waives the precondition on the mode, and accepted loss waives that
// on the right, but nothing waives a wait.
func FailoverVerdict(r Record, w Watch, now Instant) Verdict {
	q := newChecklist(QuestionFailover, fmt.Sprintf("would %s take over if %s were lost now?", r.Mirror, r.Primary))
	q.checkFailover(r, w, now)
	return q.verdict
}

// mayFailOver is FailoverVerdict without the text. The leader calls it in every step.
func mayFailOver(r Record, w Watch, now Instant) bool {
	q := checklist{brief: true}
	q.checkFailover(r, w, now)
	return !q.failed
}

// mayFailOverOnLoss reports whether a failover would be allowed if the primary were lost.
func mayFailOverOnLoss(r Record, w Watch, now Instant) bool {
	q := checklist{brief: true}
	q.checkFailover(r.withoutBackgroundWork(), w, now)
	return !q.failedOnLoss
}

func (q *checklist) checkFailover(r Record, w Watch, now Instant) {
	operator := operatorAsked(r)
	q.require(r.Stage == StageReady, "pair is ready", ReasonForming, func() string { return stageText(r, w, now) })
	why := agentAhead(r, w)
	q.require(why == "", "record is not behind its agents", ReasonAhead, func() string {
		return cmp.Or(why, "no agent is ahead of the record")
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
	q.checkRight(r, w)
	q.checkVersion(&r, &w, r.Mirror)
	q.checkLossBound(r, w)
	q.checkLeaseExpired(r, w, now)
	q.checkMirror(r, w, now)
	if operator && w.requiresBestCopy(&r) {
		q.checkRanking(r, w, now)
	}
}

// checkLossBound covers engines that cannot hold commits until the right is sole (SQL Server mirroring), and so
// may acknowledge commits that the mirror lacks. A primary that has released its epoch has observed its own stop.
// Otherwise the mirror's agent reports either a bound on the loss or that its configuration requires a release.
func (q *checklist) checkLossBound(r Record, w Watch) {
	e := w.lastKnown(r, r.Mirror).Report.Engine
	if e.LossBound <= 0 && !e.NeedsRelease {
		return
	}
	accepted := r.isLossAccepted()
	q.require(!e.NeedsRelease || w.epochReleased(r) || accepted, "loss is excluded, or bounded and accepted",
		ReasonLossNotExcluded, func() string {
			bound := fmt.Sprintf("its engine may have acknowledged unreplicated commits for up to %v", round(e.LossBound))
			switch {
			case w.epochReleased(r):
				return fmt.Sprintf("%s stepped down in epoch %d", r.Primary, r.Epoch)
			case accepted:
				return "an operator accepted the loss"
			case e.NeedsRelease:
				return fmt.Sprintf("%s has not confirmed that it stopped, %s, and the policy of %s is strict", r.Primary, bound,
					r.Mirror)
			}
			return fmt.Sprintf("unless %s confirms that it stopped, %s; if it does, nothing is lost", r.Primary, bound)
		})
}

// checkRight requires one of three things: the right is leased; the old primary has released with every commit on
// the mirror; or an operator has accepted the loss and the procedure has completed the steps of rule R14.
func (q *checklist) checkRight(r Record, w Watch) {
	everything := w.epochReleased(r) && w.ReleasedEverything
	accepted := r.isLossAccepted() && (r.Procedure.Step == StepWithhold || w.epochReleased(r))
	q.require(r.Right == RightLeased || everything || accepted, "mirror has every acknowledged commit",
		ReasonExposed, func() string {
			switch {
			case everything:
				return fmt.Sprintf("%s stopped with every commit on the mirror", r.Primary)
			case accepted:
				return "an operator accepted the loss"
			case r.Right == RightSole:
				return cmp.Or(ExplainKnownLoss(r, w), "pair is exposed: the mirror may lack acknowledged commits")
			}
			return "replication is synchronous"
		})
}

func (q *checklist) checkLeaseExpired(r Record, w Watch, now Instant) {
	left := w.LeaseUntil.Sub(now)
	switch {
	case w.epochReleased(r):
		q.requireLoss(true, "primary's lease has expired", "", func() string {
			return fmt.Sprintf("%s stepped down in epoch %d", r.Primary, r.Epoch)
		})
	case left <= 0:
		q.requireLoss(true, "primary's lease has expired", "", func() string {
			return fmt.Sprintf("lease expired %v ago", round(-left))
		})
	default:
		reason := ReasonLeaseOutstanding
		if s := w.lastKnown(r, r.Primary); !s.Heard {
			reason = ReasonGrace
		}
		q.requireLoss(false, "primary's lease has expired", reason, func() string {
			return fmt.Sprintf("%s may hold a lease for another %v", r.Primary, round(left))
		})
	}
}

// checkMirror requires a fresh report from the mirror that carries this leader's term and the record's epoch. The
// last report of an unreachable mirror may be outdated and is ignored.
func (q *checklist) checkMirror(r Record, w Watch, now Instant) {
	s := w.lastKnown(r, r.Mirror)
	fresh := w.Fresh(r, r.Mirror, now)
	q.require(fresh, "mirror is reporting", ReasonMirrorSilent, func() string {
		return w.reportAgeText(r, r.Mirror, now)
	})
	if !fresh {
		return
	}
	knowsLeader := s.Report.TermHeard == w.Term && s.Report.Epoch == r.Epoch
	q.require(knowsLeader, "mirror knows this leader", ReasonMirrorNotHeardTerm, func() string {
		return fmt.Sprintf("%s reports term %d and epoch %d; the leader is at term %d, epoch %d", r.Mirror,
			s.Report.TermHeard, s.Report.Epoch, w.Term, r.Epoch)
	})
	promise := s.Heard && s.Report.Promise <= 0
	q.requireLoss(promise, "mirror has granted no lease", ReasonPromiseOutstanding, func() string {
		return fmt.Sprintf("%s has %s", r.Mirror, promiseText(*s))
	})
	q.require(s.Heard && s.Report.Engine.Promotable, "mirror can be promoted", ReasonNotPromotable, func() string {
		return fmt.Sprintf("%s %s", r.Mirror, promotableText(*s))
	})
	q.checkMark(&r, &w)
	q.checkKnownLoss(&r, &w)
	if p := r.Procedure; p != nil && p.Kind == KindForced && r.Right == RightSole && !w.epochReleased(r) {
		q.require(s.Heard && !s.Report.HearsPartner, "mirror cannot reach the primary",
			ReasonPrimaryHeard, func() string {
				return fmt.Sprintf("%s %s", r.Mirror, partnerContactText(*s, r.Primary))
			})
		q.require(r.knowsMirror(), "primary knows its mirror", ReasonPrimarySilent, func() string {
			return mirrorKnownText(r)
		})
		q.require(w.isUnreachable(r, r.Primary, now), "witness cannot reach the primary", ReasonPrimaryHeard,
			func() string {
				return w.reportAgeText(r, r.Primary, now)
			})
	}
}

// operatorAsked reports whether a switchover or forced failover is running for the current epoch.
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

// SwitchoverVerdict checks whether a planned change of primary may start.
func SwitchoverVerdict(r Record, w Watch, now Instant) Verdict {
	q := newChecklist(QuestionSwitchover, fmt.Sprintf("could %s take over by a switchover now?", r.Mirror))
	q.checkSwitchover(r, w, now)
	if bad := CheckLocalData(r, w, now); bad != nil {
		q.require(false, "nothing would be discarded", bad.Reason, func() string { return bad.Detail })
	}
	return q.verdict
}

// MaySwitchOver is SwitchoverVerdict without the text, for callers that check thousands of pairs. It disregards the
// primary's [LocalData].
func MaySwitchOver(r Record, w Watch, now Instant) bool {
	q := checklist{brief: true}
	q.checkSwitchover(r, w, now)
	return !q.failed
}

func (q *checklist) checkSwitchover(r Record, w Watch, now Instant) {
	r = r.withoutBackgroundWork()
	q.require(r.Stage == StageReady, "pair is ready", ReasonForming, func() string { return stageText(r, w, now) })
	why := agentAhead(r, w)
	q.require(why == "", "record is not behind its agents", ReasonAhead, func() string {
		return cmp.Or(why, "no agent is ahead of the record")
	})
	q.require(r.Procedure == nil && !w.Pending.Active, "no other change under way",
		ReasonProcedureUnderWay, func() string {
			return underWay(r, w)
		})
	m := w.lastKnown(r, r.Mirror)
	q.require(w.Fresh(r, r.Primary, now), "primary is reporting", ReasonPrimarySilent, func() string {
		return w.reportAgeText(r, r.Primary, now)
	})
	hasReport := w.Fresh(r, r.Mirror, now)
	q.require(hasReport, "mirror is reporting", ReasonMirrorSilent, func() string {
		return w.reportAgeText(r, r.Mirror, now)
	})
	if !hasReport {
		return
	}
	q.require(m.Report.Engine.Following, "mirror is replicating", ReasonNotFollowing, func() string {
		return followText(r.Mirror, *m)
	})
	q.require(m.Report.Engine.Promotable, "mirror can be promoted", ReasonNotPromotable, func() string {
		return fmt.Sprintf("%s %s", r.Mirror, promotableText(*m))
	})
	q.checkKnownLoss(&r, &w) // The promotion would be refused after the primary has stopped.
	q.checksPass(r, w.withoutSymptoms(r, now), now, "switchover checks pass",
		func(e Engine) string { return e.SwitchoverBlocked })
	q.noCriticalWarning(r, w, now)
}

// Explain returns all verdicts that apply to the pair in its current stage.
func Explain(r Record, w Watch, now Instant) []Verdict {
	switch r.Stage {
	case StageForming, StageRestored:
		if awaitsAdoption(r, w) {
			return []Verdict{recoveryVerdict(r, w, now)}
		}
		return []Verdict{FormVerdict(r, w, now)}
	case StageReady:
		list := []Verdict{ReadinessVerdict(r, w, now), SwitchoverVerdict(r, w, now), FenceVerdict(r, w, now)}
		if slices.ContainsFunc(r.Replicas.All(), func(c Replica) bool { return c.Spare }) {
			list = append(list, SpareVerdict(r, w, now))
		}
		if r.Policy.SiteLimit > 0 {
			list = append(list, SiteVerdict(r, w, now))
		}
		if overrideOf(r, &w) != nil {
			list = append(list, recoveryVerdict(r, w, now))
		}
		return list
	default:
		return nil
	}
}

// stageText describes what a forming or restored pair is waiting for, or else names the pair's stage.
func stageText(r Record, w Watch, now Instant) string {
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
		return fmt.Sprintf("%v %s is at step %s", r.Procedure.Kind, r.Procedure.ID, r.Procedure.Step.title())
	case w.Pending.Active:
		return "a change is being committed"
	default:
		return "no operation is in the way"
	}
}

// reportAgeText describes how long ago a host last reported.
func (w *Watch) reportAgeText(r Record, h HostID, now Instant) string {
	s := w.lastKnown(r, h)
	limit := round(w.reportTimeout(r, h))
	ago := now.Sub(s.At)
	switch {
	case !s.Heard:
		return fmt.Sprintf("%s has not reported to this leader", h)
	case ago > limit:
		return fmt.Sprintf("%s has not reported for %v (limit %v)", h, round(ago), limit)
	default:
		return fmt.Sprintf("%s reported %v ago (limit %v)", h, round(ago), limit)
	}
}

func promiseText(s LastReport) string {
	if s.Report.Promise > 0 {
		return fmt.Sprintf("granted the primary a lease that lasts another %v", round(s.Report.Promise))
	}
	return "granted no lease that is still valid"
}

func promotableText(s LastReport) string {
	switch {
	case s.Report.Starting && !s.Report.Engine.Promotable:
		return "has not checked its database since its agent started"
	case !s.Report.Engine.Promotable:
		return "cannot be promoted: " + cmp.Or(s.Report.Engine.NotPromotable, "its database is not running")
	case s.Report.Engine.ServeIn > 0:
		return fmt.Sprintf("can be promoted, would serve in about %v", s.Report.Engine.ServeIn.Round(time.Second))
	default:
		return "can be promoted"
	}
}

func partnerContactText(s LastReport, primary HostID) string {
	if s.Heard && s.Report.HearsPartner {
		return fmt.Sprintf("can reach the agent of %s, which has not stepped down", primary)
	}
	return fmt.Sprintf("cannot reach the agent of %s", primary)
}

func followText(h HostID, s LastReport) string {
	if s.Report.Engine.Following {
		return fmt.Sprintf("%s is replicating", h)
	}
	return fmt.Sprintf("%s is not replicating", h)
}

func mirrorKnownText(r Record) string {
	if r.knowsMirror() {
		return fmt.Sprintf("%s knows that %s is its mirror", r.Primary, r.Mirror)
	}
	return fmt.Sprintf("%s does not know yet that %s is its mirror: the former mirror might still grant it leases",
		r.Primary, r.Mirror)
}

// round rounds a duration to 10 ms for display.
func round(d time.Duration) time.Duration { return d.Round(10 * time.Millisecond) }
