package leader

import (
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Per-host rate limits, so that one agent cannot slow down the others. In addition, only the newest heartbeat of
// a session is queued.
const (
	// minHeartbeatInterval applies once a host has used up heartbeatBurst. No agent sends faster.
	minHeartbeatInterval = 5 * time.Millisecond
	heartbeatBurst       = 200
	// minChangeInterval applies to record changes (arm, announce, hooks) once a host has used up changeBurst. Without it,
	// a faulty agent could fill the Raft log and push other events out of the history. A flapping mirror needs
	// half this rate.
	minChangeInterval = time.Second
	changeBurst       = 60
)

// receivedHeartbeat is a heartbeat with its receipt time and confirmation mark.
type receivedHeartbeat struct {
	session *session
	receipt pair.Instant
	mark    uint64
	Heartbeat
}

// Heartbeat implements Session. It timestamps the heartbeat and hands it to the loop, where enqueueArrivals and
// then dequeueHeartbeat pick it up.
func (s *session) Heartbeat(hb Heartbeat) bool {
	t := s.term
	// R1, R2: take the timestamp before the mark, so that the confirming round starts after the receipt.
	receipt := t.Clock()
	b := receivedHeartbeat{session: s, receipt: receipt, mark: t.Log.Mark(), Heartbeat: hb}
	if t.ctx.Err() != nil {
		return false
	}
	if s.storeLatest(b) {
		t.Observer.HeartbeatDropped() // the older one
		return true
	}
	select {
	case t.arrivals <- s:
		return true
	default:
		s.takeLatest()
		t.Observer.HeartbeatDropped()
		return false
	}
}

// storeLatest stores a heartbeat for the loop and reports whether the session was already queued.
func (s *session) storeLatest(b receivedHeartbeat) (wasQueued bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	wasQueued = s.queued
	s.queued = true
	s.latest = b
	return wasQueued
}

// takeLatest removes and returns the stored heartbeat. The session is then no longer queued.
func (s *session) takeLatest() receivedHeartbeat {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.latest
	s.queued = false
	s.latest = receivedHeartbeat{}
	return b
}

// needsLease reports whether a primary stops if the session's waiting heartbeat is answered late.
func (s *session) needsLease() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.latest.NeedsLease
}

// quotaTime is the term's clock in the form that a rate.Limiter takes.
func (t *Term) quotaTime() time.Time { return time.Unix(0, int64(t.now)) }

// applyReport passes an agent's report to its pair. If the agent has used up its change quota, the requested changes
// are stripped and the agent repeats them later. A request to expose always passes, because clients wait for it (rule
// R8).
func (t *Term) applyReport(ps *pairState, report pair.Report, r *Report, receipt pair.Instant) {
	quota := ps.changeQuotas[report.Host]
	withinQuota := quota.TokensAt(t.quotaTime()) >= 1
	known, _ := ps.record.Host(report.Host)
	if !withinQuota {
		report.Member = known
		if report.Request == protocol.RequestArm {
			report.Request = protocol.RequestNone
		}
	}
	if ps.record.Replicas != nil || ps.record.Policy.Sites != (pair.Sites{}) {
		_, report.Drained = t.Ledger.Drain(report.Host)
	}
	before := ps.proposal
	t.reportEvent = pair.ReportReceived{Report: report, Receipt: receipt}
	t.stepPair(ps, &t.reportEvent)
	changes := report.Request == protocol.RequestArm || report.Member != known
	stored, _, _ := ps.watch.SeenOf(*ps.record, report.Host, t.now)
	admitted := stored.Start == report.Start
	if admitted {
		t.sick.Track(report.Host, report.Health.Disk, t.now)
	}
	if withinQuota && admitted && len(r.Hooks) > 0 && r.Pair == ps.record.ID {
		t.stepPair(ps, pair.HooksReported{Host: report.Host, Start: report.Start, Hooks: r.Hooks})
		changes = true
	}
	if changes && ps.proposal != before {
		quota.AllowN(t.quotaTime(), 1)
	}
}

// dequeueHeartbeat handles the latest heartbeat of a queued session, or defers it if the host is over its rate limit.
func (t *Term) dequeueHeartbeat(s *session) {
	if !t.admitSession(s) {
		s.takeLatest()
		return
	}
	h := s.host
	if !h.heartbeatQuota.AllowN(t.quotaTime(), 1) {
		t.throttled = append(t.throttled, s)
		return
	}
	b := s.takeLatest()
	t.Observer.HeartbeatTaken()
	switch {
	case t.isRival(h, &b):
		t.handleHeartbeat(h, &b)
	case t.activateAgent(h, &b):
		h.lastHeartbeat = b.receipt
		h.interval = b.ReportInterval
		h.lastReports = b.Reports
		if len(b.Reports) > 0 {
			h.program = b.Reports[0].Program
		}
		t.reporter = h
		t.handleHeartbeat(h, &b)
		t.reporter = nil
	}
}

// retryThrottled retries the sessions that were deferred by the rate limit.
func (t *Term) retryThrottled() {
	late := t.throttled
	t.throttled = nil
	for _, s := range late {
		t.dequeueHeartbeat(s)
	}
}

// handleHeartbeat applies a heartbeat's reports to their pairs and cluster, and queues the answer for confirmation.
func (t *Term) handleHeartbeat(h *host, b *receivedHeartbeat) {
	q := pendingRequest{mark: b.mark, session: b.session, sequence: b.Sequence, receipt: b.receipt}
	q.highest = h.sequences.Record(b.session.agent.Start, b.Sequence)
	var moving *pairState // a pair with a pending promotion of this host
	for i := range b.Reports {
		r := &b.Reports[i]
		ps := h.findPair(b.session.agent.Host, r)
		if r.Pair != "" && (ps == nil || ps.record.ID != r.Pair) {
			t.applyUnlistedReport(b, i)
			if !t.mayBeForgotten(r) {
				q.unmatchedPairs = append(q.unmatchedPairs, r.Pair)
			}
		}
		if ps == nil {
			continue
		}
		report := reportForPair(b, i, ps.record.ID)
		before := ps.proposal
		t.applyReport(ps, report, r, b.receipt)
		ps.recordSettingsCheck(report.Host, r.SettingsCheck)
		if report.Request == protocol.RequestExpose && ps.proposal != before {
			q.changing = ps
			q.proposal = ps.proposal
		}
		if ps.watch.Pending.MovesEpoch && report.Host == ps.record.Mirror {
			moving = ps
		}
		q.urgent = q.urgent || report.Urgent || ps.watch.Pending.Active || ps.record.Procedure != nil
		if report.AskLease {
			q.leaseRequests = append(q.leaseRequests, ps.record.ID)
		}
	}
	if h.cluster != nil && b.Cluster != nil {
		q.cluster = b.Cluster
		q.urgent = t.applyClusterReport(h.cluster, b) || q.urgent
	}
	if moving != nil && len(q.leaseRequests) == 0 && q.cluster == nil { // other leases must not wait for it
		q.changing = moving
		q.proposal = moving.proposal
	}
	t.awaitConfirmation(&q)
}

// applyUnlistedReport passes the heartbeat's i-th report to a pair that lacks the host, if that pair may await
// adoption. The host may have joined after the backup (rule R25).
func (t *Term) applyUnlistedReport(b *receivedHeartbeat, i int) {
	if ps := t.pairs[b.Reports[i].Pair]; ps != nil && ps.record.Stage != pair.StageReady {
		t.stepPair(ps, &pair.ReportReceived{Report: reportForPair(b, i, ps.record.ID), Receipt: b.receipt})
	}
}

// mayBeForgotten is [pair.MayBeForgotten] for the pair that a report names.
func (t *Term) mayBeForgotten(r *Report) bool {
	ps := t.pairs[r.Pair]
	return ps != nil && pair.MayBeForgotten(ps.record, &ps.watch, &r.State)
}

// findPair returns the pair that a report names, or else the pair that owns its instance.
func (h *host) findPair(id pair.HostID, r *Report) *pairState {
	for _, ps := range h.pairs {
		if ps.record.ID == r.Pair {
			return ps
		}
	}
	for _, ps := range h.pairs {
		if m, ok := ps.record.Host(id); ok && m.Instance == r.State.Member.Instance {
			return ps
		}
	}
	return nil
}

// reportForPair returns the heartbeat's i-th report for a pair, with the session's fields filled in. State that belongs
// to another pair is dropped; it only shows that the instance may not be free (rule R16).
func reportForPair(b *receivedHeartbeat, i int, id pair.ID) pair.Report {
	report := b.Reports[i].State
	if of := b.Reports[i].Pair; of != "" && of != id {
		report = pair.Report{OtherRight: true, Complaint: report.Complaint, FenceLevel: report.FenceLevel,
			FenceNote: report.FenceNote, Watchdog: report.Watchdog, Member: report.Member, Engine: report.Engine,
			Shown: report.Shown}
	}
	report.Host = b.session.agent.Host
	report.Start = b.session.agent.Start
	report.Incarnation = b.session.agent.Incarnation
	report.Address = b.session.agent.Address
	report.Member.Host = b.session.agent.Host
	report.Sequence = b.Sequence
	report.TermHeard = b.TermHeard
	report.Interval = b.ReportInterval
	return report
}
