package cluster_test

import (
	"time"

	"github.com/witnessd/witnessd/internal/corosync/vote"
	"github.com/witnessd/witnessd/witnessd/pair"
)

const (
	tokenDelay = 6 * second // until corosync has formed a ring without a lost partner
	joinDelay  = 200 * ms
	localDelay = ms // between two processes of a machine
)

// machine is a cluster node with its corosync.
type machine struct {
	w           *world
	host        pair.HostID
	id          uint32
	incarnation string // empty: off
	clockRate   float64
	link        link     // to the witness
	heartbeats  []func() // each delivers one that was sent
	client      *client
	agent       *agent

	timeout         vote.Timeout
	preferred       uint32
	heuristics      vote.Heuristics
	heuristicsDelay time.Duration // they run in each new ring before the client reports it

	ring        vote.Ring // corosync keeps the number on disk
	joined      bool
	counts      bool // the client's last poll was an ACK for this ring
	deviceAlive bool
	deviceTimer int // identifies the running timer
	quorate     bool

	quorumLosses int
	staleAckEnd  time.Duration // until when corosync may count what a thawed client repeats
	away         bool          // the partner has had the vote alone since the last ring of both
}

func (w *world) addMachine(host pair.HostID, id uint32) *machine {
	m := &machine{w: w, host: host, id: id, timeout: vote.DefaultTimeout, preferred: 1}
	m.clockRate = []float64{0.99, 1.01}[w.random.IntN(2)] // the limits of the guarantee
	w.machines = append(w.machines, m)
	return m
}

func (m *machine) String() string {
	if m != m.w.a && m != m.w.b {
		return "the clone of " + string(m.host)
	}
	return string(m.host)
}

func (m *machine) partner() *machine { return m.w.machines[2-m.id] }
func (m *machine) isOn() bool        { return m.incarnation != "" }
func (m *machine) countsAlone() bool { return m.counts && !m.joined }

func (m *machine) boot() {
	if !m.isOn() {
		m.incarnation = m.w.newID()
		m.startAgent()
		m.startCorosync()
	}
}

func (m *machine) crash() {
	if m.isOn() {
		m.w.log("%s is off", m)
		m.incarnation, m.agent.dead = "", true
		m.killCorosync()
	}
}

func (m *machine) startCorosync() {
	m.enterRing(vote.Ring{Node: m.id, Number: m.ring.Number + 4}, false)
	m.startClient()
	m.w.after(joinDelay, m.w.formRing)
}

func (m *machine) killCorosync() {
	m.client.exit()
	if m.joined {
		m.partner().noticeLoss(tokenDelay)
	}
	m.joined, m.counts, m.quorate, m.deviceAlive = false, false, false, false
	m.deviceTimer++
}

// split cuts the nodes apart. Each notices after its own delay.
func (w *world) split(delayA, delayB time.Duration) {
	w.linked = false
	w.a.noticeLoss(delayA)
	w.b.noticeLoss(delayB)
}

func (w *world) rejoin() {
	if !w.linked {
		w.linked = true
		w.after(joinDelay, w.formRing)
	}
}

// formRing joins the nodes if it can. A ring of both needs both, but their clients report it at different times.
func (w *world) formRing() {
	if w.linked && w.a.isOn() && w.b.isOn() {
		ring := vote.Ring{Node: 1, Number: max(w.a.ring.Number, w.b.ring.Number) + 4}
		w.a.enterRing(ring, true)
		w.b.enterRing(ring, true)
		w.a.away, w.b.away = false, false
	}
}

func (m *machine) noticeLoss(delay time.Duration) {
	ring, incarnation := m.ring, m.incarnation
	m.w.after(delay, func() {
		if m.joined && m.ring == ring && m.incarnation == incarnation {
			m.enterRing(vote.Ring{Node: m.id, Number: ring.Number + 4}, false)
		}
	})
}

// enterRing keeps the former quorum state until a live device has polled for the new ring, or sync_timeout has passed.
func (m *machine) enterRing(ring vote.Ring, joined bool) {
	m.w.log("%s: ring %s, joined: %t", m, ring, joined)
	m.ring, m.joined, m.counts = ring, joined, false
	if c := m.client; c != nil {
		c.after(localDelay, func() { c.handleRing(ring, joined) })
	}
	if m.deviceAlive {
		m.startDeviceTimer(5 * time.Duration(m.timeout))
	} else {
		m.countVote(false)
	}
}

// handlePoll takes the client's vote, which corosync ignores unless it is for the current ring.
func (m *machine) handlePoll(ring vote.Ring, ack bool) {
	if ring == m.ring {
		m.deviceAlive = true
		m.startDeviceTimer(time.Duration(m.timeout))
		m.countVote(ack)
	}
}

func (m *machine) startDeviceTimer(d time.Duration) {
	m.deviceTimer++
	timer := m.deviceTimer
	m.w.after(time.Duration(float64(d)/m.clockRate), func() {
		if m.deviceTimer == timer {
			m.dropDevice()
		}
	})
}

func (m *machine) dropDevice() {
	m.deviceAlive = false
	m.countVote(false)
}

func (m *machine) countVote(counts bool) {
	quorate := m.joined || counts
	if counts != m.counts || quorate != m.quorate {
		m.w.log("%s: counts the vote: %t, quorate: %t", m, counts, quorate)
	}
	if m.counts = counts; counts {
		m.w.checkSafety(m)
	}
	if quorate == m.quorate {
		return
	}
	if m.quorate = quorate; !quorate {
		m.quorumLosses++
	}
	c := m.client
	c.after(localDelay, func() {
		c.view.Quorate = quorate
		c.sendView()
	})
}

// client is corosync-qdevice with the ffsplit algorithm.
type client struct {
	process
	conn *connection // nil: not connected
	ring vote.Ring   // corosync's latest; polls pause until the view has it too
	view vote.View
	vote vote.Vote
}

// connection is a client's connection to its agent. It neither loses nor reorders messages.
type connection struct {
	client      *client
	agent       *agent
	echoPending bool
}

func (m *machine) startClient() {
	c := &client{process: process{m: m}, ring: m.ring, vote: vote.Wait, view: vote.View{
		ClusterName: "corosync", NodeID: m.id, Timeout: m.timeout, Preferred: m.preferred, Configured: 2, Quorate: m.quorate,
	}}
	m.client = c
	c.setRing(m.ring, m.joined)
	c.after(50*ms, c.connect)
	c.repeatPoll()
}

func (c *client) setRing(ring vote.Ring, joined bool) {
	c.view.Ring, c.view.Members, c.view.Heuristics = ring, []uint32{c.m.id}, c.m.heuristics
	if joined {
		c.view.Members = []uint32{1, 2}
	}
}

func (c *client) handleRing(ring vote.Ring, joined bool) {
	c.ring = ring
	c.after(c.m.heuristicsDelay, func() {
		if c.ring != ring {
			return
		}
		if c.setRing(ring, joined); c.conn != nil {
			c.vote = vote.Wait
		}
		c.sendView()
	})
}

func (c *client) repeatPoll() {
	c.poll()
	c.after(time.Duration(c.view.Timeout)/2, c.repeatPoll)
}

func (c *client) poll() {
	if c.vote != vote.Wait && c.ring == c.view.Ring {
		c.m.handlePoll(c.ring, c.vote == vote.Yes)
	}
}

func (c *client) connect() {
	if a := c.m.agent; a.dead || a.frozen {
		c.reconnect()
		return
	}
	c.conn, c.vote = &connection{client: c, agent: c.m.agent}, vote.Wait
	c.repeatEcho(c.conn)
}

// reconnect casts a NACK, as the client does whenever a connection ends or fails.
func (c *client) reconnect() {
	c.vote = vote.No
	c.m.handlePoll(c.ring, false)
	c.closeConnection()
	c.after(10*ms+c.m.w.drawDelay(time.Duration(c.view.Timeout)*45/100), c.connect)
}

func (c *client) closeConnection() {
	if conn := c.conn; conn != nil {
		c.conn = nil
		conn.agent.after(localDelay, conn.agent.handleClose)
	}
}

func (c *client) repeatEcho(conn *connection) {
	switch {
	case c.conn != conn:
	case conn.echoPending:
		c.reconnect()
	default:
		conn.echoPending = true
		c.sendView()
		conn.agent.after(localDelay, func() { c.after(localDelay, func() { conn.echoPending = false }) })
		c.after(c.view.Timeout.EchoInterval(), func() { c.repeatEcho(conn) })
	}
}

func (c *client) sendView() {
	if conn, view := c.conn, c.view; conn != nil {
		conn.agent.after(localDelay, func() { conn.agent.handleView(conn, view) })
	}
}

// handleVote ignores a vote for another ring, but confirms every one.
func (c *client) handleVote(conn *connection, b ballot) {
	if c.conn != conn {
		return
	}
	if b.ring == c.view.Ring {
		c.vote = b.vote
		c.poll()
	}
	conn.agent.after(localDelay, func() { conn.agent.handleConfirmation(b) })
}

// stop ends the client in order: it tells corosync first.
func (c *client) stop() {
	c.m.dropDevice()
	c.kill()
}

func (c *client) kill() {
	c.m.w.disturbed = true
	c.exit()
}

func (c *client) exit() {
	c.dead = true
	c.closeConnection()
}
