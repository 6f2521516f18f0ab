package lease

import (
	"time"

	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
)

// A synchronous mirror with a sick disk slows every commit. An exposed primary therefore does not begin to wait for
// one whose disk hangs, or is slow if the pair's policy says so. A mirror that is already synchronous stays so, and a
// strict pair always waits.

const (
	// sickVerdictTimeout is how long a sick disk counts as such without a new verdict. It outlasts a restart of the
	// partner's agent, which must watch the disk anew. It ends, so that a cut link cannot leave the pair exposed forever.
	sickVerdictTimeout = time.Minute
	// maxSickDrops is how often commits may stall for a mirror with a slow disk before it is avoided whatever the policy.
	maxSickDrops = 2
)

// sickDisk is a period in which the partner's disk is sick. It is zero outside one.
type sickDisk struct {
	hung  bool
	until Instant
	drops int // how often the mirror was lost in it
}

// notePartnerDisk begins, extends or ends the period. Only a disk that is seen to be well has recovered.
func (s *State) notePartnerDisk(disk hosthealth.Disk, now Instant) {
	d := &s.peer.sickDisk
	if disk == hosthealth.DiskWell || now >= d.until {
		*d = sickDisk{}
	}
	if disk.IsSick() {
		d.hung, d.until = disk == hosthealth.DiskHung, now.Add(sickVerdictTimeout)
	}
}

// countSickDrop must be called when commits stop waiting for the mirror.
func (s *State) countSickDrop(now Instant) {
	if d := &s.peer.sickDisk; now < d.until && s.mirrorLost() {
		d.drops = min(d.drops+1, maxSickDrops)
	}
}

func (s *State) avoidsMirror(now Instant) bool {
	d := s.peer.sickDisk
	return now < d.until && (d.hung || s.leaveSick || d.drops >= maxSickDrops)
}

// mayBeginToHold reports whether the mirror's disk lets an exposed primary make commits wait. An agent that has just
// started may see the mirror keep up before it has the verdict.
func (s *State) mayBeginToHold(now Instant) bool {
	return !s.avoidsMirror(now) && !(s.leaveSick && s.partnerUnknown(now))
}

// AvoidedMirrorDisk returns the condition of the mirror's disk while that keeps the pair exposed, and otherwise
// DiskUnknown.
func (s *State) AvoidedMirrorDisk(now Instant) hosthealth.Disk {
	switch exposed := s.isPrimary() && !s.wantHeld(now); {
	case !exposed || !s.avoidsMirror(now):
		return hosthealth.DiskUnknown
	case s.peer.sickDisk.hung:
		return hosthealth.DiskHung
	}
	return hosthealth.DiskSlow
}
