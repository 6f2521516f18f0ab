package agent

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/hold"
)

// maxSnapshotAge is the age at which the endpoints stop trusting a snapshot.
const staleAfter = 2 * time.Second

// Snapshot is the state that the loop last published. It is immutable. Readers compare its instants with the
// clock, so a stuck loop cannot keep an endpoint at 200 past the lease.
type snapshot struct {
	at        hold.Instant
	instances []instanceStatus
	troubles  []string
}

// InstanceStatus is the published state of one instance.
type instanceStatus struct {
	name   string
	status hold.Status
	until  hold.Instant  // lease expiry, if any
	lease  time.Duration // of the pair's policy; 0: not known yet
	ending bool          // fencing or a stop has begun

	fence     string // level in force
	fenceNote string // why no stronger one is
	watchdog  bool
	gate      string // where the instance's gate listens; empty: it has none

	peer   hold.Look    // the partner's latest report of its database
	peerAt hold.Instant // when Peer was received; 0: never
}

// publish is called by the loop after every event.
func (a *Agent) publish() {
	now := a.clock()
	s := &snapshot{at: now, troubles: a.troubles()}
	for _, i := range a.instances {
		s.instances = append(s.instances, a.seen(i, now))
	}
	a.status.Store(s)
}

// buildStatus is called by the loop.
func (a *Agent) seen(i *instance, now hold.Instant) instanceStatus {
	level, note := a.level(i)
	st := instanceStatus{
		name: i.name, fence: string(level), fenceNote: note, watchdog: a.watchdog.Limit() > 0,
		gate: i.config.Gate.Listen, ending: i.closing.Load(), peer: i.peer.engine, peerAt: i.peer.at,
	}
	if !i.managed {
		st.status.Engine = i.warnings.withWarnings(i.lastSeen)
		return st
	}
	st.status = i.shown(i.state.Status(now))
	st.status.Engine = i.warnings.withWarnings(st.status.Engine)
	st.until = now.Add(st.status.ServesFor)
	st.lease = i.state.File.Timing.Lease
	return st
}

// publishStopping makes load balancers stop sending clients. The loop calls it before fencing or stopping, which
// takes time. The next snapshot has the outcome.
func (a *Agent) ending(instance string) {
	last := a.status.Load()
	if last == nil {
		return
	}
	next := *last
	next.instances = slices.Clone(last.instances)
	for k := range next.instances {
		if next.instances[k].name == instance {
			next.instances[k].ending = true
		}
	}
	a.status.Store(&next)
}

// isFresh reports whether the loop has published recently.
func (s *snapshot) fresh(now hold.Instant) bool { return now.Sub(s.at) <= staleAfter }

// findInstance returns the named instance. The name is optional if there is only one.
func (s *snapshot) pick(name string) (st instanceStatus, bad string) {
	if name == "" && len(s.instances) == 1 {
		return s.instances[0], ""
	}
	var names []string
	for _, st := range s.instances {
		if st.name == name {
			return st, ""
		}
		names = append(names, st.name)
	}
	return instanceStatus{}, fmt.Sprintf("no instance %q here; ask with ?instance=NAME or /NAME/primary for one of: %s",
		name, strings.Join(names, ", "))
}

// remainingLease returns the time left on the write lease, or endless if no lease is needed.
func (st instanceStatus) right(now hold.Instant) (left time.Duration, endless bool) {
	if st.status.ServesFor < 0 {
		return 0, true
	}
	return max(0, st.until.Sub(now)), false
}

// StatusLine summarizes the snapshot for systemctl status.
func (s *snapshot) line(now hold.Instant) string {
	var parts []string
	for _, st := range s.instances {
		parts = append(parts, st.line(now))
	}
	return strings.Join(parts, "; ")
}

func (st instanceStatus) line(now hold.Instant) string {
	name := st.status.Name
	if name == "" {
		return "instance " + st.name + ": in no pair"
	}
	switch {
	case st.serving(now):
		lasts := "serves with a lease" // no duration, which would update systemd every second
		if _, endless := st.right(now); endless {
			lasts = "serves without end"
		}
		return fmt.Sprintf("%s: primary, %s, fence %s", name, lasts, st.fence)
	case st.follows():
		return name + ": mirror, follows"
	case st.status.Primary:
		return name + ": recorded as primary, does not serve"
	default:
		return name + ": mirror, does not follow"
	}
}
