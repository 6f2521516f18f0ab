package lease

import (
	"cmp"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/internal/protocol/timing"
)

// A primary gives up its mirror for one of two reasons. A silent mirror has made no progress for the mirror timeout. A
// lagging one advances, as through a large transaction, but a commit may have waited for it for the lag timeout.
// Neither limit concerns safety: commits wait until the witness has recorded the exposure (rule R8).

// mirrorLag tracks a mirror that advances without keeping up. It is zero for any other.
type mirrorLag struct {
	since Instant // the mirror has everything that the primary had written by then
	// goal is the primary's position at goalAt. Reaching it moves since there, so that a mirror which trails a steady
	// load by a second does not add up to the limit.
	goal   uint64
	goalAt Instant
}

// trackMirror notes the mirror's progress between two observations of a primary, and reports whether it keeps up.
func (s *State) trackMirror(former, e *Observation) (keepsUp bool) {
	lag := &s.epoch.mirrorLag
	if e.Refused != "" {
		s.mirrorAdvancedAt, *lag = max(s.mirrorAdvancedAt, s.peer.followsAt), mirrorLag{}
		return false
	}
	attached := e.MirrorAttached && former.Run == e.Run
	if attached && e.MirrorFlushed >= former.Position {
		s.mirrorAdvancedAt, *lag = e.Began, mirrorLag{}
		return true
	}
	// Time without observations does not count against the mirror.
	unseen := max(0, e.Began.Sub(max(former.Began, s.Started))-s.File.Timing.Scale(maxCheckInterval))
	s.mirrorAdvancedAt = min(e.Began, s.mirrorAdvancedAt.Add(unseen))
	if s.mirrorLags() {
		lag.since, lag.goalAt = lag.since.Add(unseen), lag.goalAt.Add(unseen)
	}
	// One flush on a saturated disk can outlast the mirror timeout. A mirror that merely reconnects has not advanced.
	works := e.MirrorReceiving || s.peer.flushingAt > former.Began
	advanced := attached && former.MirrorAttached && (e.MirrorFlushed > former.MirrorFlushed || works)
	switch {
	case !advanced:
		return false
	case !s.mirrorLags():
		*lag = mirrorLag{since: s.mirrorAdvancedAt, goal: e.Position, goalAt: e.Began}
	case e.MirrorFlushed >= lag.goal:
		*lag = mirrorLag{since: lag.goalAt, goal: e.Position, goalAt: e.Began}
	}
	// Withheld answers stop readers too, and only a mirror that keeps up or an exposure delivers them (rule R30).
	if !e.AnswersWithheld {
		s.mirrorAdvancedAt = e.Began
	}
	return false
}

func (s *State) mirrorLags() bool { return s.epoch.mirrorLag != mirrorLag{} }

// mirrorSilence and mirrorLagAge measure up to the latest observation, not up to now, because nothing is known about
// the mirror in between.
func (s *State) mirrorSilence() time.Duration { return s.engine.Began.Sub(s.mirrorAdvancedAt) }

func (s *State) mirrorLagAge() time.Duration {
	if !s.mirrorLags() {
		return 0
	}
	return s.engine.Began.Sub(s.epoch.mirrorLag.since)
}

// mirrorOverdue returns how long ago the mirror passed either limit. It is negative until then.
func (s *State) mirrorOverdue() time.Duration {
	timeout := s.File.Timing.MirrorTimeout
	lagTimeout := max(timeout, cmp.Or(s.mirrorLagTimeout, timing.DefaultMirrorLagTimeout))
	return max(s.mirrorSilence()-timeout, s.mirrorLagAge()-lagTimeout)
}

// mirrorLost reports whether commits should no longer wait for the mirror, because it is silent or lags.
func (s *State) mirrorLost() bool { return s.mirrorOverdue() >= 0 }

// explainMirrorLoss returns the cause of the exposure when mirrorLost holds.
func (s *State) explainMirrorLoss() string {
	const precision = 100 * time.Millisecond
	silent := s.mirrorSilence() >= s.File.Timing.MirrorTimeout
	withheld := s.engine.AnswersWithheld && s.mirrorLags()
	if silent && !withheld {
		return fmt.Sprintf("mirror has confirmed nothing for %v", s.mirrorSilence().Round(precision))
	}
	cause := fmt.Sprintf("mirror has been behind for %v", s.mirrorLagAge().Round(precision))
	switch bytes := s.engine.MirrorBacklog; {
	case bytes >= 1e6:
		cause += fmt.Sprintf(", now by %.1f MB", float64(bytes)/1e6)
	case bytes > 0:
		cause += fmt.Sprintf(", now by %d bytes", bytes)
	}
	if withheld {
		return cause + ", and answers to clients are withheld until it catches up"
	}
	return cause + ", although it advances"
}
