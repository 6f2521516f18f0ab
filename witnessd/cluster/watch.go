package cluster

import (
	"slices"

	"github.com/witnessd/witnessd/internal/corosync/vote"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Report is an agent's report with its origin.
type Report struct {
	vote.Report
	Host        pair.HostID
	Incarnation string // this boot of the machine
	Start       string // this run of the agent
	Sequence    uint64 // rises within a run
	Receipt     pair.Instant
	Unused      bool // corosync.conf does not name the agent as its quorum device; no vote depends on this
}

// Watch is what one leader knows about a cluster. A copy is a snapshot.
//
// The leader calls [Watch.Decide] after every other call and at [Decision.Due], and [Watch.Answer] only once its
// leadership is confirmed (rule R2). It is safe to delay Decide and go on answering.
type Watch struct {
	term  pair.Term
	since pair.Instant
	nodes [2]nodeWatch
	// soleEnd is when corosync will have dropped the last leased vote that a node got alone.
	soleEnd pair.Instant
	pending bool // a command was proposed, and its outcome is not known
	moving  bool // that command moves the vote
}

type nodeWatch struct {
	report    Report // zero until the first
	leaseEnd  pair.Instant
	grants    uint64
	copyUntil pair.Instant // a second machine has recently used the host's name
	notified  vote.Answer  // the last answer that was sent, or announced by a nudge
}

// NewWatch returns the watch of a leader whose term began now.
func NewWatch(r Record, term pair.Term, now pair.Instant) Watch {
	w := Watch{term: term, since: now}
	// A restore or a re-added cluster can repeat a term, and the releases of its earlier watch must not match.
	w.nodes[0].grants, w.nodes[1].grants = uint64(now), uint64(now)
	w.inheritLeases(r.Timeout)
	return w
}

// inheritLeases assumes that the previous leader granted every kind of lease at the last moment (rule R4).
func (w *Watch) inheritLeases(t vote.Timeout) {
	for i := range w.nodes {
		w.extendLease(i, w.since, t, true)
	}
}

func (w *Watch) extendLease(i int, from pair.Instant, t vote.Timeout, sole bool) {
	end := from.Add(t.Lease() + t.Guard())
	w.nodes[i].leaseEnd = max(w.nodes[i].leaseEnd, end)
	if sole {
		w.soleEnd = max(w.soleEnd, end.Add(t.Overrun()))
	}
}

// HandleReport stores a report and returns true, unless the report is outdated or comes from a copy of the host.
func (w *Watch) HandleReport(r Record, rep Report) bool {
	i := r.Index(rep.Host)
	if i < 0 {
		return false
	}
	n := &w.nodes[i]
	holds := r.isHolder(i) && rep.Incarnation == r.Incarnation
	switch {
	case rep.Start == n.report.Start && rep.Sequence <= n.report.Sequence:
		return false
	case rep.Incarnation != n.report.Incarnation && !holds && w.at(r, rep.Receipt).isReporting(i): // R17
		n.copyUntil = rep.Receipt.Add(r.Timeout.Lease())
		return false
	}
	n.report = rep
	return true
}

// IsReporting reports whether the last report of the record's i-th node is recent enough to count.
func (w *Watch) IsReporting(r Record, i int, now pair.Instant) bool {
	return w.at(r, now).isReporting(i)
}

// Pending reports whether a command awaits [Watch.Settle].
func (w *Watch) Pending() bool { return w.pending }

// Settle records that the pending command was applied, or certainly never will be.
func (w *Watch) Settle() {
	w.pending = false
	w.moving = false
}

func (w *Watch) propose(r Record, c Command) *Command {
	c.Term = w.term
	if !r.Verified { // the record may have had a shorter timeout than the leases
		w.inheritLeases(c.Next.Timeout)
	}
	w.pending = true
	w.moving = c.Next.Epoch != r.Epoch || c.Next.Removed || c.Next.Timeout < r.Timeout
	return &c
}

// moment is a cluster at one instant. Its methods only read; they address a node by its index i, its partner by 1-i.
type moment struct {
	Record
	watch *Watch
	now   pair.Instant
}

func (w *Watch) at(r Record, now pair.Instant) *moment { return &moment{r, w, now} }

func (m *moment) reportOf(i int) *Report { return &m.watch.nodes[i].report }

func (m *moment) hostOf(i int) pair.HostID { return m.Nodes[i].Host }

func (m *moment) isReporting(i int) bool {
	rep := m.reportOf(i)
	return rep.Host != "" && m.now.Sub(rep.Receipt) < m.Timeout.Lease()
}

// isFresh reports whether a node has missed at most two reports. Otherwise it has probably just been lost.
func (m *moment) isFresh(i int) bool {
	return m.isReporting(i) && m.now.Sub(m.reportOf(i).Receipt) < m.Timeout.Lease()/2
}

// inGrace reports whether a node may only have had no time to reach this leader.
func (m *moment) inGrace(i int) bool {
	return m.reportOf(i).Host == "" && m.now.Sub(m.watch.since) < m.Timeout.Lease()
}

func (m *moment) isUp(i int) bool { return m.isReporting(i) && m.reportOf(i).Client == vote.ClientUp }

// isCurrent reports whether a node's report was built after the last decision, and so cannot undo it (rule C2).
func (m *moment) isCurrent(i int) bool {
	return m.isReporting(i) && m.reportOf(i).Revision == uint64(m.Revision)
}

// isJoined reports whether a node is in a ring with its partner.
func (m *moment) isJoined(i int) bool {
	rep := m.reportOf(i)
	partner := m.Nodes[1-i].ID
	return m.isUp(i) && len(rep.Members) > 1 && (partner == 0 || slices.Contains(rep.Members, partner))
}

// agreeOnRing reports whether both nodes are in the same ring, whichever node ids were recorded.
func (m *moment) agreeOnRing() bool {
	a := m.reportOf(0)
	b := m.reportOf(1)
	return m.isUp(0) && m.isUp(1) && a.ClusterName == b.ClusterName && a.Ring == b.Ring && a.NodeID != b.NodeID &&
		slices.Contains(a.Members, b.NodeID) && slices.Contains(b.Members, a.NodeID)
}

// holdsVote reports whether a node's report comes from the very machine that the record names as holder.
func (m *moment) holdsVote(i int) bool {
	return m.isHolder(i) && m.reportOf(i).Incarnation == m.Incarnation
}

func (m *moment) releaseOf(i int) vote.Release {
	return vote.Release{Term: uint64(m.watch.term), Grants: m.watch.nodes[i].grants}
}

// hasReleased reports whether a node has confirmed a No and got no lease since (rule C3).
func (m *moment) hasReleased(i int) bool { return m.reportOf(i).Release == m.releaseOf(i) }
