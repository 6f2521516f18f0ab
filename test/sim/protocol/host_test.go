package protocol

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
	"github.com/witnessd/witnessd/test/sim/direct"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// host is one pair's part of a host: what the agent knows of the pair, and its database.
type host struct {
	*agent
	w        *world
	state    lease.State
	reported lease.Report // in the last heartbeat
	// managed means that the agent knows of a pair for its instance.
	managed bool
	letGo   bool // the pair was removed, along with its kernel rule
	// missedUpgrade means that the pair was upgraded while this host was not part of it, or left before its clone.
	missedUpgrade bool

	file  lease.File // on disk
	known bool
	mark  lease.Mark
	// answered means that the witness has answered in this boot. Like the mark, it survives a restart of the agent.
	answered bool

	db         *database
	fenceAt    lease.Instant // 0: none
	endless    bool
	timed      bool // the fence's timer runs
	replies    *lease.PartnerMessage
	promise    grant // the longest lease that it has granted as a mirror
	promisedTo string
	promisedAt time.Duration
	assumedEnd time.Duration  // of the promise that its agent's start has to assume (rule R7)
	released   protocol.Epoch // from which it last stepped down, even if its disk has gone back since
	releasedAt time.Duration
	// epochAtDecision is the epoch in its last report when the leader made its latest proposal.
	epochAtDecision protocol.Epoch

	part      part
	meter     lagMeter
	verdict   hosthealth.Verdict // the last that the agent was given
	mirrorLag lease.LagTracker
	settings  protocol.Revision // of the shared settings that it has applied
	idleUntil lease.Instant     // see checkNext
	// Send times of the last requests that the witness and the partner have answered since the agent started.
	witnessAnswered, partnerAnswered time.Duration

	// The result of the first rejoin in an epoch; see examine.
	examined    lineage.Examination
	foundNoLoss bool

	op       lease.Do
	opNumber int
	opEpoch  protocol.Epoch    // in which the last operation began
	fail     map[lease.Op]int  // how many of the next operations of a kind fail
	hang     map[lease.Op]bool // operations of these kinds hang
	slow     float64           // how many times longer than usual operations take
	// late reports whether a canceled or failed operation takes effect anyway; nil: never.
	late     func() bool
	sessions sessionFence
	// editReport, if set, changes the report that the witness receives.
	editReport func(*pair.Report)
	// killedByShutdown means that the database was running when the host's last orderly shutdown ended.
	killedByShutdown bool
}

func newHost(w *world, name string) *host {
	h := &host{agent: w.agentOf(name), w: w, slow: 1, fail: map[lease.Op]int{}, hang: map[lease.Op]bool{}}
	h.db = &database{h: h, run: 1, held: true, system: "x"}
	h.agent.parts = append(h.agent.parts, h)
	w.hosts[name] = h
	w.parts = append(w.parts, h)
	slices.SortFunc(w.parts, func(a, b *host) int { return strings.Compare(a.name, b.name) })
	return h
}

// handleAgentStart handles a start of the agent. The previous run's engine-level fence is gone, but its mark
// remains.
func (h *host) handleAgentStart() {
	h.op, h.part.report = lease.Do{}, pair.DrillReport{}
	if !h.kernel {
		h.fenceAt, h.endless = 0, false
	}
	h.managed = h.known
	if h.known {
		h.state, h.assumedEnd = lease.New(h.name, h.file, true, h.mark, h.now()), h.w.now+h.file.Longest
	}
	if h.answered {
		h.state = h.state.Answered()
	}
	h.state.Incarnation, h.meter, h.idleUntil = h.incarnation(), lagMeter{}, 0
	h.mirrorLag, h.foundNoLoss, h.verdict = lease.LagTracker{}, false, hosthealth.Verdict{}
	h.witnessAnswered, h.partnerAnswered = -time.Hour, -time.Hour
}

func (h *host) id() pair.HostID { return pair.HostID(h.name) }

// adoptPair starts managing a pair for which the agent has no epoch file.
func (h *host) adoptPair() {
	h.state = lease.New(h.name, lease.File{Pair: string(h.w.record.ID)}, false, lease.Mark{}, h.now())
	h.state.Incarnation, h.managed, h.letGo = h.incarnation(), true, false
	h.verdict = hosthealth.Verdict{}
}

// loseFile loses the epoch file; the agent notices at its next start.
func (h *host) loseFile() {
	h.file, h.known = lease.File{}, false
	h.w.logf("epoch file of %s lost", h.name)
}

// handleAnswer processes the witness's response.
func (h *host) handleAnswer(a answer) {
	switch {
	case h.isMuted():
		return
	case a.forget:
		h.forgetPair()
		return
	case a.refusal != nil:
		h.step(*a.refusal)
		return
	case !h.managed:
		h.adoptPair()
	}
	h.witnessAnswered = max(h.witnessAnswered, h.w.now-h.toWorldTime(h.now().Sub(a.response.Sent)))
	h.step(a.response)
	if a.shared != nil {
		h.settings = a.shared.Revision
	}
	if a.drilled != nil {
		h.runDrillTask(*a.drilled)
	}
}

// forgetPair drops a pair that no longer names this host.
func (h *host) forgetPair() {
	h.step(lease.Forget{Superseded: string(h.w.record.Primary) != h.name})
	h.file, h.known, h.mark, h.managed, h.letGo = lease.File{}, false, lease.Mark{}, false, true
}

// watchFence sets a timer for the end of the right. The timer depends on the agent's process for its own fence, but
// not at level kernel.
func (h *host) watchFence() {
	if h.timed || h.fenceAt == 0 || h.endless {
		return
	}
	h.timed = true
	wait := max(1, time.Duration(float64(h.fenceAt.Sub(h.now()))/h.rate))
	if !h.kernel {
		wait += durationOr(h.w.lag, 0)
	}
	h.w.after(wait, h.fireFence)
}

// fireFence ends service when the right ends.
func (h *host) fireFence() {
	h.timed = false
	switch {
	case h.fenceAt == 0 || h.endless:
		return
	case h.now() < h.fenceAt:
		h.watchFence()
		return
	case !h.kernel && (!h.alive || h.frozen):
		h.timed = true
		h.w.after(tick, h.fireFence)
		return
	}
	h.fenceAt = 0
	h.w.logf("%s: fence ends service", h.name)
	if h.kernel {
		h.db.cutOff()
	} else {
		h.db.kill()
	}
	if h.alive {
		h.receive(func() { h.step(lease.Fenced{Why: "right ran out"}) })
	}
}

func (h *host) step(ev lease.Event) {
	if !h.alive || !h.managed {
		return
	}
	var acts []lease.Action
	h.state, acts = lease.Step(h.state, ev, h.now())
	h.updateSessions()
	if h.w.sites {
		h.answered = h.state.WitnessAnswered()
		h.checkNext(ev, acts)
	}
	for _, a := range acts {
		switch a := a.(type) {
		case lease.Save:
			h.saveFile(a.File)
		case lease.Renew:
			h.mark = lease.Mark(a)
			h.fenceAt, h.endless = a.Until, a.Endless
			h.w.checkRenew(h, a)
			h.watchFence()
		case lease.Fence:
			h.w.logf("%s fences: %s", h.name, a.Why)
			h.fenceAt, h.mark, h.endless = 0, lease.Mark{}, false
			h.db.kill()
		case lease.Do:
			h.startOp(a)
		case lease.SendWitness:
			h.scheduleHeartbeat()
		case lease.SendPartner:
			h.schedulePartnerHeartbeats()
		case lease.ReplyPartner:
			msg := a.Message
			h.replies = &msg
		case lease.Note:
			h.w.logf("%s: %s", h.name, a.Text)
		}
	}
}

// saveFile writes the epoch file, which must never move backward (rule R7).
func (h *host) saveFile(f lease.File) {
	if h.known && (f.Epoch < h.file.Epoch || f.Revision < h.file.Revision || f.Released < h.file.Released) {
		h.w.violate("the epoch file of %s goes back from epoch %d revision %d to epoch %d revision %d", h.name,
			h.file.Epoch, h.file.Revision, f.Epoch, f.Revision)
	}
	if f.Released > h.file.Released {
		h.released, h.releasedAt = f.Released, h.w.now
	}
	if f.Released > 0 {
		h.w.recordRelease(f.Released, f.ReleasedEverything)
		for _, p := range h.w.parts {
			if p.promisedTo == h.name && p.promise.epoch <= f.Released {
				p.promise.until = 0 // only the promises so far: a reverted host can get another
			}
		}
	}
	h.file, h.known = f, true
}

// report returns the agent's report, even if it knows of no pair.
func (h *host) report() lease.Report {
	if h.managed {
		return h.state.Report(h.now())
	}
	return lease.Report{Engine: h.db.observeState()}
}

// observe runs a health check, and adds what the agent measures.
func (h *host) observe() lease.Observation {
	e := h.db.observeState()
	e.Lacks, e.LacksMore = h.mirrorLag.AddSample(&e, observeInterval)
	return e
}

// opDuration returns how long an operation takes on a fast engine.
func opDuration(op lease.Op) time.Duration {
	switch op {
	case lease.OpPromote:
		return 150 * time.Millisecond
	case lease.OpFollow, lease.OpTask:
		return 300 * time.Millisecond
	case lease.OpHandOver:
		return 200 * time.Millisecond
	case lease.OpHold, lease.OpStop:
		return 20 * time.Millisecond
	default:
		return 10 * time.Millisecond
	}
}

// startOp cancels the running operation and starts the next.
func (h *host) startOp(do lease.Do) {
	h.cancelOp()
	h.op, h.opEpoch = do, h.file.Epoch
	if do.Op == lease.OpNone {
		return
	}
	number, start, peer := h.opNumber, h.start, do.Peer.Host
	h.w.logf("%s: %v begins", h.name, do.Op)
	h.w.checkFollow(h, do)
	current := func() bool { return h.start == start && h.opNumber == number }
	var finish func()
	finish = func() {
		switch {
		case !current():
			return
		case h.frozen || h.hang[do.Op] || h.db.opBlocked(do.Op, peer):
			h.w.after(tick, finish)
			return
		}
		h.opNumber++
		h.op = lease.Do{}
		h.step(h.finishOp(do))
	}
	length := time.Duration(h.slow * h.w.engineTime() * float64(opDuration(do.Op)))
	length += h.db.disk.delay(do.Op)
	h.w.after(length/2, func() {
		if current() {
			h.db.beginOp(do)
		}
	})
	if do.Task.Kind == protocol.TaskReclone {
		length += h.db.cloneTime
	}
	h.w.after(length, finish)
}

func (h *host) finishOp(do lease.Do) lease.EngineDone {
	done := lease.EngineDone{Op: do.Op, ID: do.ID}
	if h.fail[do.Op] > 0 {
		h.fail[do.Op]--
		done.Err = "it failed"
		if h.late != nil && h.late() {
			h.db.executeOp(do)
		}
		return done
	}
	done.Err, done.Everything, done.Foreign = h.db.executeOp(do)
	done.Older, done.KeepsCommits = done.Err == failedOlder, done.Err == failedKeeps
	done.Engine = h.observe()
	if h.db.hung {
		done.Err = "the database does not answer"
	}
	return done
}

// cancelOp cancels the running operation, which may still take effect.
func (h *host) cancelOp() {
	h.opNumber++
	op := h.op
	h.op = lease.Do{}
	if op.Op == lease.OpNone || h.late == nil || !h.late() || h.db.opBlocked(op.Op, op.Peer.Host) {
		return
	}
	h.db.executeOp(op)
}

func (h *host) witnessResponse(r *pair.Record, l *leader, a pair.Answer) lease.WitnessResponse {
	msg := direct.Answer(h.name, *r, l.term, a, l.watch.Released)
	msg.MirrorDrained, msg.Restart = h.w.mirrorDrained(r), r.RestartOf(h.id())
	return msg
}

// convertReport converts a report to the leader's type.
func (h *host) convertReport(r lease.Report) pair.Report {
	from := direct.Sender{Host: h.name, Start: h.startName, Incarnation: h.incarnation(), Sequence: h.sequence,
		Member: pair.Member{Host: pair.HostID(h.name), Instance: "db", Engine: "world", SystemID: r.Engine.SystemID,
			LinkAddress: h.linkAddress, ServiceAddress: "db"}, TermHeard: h.termHeard}
	report := direct.Report(from, r)
	report.Address, report.Shared.Revision = h.address, h.settings
	report.Examination = h.examination()
	if r.Engine.Began != 0 {
		report.Shown = h.w.now - h.toWorldTime(h.now().Sub(r.Engine.Began)) // see observedAt
	}
	if o := h.state.Task(); (o.Kind == protocol.TaskCheck || o.Kind == protocol.TaskPrepare) && !h.db.checkHangs {
		report.Task = protocol.TaskResult{Order: o, Err: h.db.taskFailures[protocol.TaskCheck]}
	}
	if h.w.fleet != nil {
		report.Drill, report.Member.Place = h.part.report, pair.Place("site="+cmp.Or(h.site, h.name))
	}
	if h.w.sites {
		h.addReplicaFields(&report)
	}
	if h.editReport != nil {
		h.editReport(&report)
	}
	return report
}

// crash kills the database process and notifies the agent.
func (h *host) crash() { h.exitDatabase(lease.EngineExited{Reason: "killed"}) }

// stopByHand models an operator who stops the database with its own tools.
func (h *host) stopByHand() { h.exitDatabase(lease.EngineExited{Reason: "ended", Stopped: true}) }

func (h *host) exitDatabase(exit lease.EngineExited) {
	exit.Run = strconv.Itoa(h.db.run)
	h.db.kill()
	h.w.logf("database of %s %s", h.name, exit.Reason)
	start := h.start
	h.w.after(time.Millisecond, func() {
		if h.start == start && h.alive {
			h.receive(func() { h.step(exit) })
		}
	})
}
