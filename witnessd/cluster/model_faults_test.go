package cluster_test

import (
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/corosync/vote"
	"github.com/witnessd/witnessd/witnessd/cluster"
)

// fault is one step of a schedule: a fault, its end, or an operator's action.
type fault struct {
	name string
	do   func(*world)
}

func (w *world) inject(f fault) {
	w.log("--- %s", f.name)
	f.do(w)
}

// onEither returns a fault for each node. It does nothing to a node that is off.
func onEither(name string, do func(*machine)) (faults []fault) {
	for i, host := range []string{"a", "b"} {
		faults = append(faults, fault{host + ": " + name, func(w *world) {
			if m := w.machines[i]; m.isOn() {
				do(m)
			}
		}})
	}
	return faults
}

var ringFaults = []fault{
	{"split", func(w *world) { w.split(0, 0) }},
	{"split, a notices first", func(w *world) { w.split(0, w.drawDelay(2*tokenDelay)) }},
	{"split, b notices first", func(w *world) { w.split(w.drawDelay(2*tokenDelay), 0) }},
	{"the holder is isolated", (*world).isolateHolder},
	{"rejoin", (*world).rejoin},
	{"brief rejoin", func(w *world) {
		w.rejoin()
		w.run(joinDelay + w.drawDelay(30*ms))
		w.split(0, 0)
	}},
}

var repairs = []fault{
	{"a: repair", func(w *world) { w.a.repair() }},
	{"b: repair", func(w *world) { w.b.repair() }},
	{"witness: repair", (*world).repairWitness},
}

var networkFaults = slices.Concat(
	onEither("cut off from the witness", (*machine).cutOff),
	onEither("answers are lost", func(m *machine) { m.link.answers.cut = true }),
	onEither("reports are late", func(m *machine) { m.link.reports.delay = m.w.drawDelay(longDelay) }),
	onEither("answers are late", func(m *machine) { m.link.answers.delay = m.w.drawDelay(longDelay) }),
	onEither("flaky link", func(m *machine) { m.link = link{path{flaky: true}, path{flaky: true}} }),
	[]fault{
		{"election, the proposal survives", func(w *world) { w.elect(true) }},
		{"election, the proposal is late", func(w *world) { w.elect(false) }},
		{"election, old reports arrive first", (*world).replayReports},
		{"no Raft quorum", func(w *world) { w.loseQuorum(false) }},
		{"slow commits", func(w *world) { w.commitDelay = w.drawDelay(longDelay) }},
		{"the leader backs off", func(w *world) { w.backoffEnd = w.now + w.drawDelay(longDelay) }},
		{"the proposal fails", (*world).dropProposal},
	},
)

var machineFaults = slices.Concat(
	onEither("crash", (*machine).crash),
	onEither("reboot", (*machine).reboot),
	onEither("reinstall", (*machine).reinstall),
	onEither("corosync restarts", (*machine).restartCorosync),
	onEither("heuristics fail", func(m *machine) { m.setHeuristics(vote.HeuristicsFail) }),
	onEither("heuristics pass", func(m *machine) { m.setHeuristics(vote.HeuristicsPass) }),
	onEither("slow heuristics", func(m *machine) { m.heuristicsDelay = time.Duration(m.timeout) / 2 }),
)

var processFaults = slices.Concat(
	onEither("qdevice is killed", func(m *machine) { m.client.kill() }),
	onEither("qdevice freezes", func(m *machine) { m.client.freeze() }),
	onEither("the agent is killed", func(m *machine) { m.agent.kill() }),
	onEither("the agent freezes", func(m *machine) { m.agent.freeze() }),
	onEither("the agent restarts with its state", func(m *machine) { m.agent.restart() }),
	onEither("the agent restarts without state", func(m *machine) {
		m.agent.kill()
		m.startAgent()
	}),
)

var operatorActions = slices.Concat(
	onEither("longer timeout", func(m *machine) { m.setTimeout(10 * second) }),
	onEither("shorter timeout", func(m *machine) { m.setTimeout(2 * second) }),
	onEither("powered off, and the vote is forced", func(m *machine) {
		m.crash()
		m.w.run(tokenDelay + second)
		m.w.force(m)
	}),
	[]fault{
		{"the other handover", func(w *world) { w.request(cluster.Set{Handover: new(auto - w.record.Handover)}) }},
		{"backup", (*world).takeBackup},
		{"restore", (*world).restore},
		{"remove and add again", (*world).removeAndAdd},
	},
)

var allFaults = slices.Concat(ringFaults, repairs, networkFaults, machineFaults, processFaults, operatorActions)

// isolateHolder invites the witness to grant a second vote, and waits until it could have.
func (w *world) isolateHolder() {
	for _, m := range w.machines {
		if m.countsAlone() {
			m.cutOff()
		}
	}
	w.split(0, 0)
	w.run(14 * second)
}

// replayReports gives a new leader a duplicate of one of each machine's last 20 reports.
func (w *world) replayReports() {
	w.loseQuorum(false)
	w.regainQuorum()
	for _, m := range w.machines {
		if i := len(m.heartbeats) - 1 - w.random.IntN(20); i >= 0 {
			m.heartbeats[i]()
		}
	}
}

func (m *machine) cutOff() { m.link = link{path{cut: true}, path{cut: true}} }

func (m *machine) reboot() {
	m.crash()
	m.boot()
}

func (m *machine) reinstall() {
	m.crash()
	m.ring, m.w.lostRings = vote.Ring{}, true
	m.boot()
}

func (m *machine) restartCorosync() {
	m.killCorosync()
	m.startCorosync()
}

// clone boots a copy of the machine's disk, which reaches the witness but not the other node.
func (m *machine) clone() *machine {
	c := m.w.addMachine(m.host, m.id)
	c.ring, c.timeout, m.w.disturbed = m.ring, m.timeout, true
	c.boot()
	return c
}

func (m *machine) setHeuristics(result vote.Heuristics) {
	m.heuristics = result
	c := m.client
	c.after(0, func() {
		c.view.Heuristics = result
		c.sendView()
	})
}

func (m *machine) setTimeout(timeout time.Duration) {
	m.client.stop()
	m.timeout = vote.Timeout(timeout)
	m.w.longestTimeout = max(m.w.longestTimeout, m.timeout)
	m.startClient()
}

// repair ends all faults of a machine and of its link to the witness.
func (m *machine) repair() {
	m.link, m.heuristicsDelay = link{}, 0
	m.boot()
	if c := m.client; c.frozen && !c.dead {
		m.staleAckEnd = m.w.now + m.timeout.Overrun() + m.timeout.Guard()
	}
	m.client.thaw()
	m.agent.thaw()
	if m.agent.dead {
		m.startAgent()
	}
	if m.client.dead {
		m.startClient()
	}
}
