package agent

import (
	"context"
	"errors"
	"time"

	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/internal/systemd"
)

// openSockets takes over the sockets on which the previous agent process served clients and load balancers.
func (a *Agent) openSockets(store *systemd.Store) {
	addresses := []string{a.config.HTTP.Listen}
	for _, c := range a.config.Instances {
		if c.Gate.Listen != "" {
			addresses = append(addresses, c.Gate.Listen)
		}
	}
	a.sockets = systemd.OpenSockets(store, addresses...)
}

func (a *Agent) keepListeners(ctx context.Context) {
	if err := a.sockets.KeepListeners(); err != nil && !errors.Is(err, systemd.ErrNoStore) {
		a.log.WarnContext(ctx, "connections will be refused while the agent restarts", "error", err)
	}
}

// CloseInheritedSockets closes the sockets that systemd has kept for this process, unless Run has taken them over.
// Without it, clients would wait for as long as the agent fails to start.
func CloseInheritedSockets() { systemd.OpenSockets(systemd.OpenStore()) }

// minResumeTimeout is how long a restarted agent may take to confirm its role, unless the lease is longer.
const minResumeTimeout = 5 * time.Second

// resumption is the time after the agent's start in which the instance is presumed to have kept its role. Nothing is
// served on that presumption: clients and load balancers only wait instead of being turned away. It ends for good at
// the first sign of a change. The loop owns it.
type resumption struct {
	epoch     hold.Epoch   // at the start; 0: the resumption has ended
	leaseEnd  hold.Instant // of a primary, at the previous update
	confirmed bool         // the role has been observed
}

func newResumption(s *hold.State, now hold.Instant) resumption {
	r := resumption{epoch: s.File.Epoch, leaseEnd: hold.Never}
	r.update(s, false, now)
	return r
}

func (r *resumption) hasEnded() bool { return r.epoch == 0 }

// isPending reports whether the role is neither confirmed nor disproved.
func (r *resumption) isPending() bool { return !r.hasEnded() && !r.confirmed }

// update must be called after every event. knowsLag means that a standby has compared its position with the primary's.
func (r *resumption) update(s *hold.State, knowsLag bool, now hold.Instant) {
	st, role, lapsed := s.Status(now), hold.RoleMirror, now >= r.leaseEnd
	if st.Primary {
		until, endless, ok := s.ServeUntil(now)
		if endless {
			until = hold.Never
		}
		role, lapsed, r.leaseEnd = hold.RolePrimary, lapsed || !ok, until
	}
	changed := st.Epoch != r.epoch || st.HandingOver || st.Engine.Began != 0 && st.Engine.Role != role
	if lapsed || changed || now.Sub(s.Started) >= max(minResumeTimeout, s.File.Timing.Lease) {
		r.epoch = 0
	}
	r.confirmed = r.confirmed || st.Serving || st.Following && knowsLag
}

func (i *instance) updateResumption(now hold.Instant) {
	if !i.managed || i.closing.Load() {
		i.resume = resumption{}
	}
	if !i.resume.hasEnded() {
		i.resume.update(&i.state, i.replayedUntil(&i.lastSeen, i.lastSeen.Following) != 0, now)
	}
}

// isStarting reports whether the agent has yet to find out what its database is doing. A primary keeps accepting
// writes through the agent's restart, but is reported as serving only after a health check and a new lease.
func (i *instance) isStarting() bool {
	unchecked := i.lastSeen.Began == 0 && i.warnings.healthError == ""
	unconfirmedPrimary := i.resume.isPending() && i.state.File.Primary == i.state.Self
	return i.managed && (unchecked || unconfirmedPrimary)
}

// inheritSessions gives the gate the sessions of the previous agent process, if it left any.
func (a *Agent) inheritSessions(ctx context.Context, i *instance) {
	file := a.sockets.InheritedSessions(i.config.Gate.Listen)
	if file == nil {
		return
	}
	defer file.Close()
	var err error
	if i.router.formerHosts, err = i.router.gate.InheritSessions(file); err != nil {
		i.log.WarnContext(ctx, "the gate's sessions were lost in the restart", "error", err)
		return
	}
	i.withhold.suspended = new(hold.NewWithholder(true, a.clock()))
}

// reviewSessions resumes or resets a gate's inherited sessions, as soon as it is known which is right.
//
// No agent applied rule R30 during the restart. So the answers that the local database has sent since then count as
// withheld, and wait until the mirror has their commits.
func (a *Agent) reviewSessions(ctx context.Context, i *instance, now hold.Instant) {
	w := &i.withhold
	if w.suspended == nil {
		return
	}
	answers := w.answers
	if answers == hold.AnswersDelivered && i.accepting && a.mayWithhold(i) {
		answers = w.suspended.Decide(&i.state, hold.LastRequests{}, now).Answers
	}
	switch {
	case i.resume.hasEnded() || answers == hold.AnswersDiscarded:
		w.suspended = nil
		if n := i.router.gate.DropSessions(); n > 0 {
			i.log.WarnContext(ctx, "the gate has reset its sessions: their primary was not confirmed after the restart",
				"sessions", n)
		}
	case answers == hold.AnswersDelivered && i.router.gate.ResumeSessions():
		w.suspended = nil
		i.log.InfoContext(ctx, "the gate has resumed its sessions", "after", now.Sub(a.started).Round(time.Millisecond))
	}
}
