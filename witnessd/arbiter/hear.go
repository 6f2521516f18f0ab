package arbiter

import (
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// What one host's agent says, however often, costs the others nothing: of each session only the newest heartbeat is in
// line, once, and of each host only so many are heard in a second.
const (
	// beatGap is how soon a host is heard again that has used up beatBurst. No agent sends heartbeats faster.
	beatGap   = 5 * time.Millisecond
	beatBurst = 200
	// changeGap is how soon a host can have a pair's record changed again (arm, announce, hooks) when it has used up
	// changeBurst: an agent that never has enough would fill the log and push others out of the history. A pair whose
	// mirror comes and goes all the time needs half of that.
	changeGap   = time.Second
	changeBurst = 60
)

// beat is a heartbeat as it was received.
type beat struct {
	session *session
	receipt pair.Instant
	mark    uint64
	Heartbeat
}

// Heartbeat implements Session.
func (s *session) Heartbeat(hb Heartbeat) bool {
	t := s.term
	// R1, R2: the receipt is stamped first, so that the exchange which confirms it began after it.
	receipt := t.Clock()
	b := beat{session: s, receipt: receipt, mark: t.Log.Mark(), Heartbeat: hb}
	if t.ctx.Err() != nil {
		return false
	}
	if s.say(b) {
		t.Observer.HeartbeatDropped() // the older one
		return true
	}
	select {
	case t.arrivals <- s:
		return true
	default:
		s.hear()
		t.Observer.HeartbeatDropped()
		return false
	}
}

// say leaves a heartbeat for the loop, and says whether the session is in line already.
func (s *session) say(b beat) (inLine bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	inLine, s.said, s.last = s.said, true, b
	return inLine
}

// hear takes what the session said last; it is not in line any more.
func (s *session) hear() beat {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.last
	s.said, s.last = false, beat{}
	return b
}

// needsLease reports whether a primary stops if the session's waiting heartbeat is answered late.
func (s *session) needsLease() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last.NeedsLease
}

// quotaTime is the term's clock in the form that a rate.Limiter takes.
func (t *Term) quotaTime() time.Time { return time.Unix(0, int64(t.now)) }

// tell tells a pair what an agent says of it. An agent that has used up its quota of changes is heard without them, and
// goes on asking. A request to expose is always heard: clients wait for it (rule R8).
func (t *Term) tell(ps *pairState, report pair.Report, r *Report, receipt pair.Instant) {
	quota := ps.changeQuotas[ps.member(report.Host)]
	may := quota.TokensAt(t.quotaTime()) >= 1
	known, _ := ps.record.Member(report.Host)
	if !may {
		report.Member = known
		if report.Request == pair.RequestArm {
			report.Request = pair.RequestNone
		}
	}
	if !t.Ledger.Shares() {
		report.Member.Place = known.Place // a node of an older release could not read it in the log
	}
	report.Override = report.Override && t.Ledger.Overrides() // until then the host is ahead of the record, and serves on
	before := ps.proposal
	t.said = pair.Heard{Report: report, Receipt: receipt}
	t.step(ps, &t.said)
	changes := report.Request == pair.RequestArm || report.Member != known
	admitted := ps.watch.Seen[ps.member(report.Host)].Report.Start == report.Start
	if may && admitted && len(r.Hooks) > 0 && r.Pair == ps.record.ID {
		t.step(ps, pair.Hooked{Host: report.Host, Start: report.Start, Hooks: r.Hooks})
		changes = true
	}
	if changes && ps.proposal != before {
		quota.AllowN(t.quotaTime(), 1)
	}
}

// member is the index of one of its hosts among the record's members.
func (ps *pairState) member(h pair.HostID) int {
	if ps.record.Members[0].Host == h {
		return 0
	}
	return 1
}

// take hears a session whose turn it is. One whose host was heard too often of late stays in line for a moment.
func (t *Term) take(s *session) {
	if !t.admit(s) {
		s.hear()
		return
	}
	h := s.host
	if !h.heartbeatQuota.AllowN(t.quotaTime(), 1) {
		t.late = append(t.late, s)
		return
	}
	b := s.hear()
	t.Observer.HeartbeatTaken()
	switch {
	case t.isRival(h, &b):
		t.heard(h, b)
	case t.speaks(h, b):
		h.heard, h.interval, h.said = b.receipt, b.ReportInterval, b.Reports
		if len(b.Reports) > 0 {
			h.program = b.Reports[0].Program
		}
		t.reporter = h
		t.heard(h, b)
		t.reporter = nil
	}
}

// takeLate hears those who had to wait.
func (t *Term) takeLate() {
	late := t.late
	t.late = nil
	for _, s := range late {
		t.take(s)
	}
}

// heard tells the pairs what a heartbeat says of them, and queues it for its answer.
func (t *Term) heard(h *host, b beat) {
	q := question{mark: b.mark, request: request{session: b.session, sequence: b.Sequence, receipt: b.receipt}}
	var moving *pairState // to this host, as is being decided
	for i := range b.Reports {
		r := &b.Reports[i]
		ps := h.find(b.session.agent.Host, r)
		if r.Pair != "" && (ps == nil || ps.record.ID != r.Pair) {
			q.strays = append(q.strays, r.Pair)
		}
		if ps == nil {
			continue
		}
		report := heardAs(&b, i, ps.record.ID)
		before := ps.proposal
		t.tell(ps, report, r, b.receipt)
		if report.Request == pair.RequestExpose && ps.proposal != before {
			q.changing, q.proposal = ps, ps.proposal
		}
		if ps.watch.Pending.MovesEpoch && report.Host == ps.record.Mirror {
			moving = ps
		}
		q.urgent = q.urgent || report.Urgent || ps.watch.Pending.Active || ps.record.Procedure != nil
		if report.AskLease {
			q.asks = append(q.asks, ps.record.ID)
		}
	}
	if moving != nil && len(q.asks) == 0 { // a lease of another pair must not wait for it
		q.changing, q.proposal = moving, moving.proposal
	}
	t.wait(&q)
}

// find is the pair that a report is about: the one it names, or the one that has its instance.
func (h *host) find(id pair.HostID, r *Report) *pairState {
	for _, ps := range h.pairs {
		if ps.record.ID == r.Pair {
			return ps
		}
	}
	for _, ps := range h.pairs {
		for _, m := range ps.record.Members {
			if m.Host == id && m.Instance == r.Said.Member.Instance {
				return ps
			}
		}
	}
	return nil
}

// heardAs is a report as the pair may take it. What an agent remembers of another pair says nothing about
// this one, except that the instance may not be free (rule R16).
func heardAs(b *beat, i int, id pair.ID) pair.Report {
	report := b.Said(i)
	if of := b.Reports[i].Pair; of != "" && of != id {
		report = pair.Report{OtherRight: true, Complaint: report.Complaint, FenceLevel: report.FenceLevel,
			FenceNote: report.FenceNote, Watchdog: report.Watchdog, Member: report.Member, Engine: report.Engine,
			Shown: report.Shown}
	}
	report.Host, report.Start = b.session.agent.Host, b.session.agent.Start
	report.Incarnation, report.Address = b.session.agent.Incarnation, b.session.agent.Address
	report.Member.Host = b.session.agent.Host
	report.Sequence, report.TermHeard, report.Interval = b.Sequence, b.TermHeard, b.ReportInterval
	return report
}
