package hold

import (
	"fmt"
	"time"
)

// release is rule R9 under way: stop the database, make sure that it cannot come back as primary by itself,
// write "released", then tell.
type release struct {
	begun      bool
	asked      bool   // by an operator, who may withdraw it
	planned    bool   // for the host's shutdown, without a switchover
	stopped    bool   // an OpStop or OpHandOver of this release has succeeded
	everything bool   // ... and the mirror has everything
	noHandOver bool   // a hand-over failed; stop without
	prepares   uint64 // the hand-over that has stopped nothing yet
}

// considerRelease begins, withdraws or finishes a release.
func (s *State) considerRelease(now Instant, o *out) {
	if !s.primary() {
		return
	}
	if s.release.begun {
		s.finishRelease(now, o)
		return
	}
	if s.considerCrashRelease(now, o); s.release.begun {
		return
	}
	// What was asked a while ago may not be asked any more: nobody could promote the mirror then.
	asked := s.askEpoch == s.File.Epoch && now.Sub(s.askAt) <= s.File.Timing.Lease &&
		(s.ask == AskHandOver || s.ask == AskRelease || s.ask == AskWithhold)
	silent, takes := s.hung.failing, s.partnerTakes(now)
	switch {
	case asked && s.ask == AskHandOver && !s.engine.MirrorAttached:
		// A hand-over without a mirror would only stop the database; the witness aborts it in time.
	case asked:
		s.beginRelease(true, s.askedBecause(), o)
	case s.shutdown.stopping:
		// A database that is being stopped does not answer either.
	case s.right != RightSole && s.promotionIsHopeless(now):
		s.beginRelease(false, "the database cannot be brought up as primary", o)
	case s.right != RightSole && (s.hung.crashes >= promoteTries && takes || s.hung.crashes >= lastTries):
		s.beginRelease(false, "the database dies again and again", o)
	case s.right != RightSole && s.allowed && s.op != OpPromote && silent > hungLeases*s.File.Timing.Lease:
		// A promotion may take its time; the witness looks after that.
		why := fmt.Sprintf("the database has not answered for %v", silent.Round(time.Millisecond))
		if s.witnessed(now) && takes {
			s.beginRelease(false, why, o)
			return
		}
		s.shut(why, now, o) // and is started again
	}
}

// considerCrashRelease ends the wait of a primary that held no witness lease when its database crashed. It releases the
// epoch only on a new lease, because a release that no witness receives is an outage. Otherwise the database is
// restarted in place.
func (s *State) considerCrashRelease(now Instant, o *out) {
	switch {
	case s.crashWaitUntil == 0:
	case now >= s.crashWaitUntil || s.trustedSole() || !s.partnerTakes(now):
		s.crashWaitUntil = 0
	case s.witnessed(now):
		s.crashWaitUntil = 0
		s.beginRelease(false, "the database died", o)
	}
}

func (s *State) askedBecause() string {
	if s.shutdown.begun {
		return "the host is shutting down"
	}
	return "an operator asked"
}

// promotionIsHopeless says whether failed promotions should end in a release. A release stops the database, and one
// that is running may not start again, for instance over a mistake in its configuration. So it keeps running, and the
// promotion is retried, unless the partner is known to be able to serve. If only the witness knows that, it forces the
// failover after the promote timeout.
func (s *State) promotionIsHopeless(now Instant) bool {
	if s.engine.Running && s.engine.Role != RoleNone {
		return s.failures >= promoteTries && s.partnerMet && s.partnerTakes(now)
	}
	return s.failures >= promoteTries && s.partnerTakes(now) || s.failures >= lastTries
}

// witnessed says whether the witness can act on a release now, as far as this host knows. Without it the
// partner's lease is worth more than a release that nobody hears.
func (s *State) witnessed(now Instant) bool { return now < s.witnessLease }

// handingOver says whether the release under way lets clients finish: until the hand-over has ended, the right
// is needed, and kept, as before.
func (s *State) handingOver() bool {
	return s.release.begun && !s.release.stopped && (s.stopping() == OpHandOver || s.stopsForShutdown())
}

// wantsLease says whether this host asks for leases.
func (s *State) wantsLease() bool { return s.primary() && (!s.release.begun || s.handingOver()) }

// releasedBefore takes note that this host released the epoch that it is primary of: it has lost the file that
// said so (rule R9).
func (s *State) releasedBefore(o *out) {
	o.note(true, "the witness has heard that this host released epoch %d; the epoch file does not say so", s.File.Epoch)
	s.File.Released, s.File.ReleasedEverything = s.File.Epoch, false
	s.release = release{}
	s.witnessLease, s.partnerLease = 0, 0
	s.save(o)
}

func (s *State) beginRelease(asked bool, why string, o *out) {
	s.release = release{begun: true, asked: asked}
	s.request = RequestNone
	o.note(true, "giving epoch %d back: %s", s.File.Epoch, why)
}

// finishRelease writes and then tells, once the database is stopped. A hand-over that is no longer asked for
// is withdrawn if it has not come that far: a written release is final.
func (s *State) finishRelease(now Instant, o *out) {
	if s.release.asked && s.ask == AskNothing && !s.shutdown.begun {
		untouched := s.op == OpHandOver && s.release.prepares == s.opID && s.engine.Running && s.engine.Role == RolePrimary
		s.release = release{}
		if untouched {
			s.abandon(o)
			o.note(true, "epoch %d is kept, and its database goes on: nobody asked for the change any more when it was "+
				"about to stop", s.File.Epoch)
			return
		}
		// The database may be stopped or on its way; what starts now needs an answer first (R10).
		s.shut("the release was withdrawn", now, o)
		o.note(true, "epoch %d is kept: nobody asks for it any more", s.File.Epoch)
		return
	}
	if !s.release.stopped {
		return
	}
	s.File.Released, s.File.ReleasedEverything = s.File.Epoch, s.release.everything
	s.release = release{}
	s.witnessLease, s.partnerLease = 0, 0
	s.save(o)
	o.note(true, "epoch %d released", s.File.Epoch)
}

// prepares takes note of how far a hand-over is.
func (s *State) prepares(e Prepares) {
	if s.release.begun && s.op == OpHandOver && s.opID == e.ID {
		if s.release.prepares = e.ID; e.Over {
			s.release.prepares = 0
		}
	}
}

// stopping prefers a hand-over, which leaves everything on the mirror, where an operator asked.
func (s *State) stopping() Op {
	if s.shutdown.noHandOver {
		return OpStop
	}
	orderly := (s.ask == AskHandOver || s.ask == AskRelease || s.stopsForShutdown()) && !s.release.noHandOver
	if orderly && s.engine.Running && s.engine.Role == RolePrimary && s.engine.MirrorAttached {
		return OpHandOver
	}
	if s.op == OpHandOver {
		return OpHandOver // let it finish: the last look is from before it began
	}
	return OpStop
}
