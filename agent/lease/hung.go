package lease

import (
	"fmt"
	"slices"
	"time"
)

// A hung database is running but does not respond, or responds but completes no commit. Killing a database that
// is merely slow does more harm than waiting, so the agent acts only after several leases without a single
// response:
//
//   - A leased primary releases its epoch, because a failover restores service sooner (considerRelease).
//   - A sole primary or a mirror is restarted in place, after a longer wait, because no other host can take over.
//   - A database that answers reads and could not start again is stopped only for a failover (restartEndsReads).
//
// The time is summed over failed health checks instead of being read from the clock, so that a frozen or starved
// agent does not blame the database. Checks that fail during a promotion or a task never count. The sum starts anew
// whenever a late database is seen to work: it is overloaded, and the load would follow a failover.

const (
	// hungLeases is how long a leased primary may be unresponsive before it is treated as dead, in leases.
	hungLeases = 3
	// minHungTimeout is the lower bound of that limit. A busy disk can make two health checks in a row time out.
	minHungTimeout = 3 * time.Second
	// restartLeases is the same limit for a sole primary or a mirror.
	restartLeases = 5
	// minRestartTimeout is the lower bound of that limit. A checkpoint on a slow disk can outlast five short
	// leases.
	minRestartTimeout = 10 * time.Second
	// minStallTimeout is how long commits must stall on a responsive database before that counts, regardless of
	// the lease. A disk pause of a few seconds (a full journal, a file system frozen for a snapshot) is not worth
	// a failover.
	minStallTimeout = 5 * time.Second
	// crashResetDelay is how long a database must run before its earlier crashes are forgotten.
	crashResetDelay = 10 * time.Second
	// maxDoublings caps the exponential backoff of restarts and retries.
	maxDoublings = 5
	// maxCheckInterval is the most that one failed health check counts for: its timeout plus the pause before it.
	maxCheckInterval = 1200 * time.Millisecond
	// restartResetDelay is how long a restarted database must respond before the restart backoff is reset.
	restartResetDelay = 10 * time.Minute
)

// hungState tracks a database that hangs or crashes repeatedly. It is zero for a healthy database.
type hungState struct {
	silence   time.Duration // time in unanswered checks since the last successful check
	failing   time.Duration // time in all failed checks, plus a preceding stall of minStallTimeout or more
	silentAt  Instant       // when a check last failed
	restarts  int           // restarts of the hung database since the backoff was reset
	restarted Instant       // when the last of them happened
	crashes   int           // consecutive crashes shortly after startup
	upRun     string        // the run observed since the last crash, if crashes > 0
	upAt      Instant       // when upRun was first observed
	complaint string        // describes the crashes
}

// handleObservationFailed adds a failed health check to the unresponsive time.
func (s *State) handleObservationFailed(e ObservationFailed, now Instant) {
	h := &s.hung
	lasted := min(now.Sub(max(s.engine.Began, s.Started, h.silentAt)), s.File.Timing.Scale(maxCheckInterval))
	h.silentAt = now
	if s.op == OpPromote || s.op == OpTask {
		return
	}
	if e.Working {
		h.resetSilence(min(h.silence, s.engine.Stalled)) // Other work does not disprove a stalled probe.
		h.silentAt = now
		return
	}
	h.failing += lasted
	if !e.Answered {
		h.silence += lasted
	}
}

// resetSilence restarts the count at the time for which commits have stalled. To clients, a stall is the same as
// no response.
func (h *hungState) resetSilence(stalled time.Duration) {
	h.silence = stalled
	h.failing = stalled
	h.silentAt = 0
	if stalled < minStallTimeout {
		h.failing = 0 // the database may only be slow, even if the next check fails
	}
}

// trackResponsive updates hungState after a successful health check.
func (s *State) trackResponsive(e Observation) {
	h := &s.hung
	h.resetSilence(e.Stalled)
	s.expireCrashes(e)
	if h.restarts > 0 && e.Running && e.Stalled == 0 && e.Began.Sub(h.restarted) > restartResetDelay {
		h.restarts = 0
	}
}

// expireCrashes resets the crash count once the database has run for crashResetDelay.
func (s *State) expireCrashes(e Observation) {
	h := &s.hung
	switch {
	case h.crashes == 0 || !e.Running:
	case h.upRun != e.Run:
		h.upRun = e.Run
		h.upAt = e.Began
	case e.Began.Sub(h.upAt) > crashResetDelay:
		if s.complaint == h.complaint {
			s.complaint = ""
		}
		h.crashes = 0
		h.upRun = ""
		h.upAt = 0
		h.complaint = ""
	}
}

// hungTimeout returns how long a leased primary may be unresponsive before it steps down.
func (s *State) hungTimeout() time.Duration {
	return max(hungLeases*s.File.Timing.Lease, minHungTimeout)
}

// restartTimeout returns how long a sole primary or a mirror may be unresponsive before it is restarted.
func (s *State) restartTimeout() time.Duration {
	return max(restartLeases*s.File.Timing.Lease, minRestartTimeout) << min(s.hung.restarts, maxDoublings)
}

// considerRestart kills a sole primary or a mirror that has been unresponsive for too long. The normal logic then
// starts it again: a primary after the next response (rule R10), a mirror immediately.
func (s *State) considerRestart(now Instant, o *out) {
	stopping := s.epoch.release.begun || s.shutdown.stopping
	if s.hung.silence < s.restartTimeout() || !s.managesDatabase() || stopping {
		return
	}
	if s.restartEndsReads() || s.mayHang(s.health.Disk) || (!s.restartableMirror(now) && !s.restartablePrimary(now)) {
		return
	}
	why := fmt.Sprintf("the database has not answered for %v; restarting it", s.hung.silence.Round(time.Second))
	s.hung.restarted = now
	s.hung.restarts++
	o.note(true, "%s", why)
	s.fenceNow(why, now, o)
}

// restartEndsReads reports whether a stalled database still answers queries and could not start again, as on a full
// disk. It has no influence on the fence of a host without a write lease.
func (s *State) restartEndsReads() bool {
	e := &s.engine
	answers := e.Running && s.hung.silentAt.Sub(e.Began) < s.restartTimeout()
	return answers &&
		(s.stateDiskHangs() || slices.ContainsFunc(e.Warnings, func(w Warning) bool { return w.BlocksRestart }))
}

// servesOnlyReads reports whether a primary that completes no commit is kept running only because restartEndsReads.
func (s *State) servesOnlyReads() bool {
	return s.engine.Role == RolePrimary && s.engine.Stalled > s.diskTimeout() && s.restartEndsReads()
}

// stateDiskHangs reports whether the epoch file cannot be saved, as a change of role or right requires (rule R7).
// The limit is below that of reasonToYield, so that a mirror on the same storage reports the hang in time.
func (s *State) stateDiskHangs() bool { return s.engine.StateDiskStalled > s.diskTimeout()/2 }

func (s *State) diskTimeout() time.Duration { return max(s.hungTimeout(), minStallTimeout) }

// restartablePrimary reports whether a hung primary may be killed: no other host can take over, and the witness
// is reachable, so that the database can open again (rule R10). A slow promotion is never interrupted.
func (s *State) restartablePrimary(now Instant) bool {
	servesAlone := s.isPrimary() && s.allowed && s.epoch.right == RightSole
	witnessAnswers := now.Sub(s.termSent) <= s.File.Timing.Lease
	return servesAlone && witnessAnswers && s.op != OpPromote
}

// restartableMirror reports whether a hung mirror may be killed, which requires that it can resume replication
// immediately. A mirror without a primary may hold the last copy of the data, and a foreign database must not be
// touched.
func (s *State) restartableMirror(now Instant) bool {
	mayBeRunning := s.engine.Running || !s.engineObserved
	canResume := s.File.Peer.ServiceAddress != "" && s.partnerRunsAsPrimary(now)
	return s.File.Primary != s.Self && mayBeRunning && !s.foreign && canResume
}

// maxCrashDelay is the longest wait before a database that keeps crashing is started again.
const maxCrashDelay = time.Minute

// backOffAfterCrash counts crashes that happen shortly after startup, as on a full disk. It doubles the restart
// delay each time, so that the crash loop does not exhaust the host. A leased primary releases its epoch after
// promoteAttempts crashes (considerRelease).
func (s *State) backOffAfterCrash(e EngineExited, op Op, now Instant) {
	if !e.Soon {
		s.hung.crashes = 0
		return
	}
	s.hung.crashes++
	s.hung.upRun = ""
	pause := min(retryDelay<<min(s.hung.crashes-1, maxDoublings), maxCrashDelay)
	s.failedOp, s.epoch.retryAt = op, now.Add(pause)
	s.complaint = fmt.Sprintf("the database crashed %s shortly after startup; retrying in %v: %s",
		countText(s.hung.crashes), pause, e.Reason)
	s.hung.complaint = s.complaint
}

func countText(n int) string {
	if n == 1 {
		return "once"
	}
	return fmt.Sprint(n, " times in a row")
}
