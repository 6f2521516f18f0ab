package protocol

import (
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/test/sim/direct"
	"github.com/witnessd/witnessd/witnessd/admission"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// leadership is one node's term as leader, with that node's clock. A frozen or partitioned node may keep deciding
// and proposing for a while after it was deposed, but nothing is confirmed any more.
type leadership struct {
	e       *env
	term    pair.Term
	rate    float64
	offset  pair.Instant
	leaders []*leader // indexed like env.pairs
	work    *admission.Queue[func(), *world]
	working bool // runQueue is under way

	frozen  bool
	queued  []func() // what arrived while it was frozen
	deposed bool
	since   time.Duration // when it was deposed
	linger  time.Duration
	ends    time.Duration // when it knows that it was deposed
	orders  orders

	nextMarks time.Duration // when all marks are logged next
}

// leader is what the leader of one term knows of one pair.
type leader struct {
	*leadership
	watch pair.Watch
	// record is what it had applied when it was deposed.
	record      pair.Record
	idleUntil   pair.Instant // see checkDue
	startsDrill bool         // the pending change would
}

type proposal struct {
	by *leader
	pair.Propose
}

func (r *leadership) instant() pair.Instant { return r.offset + pair.Instant(r.rate*float64(r.e.now)) }

// hasEnded reports whether it was deposed and knows it.
func (r *leadership) hasEnded() bool { return r.deposed && !r.frozen && r.e.now >= r.ends }

// receive delivers an event now, or when the frozen node resumes.
func (r *leadership) receive(do func()) {
	if r.frozen {
		r.queued = append(r.queued, do)
		return
	}
	do()
}

func (r *leadership) resume() {
	r.frozen = false
	r.ends = r.e.now + r.linger
	queued := r.queued
	r.queued = nil
	for _, do := range queued {
		do()
	}
}

// witnessNow reads the leader's clock.
func (e *env) witnessNow() pair.Instant {
	if e.leadership == nil {
		return pair.Instant(1e12) + pair.Instant(e.now)
	}
	return e.leadership.instant()
}

// deposeLeader ends a leadership, whether its node knows it or not.
func (e *env) deposeLeader() {
	r := e.leadership
	if r == nil {
		return
	}
	e.leadership, e.lastLeadership = nil, r
	r.deposed, r.since = true, e.now
	if e.linger != nil {
		r.linger = e.linger()
	}
	r.ends = e.now + r.linger
	for i, w := range e.pairs {
		r.leaders[i].record = w.record
		w.leader = nil
	}
	if e.fleet != nil {
		r.orders.seen = e.fleet.all
	}
}

// electLeader makes a new leader after d; until then there is none.
func (e *env) electLeader(d time.Duration) {
	e.deposeLeader()
	e.after(d, func() {
		e.deposeLeader()
		for _, w := range e.pairs {
			w.resolveLastProposal()
		}
		if e.fleet != nil {
			e.fleet.resolveLastProposal()
		}
		e.term++
		r := &leadership{e: e, term: e.term, rate: 1, offset: 1e12, work: admission.NewQueue[func(), *world](e.slots)}
		if e.clock != nil {
			r.rate, r.offset = e.clock()
		}
		e.leadership = r
		for _, w := range e.pairs {
			w.leader = &leader{leadership: r, watch: pair.NewWatchWithInterval(w.record, r.term, r.instant(), e.reportInterval)}
			r.leaders = append(r.leaders, w.leader)
		}
		e.logf("leader of term %d", r.term)
		for _, a := range e.agents {
			e.send("w", a.address, a.leaderChanged)
		}
		r.tick()
	})
}

// loseWitness ends the leadership until electLeader is called.
func (e *env) loseWitness() { e.deposeLeader(); e.logf("witness lost") }

func (r *leadership) tick() {
	if r.hasEnded() {
		return
	}
	if !r.frozen {
		for i, l := range r.leaders {
			r.e.pairs[i].step(l, pair.Tick{})
			r.e.pairs[i].checkEstimate(l)
		}
		r.logMarks()
		if r.e.fleet != nil {
			r.e.fleet.advanceCampaigns(r)
		}
	}
	r.e.after(durationOr(r.e.turns, tick), r.tick)
}

// restoreAll replaces all records with those of a backup, with a new generation and a new leader (rule R15). The
// new group may reuse a term that agents saw long ago.
func (e *env) restoreAll(backup []pair.Record, term pair.Term) {
	e.deposeLeader()
	if r := e.lastLeadership; r != nil {
		r.frozen, r.queued, r.linger, r.ends = false, nil, 0, 0 // its node is gone
	}
	e.group++
	generation := uint64(0)
	for i, w := range e.pairs {
		generation = max(generation, w.record.Revision.Generation(), backup[i].Revision.Generation())
	}
	for i, w := range e.pairs {
		body := pair.Restore{Generation: generation + 1}
		restored, facts, err := backup[i].Apply(pair.Command{Pair: w.record.ID, Revision: backup[i].Revision, Body: body}, 0)
		if err != nil {
			panic(err)
		}
		if w.record.Stage != pair.StageRestored {
			w.unrestored = w.record
		}
		w.record, w.proposed = restored, nil
		w.logf("%s", facts[0])
	}
	e.term = term
	e.electLeader(100 * time.Millisecond)
}

// resolveLastProposal commits the former leader's last proposal.
func (w *world) resolveLastProposal() {
	p := w.proposed
	w.proposed = nil
	if p == nil || w.outlive == nil || !w.outlive() {
		return
	}
	w.logf("what the leader of term %d proposed last is in the log", p.by.term)
	before := w.record
	if after, _, err := w.applyCommand(p.Command, p.by.term); err == nil {
		w.record = after
		w.checkApplied(before, after, p.Command.Body)
	}
}

func (w *world) step(l *leader, ev pair.Event) {
	if l.hasEnded() {
		return
	}
	record, idle := w.recordOf(l), !l.watch.Pending.Active
	acts := l.work.Step(w, &record, &l.watch, ev, l.instant())
	if call, ok := ev.(pair.AdminCall); ok && idle {
		_, l.startsDrill = call.Request.(pair.DrillRequest)
	}
	l.startsDrill = l.startsDrill && l.watch.Pending.Active
	if _, ok := ev.(*pair.ReportReceived); ok {
		w.trackWarning(l)
	}
	if w.sites {
		w.checkDue(l, &record, ev, acts)
	}
	for _, a := range acts {
		w.executeAction(l, a)
	}
	l.runQueue()
}

// runQueue does all work that can begin.
func (r *leadership) runQueue() {
	if r.working {
		return
	}
	for r.working = true; r.working; {
		r.working = r.work.RunNext(func(hear func()) { hear() }, func(w *world) {
			w.logf("admitted from the queue")
			w.step(r.leaders[w.place], pair.Admitted{})
		})
	}
}

// recordOf returns the record as the leader has applied it.
func (w *world) recordOf(l *leader) pair.Record {
	if l.deposed {
		return l.record
	}
	return w.record
}

func (w *world) executeAction(l *leader, a pair.Action) {
	switch a := a.(type) {
	case pair.Propose:
		a.Command.At = w.now.Milliseconds()
		if l.deposed {
			w.commitStaleProposal(a)
			return
		}
		w.proposed, w.warnedAtDecision = &proposal{by: l, Propose: a}, w.warnedTerm == l.term
		for _, h := range w.parts {
			last, _, _ := l.watch.SeenOf(w.record, h.id(), 0)
			h.epochAtDecision = last.Epoch
		}
		w.after(durationOr(w.commits, commit), func() { l.receive(func() { w.commitProposal(l, a) }) })
	case pair.Nudge:
		if h := w.hosts[string(a.Host)]; h != nil {
			w.send("w", h.name, h.scheduleHeartbeat)
		}
	case pair.Reply:
		if f := w.tokens[a.Token]; f != nil {
			f(a.Refusal)
		}
	case pair.RunFence:
		done := pair.FenceDone{Procedure: a.Procedure, Detail: "no command"}
		if w.fences != nil {
			done.OK, done.Detail = w.fences(w.hosts[string(a.Host)]), "it ran"
		}
		w.after(time.Second, func() { l.receive(func() { w.step(l, done) }) })
	case pair.Answer:
		panic("answers are made where they were asked for")
	}
}

// applyCommand applies a committed command to the pair's record.
func (w *world) applyCommand(c pair.Command, term pair.Term) (pair.Record, []pair.Fact, error) {
	if w.fleet != nil {
		if bad := w.fleet.mayBegin(c.Body); bad != nil {
			return w.record, nil, bad
		}
	}
	return w.record.Apply(c, term)
}

func (w *world) commitProposal(l *leader, p pair.Propose) {
	if w.leader != l {
		return // its leader has ended
	}
	w.proposed = nil
	before := w.record
	after, facts, err := w.applyCommand(p.Command, l.term)
	if f := w.tokens[p.Token]; f != nil && p.Token != 0 && (err != nil || !l.watch.IsPreempting()) {
		var refusal *pair.Refusal
		if err != nil {
			refusal = err.(*pair.Refusal)
		}
		f(refusal)
	}
	if err != nil {
		w.logf("refused: %v", err)
		if p.Token == 0 && err.(*pair.Refusal).Reason != campaign.ReasonEnded { // an operator may have stopped it
			w.violate("the leader proposed what it must know to be refused: %T: %v", p.Command.Body, err)
		}
		w.step(l, pair.Dropped{})
		return
	}
	w.record = after
	if w.tracing {
		for _, f := range facts {
			w.logf("%s", f)
		}
	}
	w.checkApplied(before, after, p.Command.Body)
	w.step(l, pair.Applied{Before: before, Body: p.Command.Body})
}

// commitStaleProposal commits a deposed leader's command in the current term. This can happen if its node is
// re-elected before its loop notices. The command must be refused (rule R6).
func (w *world) commitStaleProposal(p pair.Propose) {
	if w.stray == nil || !w.stray() {
		return
	}
	w.after(durationOr(w.commits, commit), func() {
		l := w.leader
		if l == nil {
			return
		}
		before := w.record
		after, _, err := w.applyCommand(p.Command, l.term)
		if err != nil {
			w.logf("refused, of a deposed leader: %v", err)
			return
		}
		w.logf("%T of a deposed leader accepted", p.Command.Body)
		w.record = after
		w.checkApplied(before, after, p.Command.Body)
		l.receive(func() { w.step(l, pair.Applied{Before: before, Body: p.Command.Body}) })
	})
}

// hostReport is a report on one pair in a heartbeat.
type hostReport struct {
	h *host
	r pair.Report
}

// answer is the witness's response to one report.
type answer struct {
	h        *host
	response lease.WitnessResponse
	forget   bool
	refusal  *lease.Contested // instead of response
	// drilled is the pair while it is being drilled.
	drilled *pair.Record
	shared  *pair.Shared
}

// deliverHeartbeat carries a host's reports to the leader, and the answer back.
func (e *env) deliverHeartbeat(a *agent, reports []hostReport) {
	sent, start, group := a.now(), a.start, e.group
	e.send(a.address, "w", func() {
		if e.group != group {
			return // the session was with nodes that are gone
		}
		if r := e.leadership; r != nil {
			r.receive(func() {
				needsLease := slices.ContainsFunc(reports, func(s hostReport) bool { return s.r.AskLease && s.r.Urgent })
				r.work.PushHeartbeat(func() { r.handleHeartbeat(a, reports, sent, start) }, needsLease)
				r.runQueue()
			})
		}
		if r := e.lastLeadership; r != nil && e.stray != nil && !r.hasEnded() && e.stray() {
			r.receive(func() { r.applyReports(reports, r.instant()) }) // through a node with an outdated view
		}
	})
}

func (r *leadership) applyReports(reports []hostReport, receipt pair.Instant) {
	for _, s := range reports {
		if all := r.appliedCampaigns(); len(all) > 0 && s.h.w.record.Replicas != nil {
			_, s.r.Drained = campaign.Drained(all)[s.r.Host]
		}
		s.h.w.step(r.leaders[s.h.w.place], &pair.ReportReceived{Report: s.r, Receipt: receipt})
	}
}

func (r *leadership) handleHeartbeat(a *agent, reports []hostReport, sent lease.Instant, start int) {
	receipt := r.instant()
	r.applyReports(reports, receipt)
	e := r.e
	took := durationOr(e.quorum, confirm)
	half := e.now + took/2
	e.after(took, func() {
		// The quorum confirms leadership halfway, so the confirmation may arrive after the leader was deposed.
		if r.deposed && r.since < half {
			return
		}
		r.receive(func() {
			if !r.hasEnded() {
				r.answerHeartbeat(a, reports, receipt, sent, start)
			}
		})
	})
}

// answerHeartbeat sends the leader's response to a confirmed heartbeat.
func (r *leadership) answerHeartbeat(a *agent, reports []hostReport, receipt pair.Instant, sent lease.Instant, start int) {
	answers := make([]answer, 0, len(reports))
	muted := false
	for i := range reports {
		s := &reports[i]
		w := s.h.w
		t, ok := w.answerReport(r.leaders[w.place], s, receipt, sent)
		muted = muted || t.refusal != nil || !ok && !t.forget
		if ok {
			answers = append(answers, t)
		}
	}
	group := r.e.group
	r.e.send("w", a.address, func() {
		if a.start == start && a.alive && r.e.group == group {
			a.receive(func() {
				a.schedule.Answered(sent)
				a.namedInterval, a.muted = r.e.reportInterval, muted
				a.acknowledgeTerm(uint64(r.leaders[0].watch.Term), sent)
				for i := range answers {
					answers[i].h.handleAnswer(answers[i])
				}
			})
		}
	})
}

func (w *world) answerReport(l *leader, s *hostReport, receipt pair.Instant, sent lease.Instant) (answer, bool) {
	t := answer{h: s.h}
	record := w.recordOf(l)
	_, member := record.Host(s.h.id())
	if record.Stage == pair.StageRemoved || !member {
		t.forget = true
		return t, s.r.FileKnown && record.Stage != pair.StageRestored && !pair.MayBeForgotten(&record, &l.watch, &s.r)
	}
	acts := l.work.Step(w, &record, &l.watch,
		pair.Confirmed{Host: s.h.id(), Incarnation: s.r.Incarnation, Receipt: receipt, AskLease: s.r.AskLease}, l.instant())
	for _, act := range acts {
		a, ok := act.(pair.Answer)
		if refusal, is := direct.Contested(a, sent); is {
			t.refusal = &refusal
			return t, true
		}
		if ok && !a.Mute {
			t.response = s.h.witnessResponse(&record, l, a)
			t.response.Sent, t.response.ReportInterval, t.shared = sent, w.reportInterval, record.Shared
			if record.Drill != nil {
				t.drilled = new(record)
			}
			if a.Lease > 0 {
				left := float64(receipt.Add(a.Lease).Sub(l.instant())) / l.rate
				w.lease.add(record.Epoch, w.now+time.Duration(left))
			}
			return t, true
		}
	}
	return t, false
}
