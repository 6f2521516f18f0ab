package routing

import (
	"context"
	"os"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
)

// minResumeTimeout is how long a restarted agent may take to confirm its role, unless the lease is longer.
const minResumeTimeout = 5 * time.Second

// resumption is the time after the agent's start in which the instance is presumed to have kept its role. Nothing is
// served on that presumption: clients and load balancers only wait instead of being turned away. It ends for good at
// the first sign of a change. The loop owns it.
type resumption struct {
	epoch     protocol.Epoch // at the start; 0: the resumption has ended
	leaseEnd  lease.Instant  // of a primary, at the previous update
	confirmed bool           // the role has been observed
}

func newResumption(s *lease.State, now lease.Instant) resumption {
	r := resumption{epoch: s.File.Epoch, leaseEnd: lease.Never}
	r.update(s, false, now)
	return r
}

func (r *resumption) hasEnded() bool { return r.epoch == 0 }

// isPending reports whether the role is neither confirmed nor disproved.
func (r *resumption) isPending() bool { return !r.hasEnded() && !r.confirmed }

// update must be called after every event. knowsLag means that a standby has compared its position with the primary's.
func (r *resumption) update(s *lease.State, knowsLag bool, now lease.Instant) {
	st := s.Status(now)
	role := lease.RoleMirror
	lapsed := now >= r.leaseEnd
	if st.Primary {
		until, endless, ok := s.ServeUntil(now)
		if endless {
			until = lease.Never
		}
		role = lease.RolePrimary
		lapsed = lapsed || !ok
		r.leaseEnd = until
	}
	changed := st.Epoch != r.epoch || st.HandingOver || (st.Engine.Began != 0 && st.Engine.Role != role)
	if lapsed || changed || now.Sub(s.Started) >= max(minResumeTimeout, s.File.Timing.Lease) {
		r.epoch = 0
	}
	r.confirmed = r.confirmed || st.Serving || (st.Following && knowsLag)
}

// UpdateResumption must follow every event. knowsLag is called only while the result is needed, and reports whether a
// standby has compared its position with the primary's.
func (r *Router) UpdateResumption(s *lease.State, knowsLag func() bool, now lease.Instant) {
	if pairFile(s) == nil || r.closing.Load() {
		r.resume = resumption{}
	}
	if !r.resume.hasEnded() {
		r.resume.update(s, knowsLag(), now)
	}
}

// IsResuming reports whether the role from before the agent's restart is neither confirmed nor disproved.
func (r *Router) IsResuming() bool { return r.resume.isPending() }

// inheritSessions gives the gate the sessions of the previous agent process. file is nil if that left none.
func (r *Router) inheritSessions(ctx context.Context, file *os.File) {
	if file == nil {
		return
	}
	defer file.Close()
	var err error
	r.gate.formerHosts, err = r.gate.proxy.InheritSessions(file)
	if err != nil {
		r.o.Log.WarnContext(ctx, "the gate's sessions were lost in the restart", "error", err)
		return
	}
	r.suspended = new(lease.NewWithholder(true, r.o.Clock()))
}

// RecordEvent notes the contact that an event proves. It must precede the event's step.
func (r *Router) RecordEvent(s *lease.State, ev lease.Event, now lease.Instant) {
	if r.suspended != nil {
		r.suspended.Record(s, ev, now)
	}
}

// ReviewSessions resumes or resets a gate's inherited sessions, as soon as it is known which is right. answers and
// mayWithhold are the state of rule R30 for all other sessions.
//
// No agent applied that rule during the restart. So the answers that the local database has sent since then count as
// withheld, and wait until the mirror has their commits.
func (r *Router) ReviewSessions(
	ctx context.Context, s *lease.State, answers lease.Answers, mayWithhold bool, now lease.Instant,
) {
	if r.suspended == nil {
		return
	}
	if answers == lease.AnswersDelivered && r.accepting && mayWithhold {
		answers = r.suspended.Decide(s, lease.LastRequests{}, now).Answers
	}
	switch {
	case r.resume.hasEnded() || answers == lease.AnswersDiscarded:
		r.suspended = nil
		if n := r.gate.proxy.DropSessions(); n > 0 {
			r.o.Log.WarnContext(ctx, "the gate has reset its sessions: their primary was not confirmed after the restart",
				"sessions", n)
		}
	case answers == lease.AnswersDelivered && r.gate.proxy.ResumeSessions():
		r.suspended = nil
		r.o.Log.InfoContext(ctx, "the gate has resumed its sessions", "after", now.Sub(r.o.Started).Round(time.Millisecond))
	}
}
