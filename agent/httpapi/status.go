package httpapi

import (
	"fmt"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

// maxSnapshotAge is the age at which the endpoints stop trusting a snapshot.
const maxSnapshotAge = 2 * time.Second

// Snapshot is the state that the loop last published. It is immutable. Readers compare its instants with the
// clock, so a stuck loop cannot keep an endpoint at 200 past the lease.
type Snapshot struct {
	At        lease.Instant
	Instances []InstanceStatus
	Problems  []string
}

// InstanceStatus is the published state of one instance.
type InstanceStatus struct {
	Name     string
	Status   lease.Status
	Until    lease.Instant // lease expiry, if any
	Lease    time.Duration // of the pair's policy; 0: not known yet
	Stopping bool          // fencing or a stop has begun
	Resuming bool          // the agent has just started, and has yet to confirm the recorded role

	Fence     string // active fence level
	FenceNote string // why no stronger level is active
	Watchdog  bool
	Gate      string // where the instance's gate listens; empty: it has none

	Peer   lease.Observation // the partner's latest report of its database
	PeerAt lease.Instant     // when Peer was received; 0: never

	ReplayedUntil lease.Instant // readers see every commit before this instant; 0: unknown
	HasReplicas   bool          // the pair has replicas
	Delay         time.Duration // how long this replica waits before it applies a commit
}

// isFresh reports whether the loop has published recently.
func (s *Snapshot) isFresh(now lease.Instant) bool { return now.Sub(s.At) <= maxSnapshotAge }

// findInstance returns the named instance. The name is optional if there is only one.
func (s *Snapshot) findInstance(name string) (st InstanceStatus, bad string) {
	if name == "" && len(s.Instances) == 1 {
		return s.Instances[0], ""
	}
	var names []string
	for _, st := range s.Instances {
		if st.Name == name {
			return st, ""
		}
		names = append(names, st.Name)
	}
	return InstanceStatus{}, fmt.Sprintf("no instance %q here; ask with ?instance=NAME or /NAME/primary for one of: %s",
		name, strings.Join(names, ", "))
}

// remainingLease returns the time left on the write lease, or endless if no lease is needed.
func (st InstanceStatus) remainingLease(now lease.Instant) (left time.Duration, endless bool) {
	if st.Status.ServesFor < 0 {
		return 0, true
	}
	return max(0, st.Until.Sub(now)), false
}

// StatusLine summarizes the snapshot for systemctl status.
func (s *Snapshot) StatusLine(now lease.Instant) string {
	var parts []string
	for _, st := range s.Instances {
		parts = append(parts, st.statusLine(now))
	}
	return strings.Join(parts, "; ")
}

func (st InstanceStatus) statusLine(now lease.Instant) string {
	name := st.Status.Name
	if name == "" {
		return "instance " + st.Name + ": not in a pair"
	}
	switch {
	case st.IsServing(now) && st.Status.CommitsWait && st.Status.Engine.Stalled > 0:
		return fmt.Sprintf("%s: primary, commits are stalled, fence %s", name, st.Fence)
	case st.IsServing(now) && st.Status.CommitsWait:
		return fmt.Sprintf("%s: primary, commits wait for a mirror, fence %s", name, st.Fence)
	case st.IsServing(now):
		lasts := "accepting writes (leased)" // no duration, which would update systemd every second
		if _, endless := st.remainingLease(now); endless {
			lasts = "accepting writes (no lease needed)"
		}
		return fmt.Sprintf("%s: primary, %s, fence %s", name, lasts, st.Fence)
	case st.isFollowing():
		return name + ": " + st.describeCopy() + ", replicating"
	case st.Status.Primary:
		return name + ": recorded as primary, not accepting writes"
	default:
		return name + ": " + st.describeCopy() + ", not replicating"
	}
}

func (st InstanceStatus) describeCopy() string {
	switch {
	case !st.Status.Replica:
		return "mirror"
	case st.Delay > 0:
		return fmt.Sprintf("replica, delayed by %v", st.Delay)
	}
	return "replica"
}
