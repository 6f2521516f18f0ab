package cluster_test

import (
	"time"

	"github.com/witnessd/witnessd/internal/corosync/vote"
	"github.com/witnessd/witnessd/witnessd/cluster"
)

// longDelay is the longest time for which a message or a proposal is in transit. It exceeds a lease.
const longDelay = 7 * second

// link is the network between an agent and the witness.
type link struct{ reports, answers path }

// path is one direction of a link.
type path struct {
	cut   bool
	delay time.Duration
	flaky bool // loses, duplicates and reorders
}

func (w *world) transmit(p path, deliver func()) {
	switch {
	case p.cut:
	case p.flaky:
		for range w.random.IntN(3) {
			w.after(ms+w.drawDelay(longDelay>>(2*w.random.IntN(4))), deliver)
		}
	default:
		w.after(2*ms+p.delay, deliver)
	}
}

// ballot is a vote that was sent to the client.
type ballot struct {
	sequence int
	ring     vote.Ring
	vote     vote.Vote
}

// agent does for the Voter what its documentation asks of an owner.
type agent struct {
	process
	voter     vote.Voter
	conn      *connection
	sent      ballot
	start     string
	sequence  uint64
	reported  vote.Report
	reportDue bool
	timerAt   vote.Instant // 0: no timer is set
}

func (m *machine) startAgent() {
	a := &agent{process: process{m: m}, start: m.w.newID()}
	m.agent, a.voter = a, vote.NewVoter(m.timeout, a.now())
	a.after(m.w.drawDelay(100*ms), a.repeatReport)
}

func (a *agent) now() vote.Instant { return vote.Instant(float64(time.Hour+a.m.w.now) * a.m.clockRate) }

func (a *agent) kill() {
	a.dead, a.m.w.disturbed = true, true
	c := a.m.client
	c.after(localDelay, func() {
		if c.conn != nil && c.conn.agent == a {
			c.reconnect()
		}
	})
}

// restart begins a new run with the connection and the Voter of the old one.
func (a *agent) restart() {
	a.freeze()
	a.start, a.sequence = a.m.w.newID(), 0
	a.m.w.after(300*ms, a.thaw)
}

func (a *agent) handleView(conn *connection, view vote.View) {
	a.conn = conn
	a.voter.HandleMessage(view, a.now())
	a.flush()
}

func (a *agent) handleConfirmation(b ballot) {
	if b == a.sent {
		a.voter.HandleConfirmation(b.ring, b.vote)
		a.flush()
	}
}

func (a *agent) handleClose() {
	a.conn, a.sent.vote = nil, vote.Wait
	a.voter.HandleDisconnect(a.now())
	a.flush()
}

// flush sends what has changed to the client and to the witness, and sets the timer.
func (a *agent) flush() {
	v := &a.voter
	if conn := a.conn; conn != nil && v.Vote != vote.Wait && (v.Vote != a.sent.vote || v.View.Ring != a.sent.ring) {
		b := ballot{a.sent.sequence + 1, v.View.Ring, v.Vote}
		a.sent = b
		conn.client.after(localDelay, func() { conn.client.handleVote(conn, b) })
	}
	if end, ok := v.Deadline(); ok && (a.timerAt == 0 || end < a.timerAt) {
		a.timerAt = end
		a.after(time.Duration(max(0, end-a.now())), func() {
			if a.timerAt == end {
				a.timerAt = 0
				v.Tick(a.now())
				a.flush()
			}
		})
	}
	if r, last := v.Report(a.now()), &a.reported; r.Ring != last.Ring || r.Vote != last.Vote || r.Client != last.Client ||
		r.Confirmed != last.Confirmed || r.Revision != last.Revision || r.Release != last.Release ||
		r.Quorate != last.Quorate || r.Heuristics != last.Heuristics || r.Permanent != last.Permanent {
		a.scheduleReport()
	}
}

func (a *agent) repeatReport() {
	a.scheduleReport()
	a.after(a.voter.View.Timeout.ReportInterval(), a.repeatReport)
}

func (a *agent) scheduleReport() {
	if !a.reportDue {
		a.reportDue = true
		a.after(0, a.sendReport)
	}
}

func (a *agent) sendReport() {
	m, sent, start := a.m, a.now(), a.start
	a.sequence++
	a.reported, a.reportDue = a.voter.Report(sent), false
	rep := cluster.Report{Report: a.reported, Host: m.host, Incarnation: m.incarnation, Start: start, Sequence: a.sequence}
	m.w.sendHeartbeat(m, rep, func(answer vote.Answer) {
		a.after(0, func() {
			if a.start == start {
				a.voter.HandleAnswer(answer, sent, a.now())
				a.flush()
			}
		})
	})
}
