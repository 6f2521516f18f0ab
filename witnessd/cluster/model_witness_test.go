package cluster_test

import (
	"slices"
	"strconv"
	"time"

	"github.com/witnessd/witnessd/internal/corosync/vote"
	"github.com/witnessd/witnessd/witnessd/cluster"
	"github.com/witnessd/witnessd/witnessd/pair"
)

const electionDelay = 700 * ms

// maxActions is far above what any schedule needs, and ends a livelock.
const maxActions = 2000

// witness is the Raft group: one record, and at most one leader whom a quorum confirms.
type witness struct {
	record      cluster.Record
	term        pair.Term
	leader      *leader // nil: no quorum
	deposed     *leader // still takes reports and proposes, but is never confirmed (rule R2)
	commitDelay time.Duration
	backoffEnd  time.Duration // until then the leader answers, but does not decide
	backup      cluster.Record
	backupTerm  pair.Term
	generation  uint64 // counts restores and removals
	ids         int

	actions int // commands and nudges
	facts   []pair.FactKind
}

type leader struct {
	watch   cluster.Watch
	record  cluster.Record
	pending *cluster.Command
	due     pair.Instant
}

func (w *world) newID() string {
	w.ids++
	return strconv.Itoa(w.ids)
}

func (w *world) instant() pair.Instant  { return pair.Instant(time.Minute + w.now) }
func (w *world) status() cluster.Status { return w.leader.watch.Status(w.record, w.instant()) }

func (w *world) addCluster() {
	w.record = cluster.New(pair.ID(w.newID()), "sales", nil)
	w.startLeader()
	for _, host := range []pair.HostID{"a", "b"} {
		w.request(cluster.AddNode{Host: host})
		w.commit(w.leader)
	}
}

func (w *world) startLeader() {
	w.log("witness: a leader starts in term %d", w.term)
	w.leader = &leader{watch: cluster.NewWatch(w.record, w.term, w.instant()), record: w.record}
}

// loseQuorum ends the leader's term. Its pending proposal is applied before the next term begins, or not in time.
func (w *world) loseQuorum(applyPending bool) {
	if l := w.leader; l != nil {
		if applyPending {
			w.commit(l)
		}
		w.leader, w.deposed = nil, l
		w.term++
	}
}

func (w *world) regainQuorum() {
	if w.leader == nil {
		w.startLeader()
	}
}

func (w *world) elect(applyPending bool) {
	w.loseQuorum(applyPending)
	w.after(electionDelay, w.regainQuorum)
}

func (w *world) repairWitness() {
	w.commitDelay = 5 * ms
	w.regainQuorum()
}

func (w *world) takeBackup() { w.backup, w.backupTerm = w.record, w.term }

// restore starts a new witness from the backup. It repeats the terms that came after the backup.
func (w *world) restore() {
	w.generation++
	w.record, w.term, w.deposed = w.backup.Restored(w.generation), w.backupTerm+1, nil
	w.startLeader()
}

// removeAndAdd replaces the cluster within one term. Its revisions begin again.
func (w *world) removeAndAdd() {
	if w.request(cluster.Remove{Force: true}) == pair.ReasonNone {
		w.commit(w.leader)
		w.generation++
		w.deposed = nil
		w.addCluster()
	}
}

// request returns the reason for which an operator's request is refused.
func (w *world) request(q cluster.Request) pair.Reason {
	if w.leader == nil {
		return pair.ReasonWitnessLost
	}
	c, refusal := w.leader.watch.HandleRequest(w.record, q, "admin", "", w.instant())
	if refusal != nil {
		return refusal.Reason
	}
	w.propose(w.leader, c)
	return pair.ReasonNone
}

func (w *world) force(off *machine) pair.Reason {
	return w.request(cluster.Force{HostOff: off.host, Epoch: w.record.Epoch})
}

// sendHeartbeat carries a report to the leader, and its answer back. The model assumes that no report stays in transit
// while an operator restores the witness or adds the cluster again.
func (w *world) sendHeartbeat(m *machine, rep cluster.Report, reply func(vote.Answer)) {
	generation := w.generation
	deliver := func() {
		if generation != w.generation {
			return
		}
		rep.Receipt = w.instant()
		l := w.leader
		if l == nil {
			l = w.deposed
		}
		l.watch.HandleReport(l.record, rep)
		w.decide(l)
		w.after(2*ms, func() {
			if l == w.leader {
				answer, _ := l.watch.Answer(l.record, rep.Host, rep.Incarnation, w.instant())
				w.transmit(m.link.answers, func() { reply(answer) })
				w.decide(l)
			}
		})
	}
	m.heartbeats = append(m.heartbeats, deliver)
	w.transmit(m.link.reports, deliver)
}

func (w *world) decide(l *leader) {
	if l != w.leader && l != w.deposed || w.now < w.backoffEnd {
		return
	}
	d := l.watch.Decide(l.record, w.instant())
	w.propose(l, d.Command)
	for _, m := range w.machines {
		if a := m.agent; slices.Contains(d.Nudge, m.host) {
			w.actions++
			w.transmit(m.link.answers, func() { a.after(0, a.scheduleReport) })
		}
	}
	if d.Due != 0 && d.Due != l.due {
		l.due = d.Due
		w.after(d.Due.Sub(w.instant()), func() { w.decide(l) })
	}
	if w.actions > maxActions {
		w.fail("livelock: more than %d commands and nudges", maxActions)
	}
}

func (w *world) propose(l *leader, c *cluster.Command) {
	if c == nil {
		return
	}
	w.actions++
	l.pending = c
	w.after(w.commitDelay, func() {
		switch {
		case l.pending != c:
		case l == w.leader:
			w.commit(l)
			w.decide(l)
		case l == w.deposed: // the node may lead again, and log the proposal in that term
			w.after(w.drawDelay(longDelay), func() {
				if l == w.deposed {
					w.apply(c)
				}
			})
		}
	})
}

// dropProposal tells the leader that its proposal will never be applied.
func (w *world) dropProposal() {
	if l := w.leader; l != nil {
		l.pending = nil
		l.watch.Settle()
		w.decide(l)
	}
}

func (w *world) commit(l *leader) {
	if l.pending != nil {
		w.apply(l.pending)
		l.pending = nil
		l.watch.Settle()
	}
}

func (w *world) apply(c *cluster.Command) {
	next, refusal := w.record.Apply(*c, w.term)
	if refusal != nil {
		return
	}
	w.log("witness: revision %v, holder %q, timeout %v %s %s", next.Revision, next.Holder, next.Timeout, c.Kind, c.Cause)
	if i := next.Index(c.Host); c.Kind == cluster.FactForced || c.Kind == cluster.FactVoteMoved && next.Handover == auto {
		w.machines[i].away = false
	}
	if c.Kind != "" {
		w.facts = append(w.facts, c.Kind)
	}
	w.record, w.usedAuto = next, w.usedAuto || next.Handover == auto
	if w.leader != nil {
		w.leader.record = next
	}
}
