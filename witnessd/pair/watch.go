package pair

import "time"

// Seen is the newest report of a host that this leader received itself, in its own term.
type Seen struct {
	Report Report
	At     Instant // of receipt at the leader
	Heard  bool
	Slower int // percent by which it was asked to speak slower than by policy
}

// Pending marks a command that was proposed and whose outcome is not known yet. One at a time: every command
// is conditional on the revision, so that a second one could only fail.
type Pending struct {
	Active     bool
	MovesEpoch bool // rule R3: no lease while this is set
}

// stepClock counts a procedure's step on the present leader's clock (rule R13).
type stepClock struct {
	ID    string
	Step  ProcedureStep
	Since Instant
}

// Watch is what the leader of one term knows of a pair and the log does not hold. It dies with the term
// (rule R4): a watch computed in an older term is not a fact.
type Watch struct {
	Term  Term
	Since Instant // when the first barrier of this term was applied
	// LeaseUntil is the end, on this leader's clock, of every witness lease that the present primary may
	// hold, a predecessor's grants included.
	LeaseUntil Instant
	Pending    Pending
	Seen       [2]Seen      // by the place of the host in Record.Members
	duplicates [2]Duplicate // likewise
	challenges [2]challenge
	refusedAt  [2]Instant // when a newcomer was last refused; only predictions use it

	// Released is the highest epoch of which this leader has heard the release, from whomever.
	Released           Epoch
	ReleasedEverything bool
	ReleasedAt         Instant

	// idle says that the primary's agent is heard and its database does not serve, idleSince from when on.
	idle      bool
	idleSince Instant
	served    Instant // when a former primary, or the present one before it went idle, could last serve; 0: not known
	outage    outageWatch
	risks     [2]risk // of missing RTO and RPO

	step  stepClock
	drill drillClock
	// fence is the outcome of the fencing command of a procedure's StepFence.
	fence struct {
		asked bool
		done  bool
		ok    bool
		why   string
	}
	// agreed says that both agents' files hold the record's revision, agreedSince from when on (R12).
	agreed      bool
	agreedSince Instant
	noted       Epoch // epoch for which a "would fail over" or "suspended" note was written
	// trial is the revision of what is shared on trial, trialSince from when on this leader knows of it.
	trial      Revision
	trialSince Instant
	spoken     [2]bool // an operator spoke for this host's missing epoch file (R15)
	// hooks is what of the hosts' hooks is in the history; nil while none were reported, never changed in place.
	hooks *hooksHeard
}

// NewWatch starts a term for a pair: empty, and as if the predecessor had granted every lease a moment
// before the election (rule R4). now is when the first barrier of the term was applied.
func NewWatch(r Record, term Term, now Instant) Watch {
	return Watch{Term: term, Since: now, LeaseUntil: now.Add(r.LongestLease)}
}

// seen returns what was last heard of a host.
func (w *Watch) seen(r Record, h HostID) *Seen {
	if i := r.index(h); i >= 0 {
		return &w.Seen[i]
	}
	return &Seen{}
}

// mirrorRest is for how many leases a mirror may be silent at most.
const mirrorRest = 3

// Fresh says whether what a host has said last still holds.
func (w *Watch) Fresh(r Record, h HostID, now Instant) bool {
	s := w.seen(r, h)
	return s.Heard && now.Sub(s.At) <= w.silence(r, h, now)
}

// silence is for how long a host may be silent: one lease. A mirror of a crowd may miss two heartbeats if its primary
// hears it. It has promised to follow, and speaks when that promise ends, before anybody may promote it.
func (w *Watch) silence(r Record, h HostID, now Instant) time.Duration {
	lease := r.Policy.Lease
	if h != r.Mirror {
		return lease
	}
	p, m := w.seen(r, r.Primary), w.seen(r, r.Mirror)
	if m.Report.Promise <= 0 || !p.Heard || !p.Report.HearsPartner || now.Sub(p.At) > lease {
		return lease
	}
	beat := r.Policy.Heartbeat + r.Policy.Heartbeat*time.Duration(m.Slower)/100
	return min(max(lease, 3*beat), mirrorRest*lease)
}

// MayRest says whether a host is believed to be there for longer than a lease.
func (w *Watch) MayRest(r Record, h HostID, now Instant) bool {
	return w.silence(r, h, now) > r.Policy.Lease
}

// Postpone is for a new primary that has not been told yet: the lease that comes with its epoch (rule R4), and the time
// that it has to serve, begin now. To believe a lease longer is always safe.
func (w *Watch) Postpone(r Record, now Instant) {
	w.LeaseUntil = later(w.LeaseUntil, now.Add(r.LongestLease))
	w.step.Since, w.idle = now, false
}

// released says whether the present epoch was given back.
func (w *Watch) released(r Record) bool { return r.Epoch > 0 && w.Released == r.Epoch }

// SeenOf shows what was last heard of a host and how long ago, for screens.
func (w *Watch) SeenOf(r Record, h HostID, now Instant) (Report, time.Duration, bool) {
	s := w.seen(r, h)
	return s.Report, now.Sub(s.At), s.Heard
}
