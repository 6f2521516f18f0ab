package pair

import "github.com/witnessd/witnessd/internal/protocol"

// Contact is what the leader knows of a host's agent.
type Contact int

// The kinds of contact.
const (
	Awaited     Contact = iota + 1 // it has not reported to this leader, and a healthy host might not have yet
	Reporting                      // its last report still holds
	Unreachable                    // its report is overdue
)

// HostView is a member or a replica as the leader sees it at one instant.
type HostView struct {
	Contact Contact
	seen    *LastReport
	epoch   protocol.Epoch
}

// Host returns the view of a host in any role.
func (w *Watch) Host(r *Record, h HostID, now Instant) HostView {
	v := HostView{Contact: Unreachable, seen: w.hostState(r, h).seen, epoch: r.Epoch}
	switch {
	case v.seen.Heard && now <= v.seen.freshUntil(&r.Policy):
		v.Contact = Reporting
	case !v.seen.Heard && now < w.Since.Add(max(w.InitialInterval, r.LongestLease)):
		v.Contact = Awaited
	}
	return v
}

// Current returns the host's report while it is reporting, and otherwise an empty one, which affirms nothing.
func (v HostView) Current() Report {
	if v.Contact != Reporting {
		return Report{}
	}
	return v.seen.Report
}

// Serves reports whether the host is reporting, and accepts writes as the primary of the current epoch.
func (v HostView) Serves() bool { return v.Contact == Reporting && v.seen.hasServed(v.epoch) }

// Follows reports whether the host is reporting, and replicates.
func (v HostView) Follows() bool { return v.Contact == Reporting && v.seen.Report.Engine.Following }

// hasServed reports whether the host accepted writes in an epoch at the time of the report, however long ago.
func (s *LastReport) hasServed(e protocol.Epoch) bool { return s.Report.Serving && s.Report.Epoch == e }

// lastKnown returns a host's latest report whatever its age; it is empty if there is none. It is for what stays true,
// such as a release, and for estimates. Other uses must check the host's [Contact] first.
func (w *Watch) lastKnown(r Record, h HostID) *LastReport { return w.hostState(&r, h).seen }

// Fresh reports whether a host is [Reporting].
func (w *Watch) Fresh(r Record, h HostID, now Instant) bool {
	return w.Host(&r, h, now).Contact == Reporting
}

func (w *Watch) isUnreachable(r Record, h HostID, now Instant) bool {
	return w.Host(&r, h, now).Contact == Unreachable
}
