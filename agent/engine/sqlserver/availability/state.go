package availability

import "maps"

// stored is the content of the state file. Databases are keyed by group_database_id.
type stored struct {
	// Group is the GUID of the pair's first group. It identifies the data of a stopped instance.
	Group string `json:"group_id,omitempty"`
	// Synchronized is each database's last known synchronization state. A replica without a primary always shows
	// NOT SYNCHRONIZING.
	Synchronized map[string]bool `json:"synchronized,omitempty"`
	// Pinned has the first suspend reason of each database that the agent must not resume. A restart replaces the reason
	// in SQL Server's view.
	Pinned map[string]string `json:"pinned,omitempty"`
	// WasPrimary has the groups, by GUID, whose last role on this replica, RESOLVING aside, was primary.
	WasPrimary map[string]bool `json:"was_primary,omitempty"`
	// PrimaryRun is the process run in which a group was primary at the last poll.
	PrimaryRun string `json:"primary_run,omitempty"`
	// Alone is the process run in which ReleaseCommits succeeded. A restarted agent leaves those commits released.
	Alone string `json:"alone,omitempty"`
}

// Clone returns a deep copy.
func (s stored) Clone() stored {
	s.Synchronized = maps.Clone(s.Synchronized)
	s.Pinned = maps.Clone(s.Pinned)
	s.WasPrimary = maps.Clone(s.WasPrimary)
	return s
}

// withSnapshot returns the state updated from a snapshot.
func (s stored) withSnapshot(l snapshot) stored {
	if s.Group != l.id() {
		s = stored{Alone: s.Alone} // the remaining state belongs to another group of the same name
	}
	next := stored{
		Group: l.id(), Alone: s.Alone,
		Synchronized: map[string]bool{}, Pinned: map[string]string{}, WasPrimary: map[string]bool{},
	}
	if l.any(func(v view) bool { return len(v.localDatabases()) == 0 }) {
		// A recovering instance shows no databases, so keep the stored ones.
		maps.Copy(next.Synchronized, s.Synchronized)
		maps.Copy(next.Pinned, s.Pinned)
	}
	for _, v := range l.views {
		if v.isPrimary() {
			next.PrimaryRun = l.run
		}
		if v.isPrimary() || (v.isResolving() && s.WasPrimary[v.Group.ID]) {
			next.WasPrimary[v.Group.ID] = true
		}
		for _, d := range v.localDatabases() {
			next.Synchronized[d.GroupID] = s.wasSynchronized(v, d)
			delete(next.Pinned, d.GroupID)
			if reason := s.pinnedBy(d); reason != "" {
				next.Pinned[d.GroupID] = reason
			}
		}
	}
	return next
}

// wasSynchronized reports whether a database had every acknowledged commit when last observable. That is
// observable only on a connected secondary, and always true on a primary.
func (s stored) wasSynchronized(v view, d database) bool {
	switch {
	case v.isPrimary():
		return true
	case v.isConnectedSecondary() && d.State != notSynchronizing:
		return isSynchronizedCopy(d)
	default:
		return s.Synchronized[d.GroupID] && !d.Suspended
	}
}

// pinnedBy returns the suspend reason if an operator must resume the database, and otherwise "". RESUME rolls
// back commits that the primary lacks, so the agent resumes only after transient errors.
func (s stored) pinnedBy(d database) string {
	switch first, pinned := s.Pinned[d.GroupID]; {
	case isMovingData(d):
		return ""
	case pinned:
		return first // also while it is not shown as suspended: a replica that recovers shows little
	case !d.Suspended:
		return ""
	}
	switch d.SuspendReason {
	case "SUSPEND_FROM_REDO", "SUSPEND_FROM_APPLY", "SUSPEND_FROM_CAPTURE":
		return ""
	case "":
		return "no reason given"
	default:
		return d.SuspendReason
	}
}

// earlierTerm is the value of Alone after a new promotion: it matches no run.
const earlierTerm = "an earlier term"

func (s *stored) endAlone() {
	if s.Alone != "" {
		s.Alone = earlierTerm
	}
}

// ownsLastCommit reports whether this replica was the last primary, and no other can have committed alone without the
// witness's record: the required count was 1, or the pair was not armed. Such a replica may start again although no
// second one can be read.
func (s stored) ownsLastCommit(v view) bool {
	return s.WasPrimary[v.Group.ID] && (v.requiresMirror() || s.Alone != "")
}

// allSynchronized reports whether every database was synchronized when last observable.
func (s stored) allSynchronized() bool {
	for _, had := range s.Synchronized {
		if !had {
			return false
		}
	}
	return len(s.Synchronized) > 0
}
