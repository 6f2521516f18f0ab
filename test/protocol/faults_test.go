package protocol

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// kind is a fault generator with its relative weight.
type kind struct {
	weight int
	draw   func(s *schedule, r *rand.Rand) fault
}

// burst is a period in which one direction of a link loses most messages.
type burst struct {
	from, to string // empty: any
	percent  int
	until    time.Duration
}

// drawFault draws a fault from the theme or from the common faults.
func (s *schedule) drawFault(r *rand.Rand) fault {
	if s.pairs[0].sites && r.IntN(3) == 0 {
		return drawWeighted(s, siteFaults(), r)
	}
	tables := map[theme][][]kind{
		plain: nil, engines: {engineThemeFaults()}, changes: {changeThemeFaults()}, restores: {restoreThemeFaults()},
		enginesChanges: {engineThemeFaults(), changeThemeFaults()}, enginesRestores: {engineThemeFaults(), restoreThemeFaults()},
	}[s.about]
	if len(tables) > 0 && r.IntN(5) < 1+len(tables) {
		return drawWeighted(s, tables[r.IntN(len(tables))], r)
	}
	return drawWeighted(s, commonFaults(), r)
}

func drawWeighted(s *schedule, kinds []kind, r *rand.Rand) fault {
	sum := 0
	for _, k := range kinds {
		sum += k.weight
	}
	n := r.IntN(sum)
	for _, k := range kinds {
		if n -= k.weight; n < 0 {
			return k.draw(s, r)
		}
	}
	panic("unreachable")
}

func (s *schedule) anyAgent(r *rand.Rand) *agent { return s.agents[r.IntN(len(s.agents))] }

func (s *schedule) anyPair(r *rand.Rand) *world { return s.pairs[r.IntN(len(s.pairs))] }

func (s *schedule) anyLink(r *rand.Rand) (from, to string) {
	peers := append(s.hostNames(), "w")
	x := r.IntN(len(peers))
	y := (x + 1 + r.IntN(len(peers)-1)) % len(peers)
	return peers[x], peers[y]
}

// anyPart picks one host of one pair.
func (s *schedule) anyPart(r *rand.Rand) *host {
	w := s.anyPair(r)
	return w.parts[r.IntN(len(w.parts))]
}

func randomMillis(r *rand.Rand, from, to int) time.Duration {
	return time.Duration(from+r.IntN(to-from)) * time.Millisecond
}

// commonFaults returns the faults of every schedule.
func commonFaults() []kind {
	return []kind{
		{8, cutLink}, {9, healLink}, {4, burstOnLink}, {2, isolateAnyHost}, {5, isolatePrimary},
		{3, loseHost}, {9, reviveAgent}, {3, killAgent}, {4, freezeAgent}, {7, restartAgent}, {2, suspendHost}, {2, restartHost},
		{3, rebootHost}, {3, crashDatabase}, {2, restartDatabase},
		{4, cloneHost},
		{2, loseWitness}, {6, electAnother}, {5, pauseLeader},
		{3, askSwitchover}, {4, askMode}, {3, askForced},
	}
}

func cutLink(s *schedule, r *rand.Rand) fault {
	from, to := s.anyLink(r)
	return fault{what: "cut " + from + ">" + to, do: func(s *schedule) { s.cuts[from+">"+to] = true }}
}

func healLink(s *schedule, r *rand.Rand) fault {
	from, to := s.anyLink(r)
	if r.IntN(4) == 0 {
		return fault{what: "heal all links", do: func(s *schedule) { clear(s.cuts) }}
	}
	return fault{what: "heal " + from + "-" + to, do: func(s *schedule) { s.heal(from, to) }}
}

func burstOnLink(s *schedule, r *rand.Rand) fault {
	b := burst{percent: 30 + r.IntN(60)}
	b.from, b.to = s.anyLink(r)
	length := randomMillis(r, 500, 6000)
	switch r.IntN(6) {
	case 0:
		b.from = ""
	case 1:
		b.to = ""
	}
	what := fmt.Sprintf("lose %d %% from %q to %q for %v", b.percent, b.from, b.to, length)
	return fault{what: what, do: func(s *schedule) {
		b.until = s.now + length
		s.bursts = append(s.bursts, b)
	}}
}

// dropsMessage reports whether a message is lost in a burst.
func (s *schedule) dropsMessage(from, to string) bool {
	for _, b := range s.bursts {
		hit := (b.from == "" || b.from == from) && (b.to == "" || b.to == to)
		if hit && s.now < b.until && s.r.IntN(100) < b.percent {
			return true
		}
	}
	return false
}

// isolateAnyHost cuts a host from all others, for a while.
func isolateAnyHost(s *schedule, r *rand.Rand) fault {
	a, length := s.anyAgent(r), randomMillis(r, 500, 10_000)
	return fault{what: fmt.Sprintf("isolate %s for %v", a.name, length), do: func(s *schedule) {
		s.isolateHost(a.name, "", length)
	}}
}

// isolatePrimary cuts a pair's primary off for about one lease, so that it returns just as the others decide.
// Sometimes it still reaches the mirror or the witness.
func isolatePrimary(s *schedule, r *rand.Rand) fault {
	w, but := s.anyPair(r), r.IntN(4)
	late := randomMillis(r, 0, 2000) - 700*time.Millisecond
	what := fmt.Sprintf("isolate primary of %s for one lease and %v", w.record.Name, late)
	return fault{what: what, do: func(s *schedule) {
		friend := ""
		switch but {
		case 0:
			friend = "w"
		case 1:
			friend = string(w.record.Mirror)
		}
		s.isolateHost(string(w.record.Primary), friend, w.record.Policy.Lease+late)
	}}
}

// isolateHost cuts all of a host's links except the one to friend.
func (s *schedule) isolateHost(host, friend string, length time.Duration) {
	each := func(do func(x, y string)) {
		for _, other := range append(s.hostNames(), "w") {
			if other != host && other != friend {
				do(host, other)
			}
		}
	}
	each(s.cut)
	s.after(length, func() { each(s.heal) })
}

func loseHost(s *schedule, r *rand.Rand) fault {
	a := s.anyAgent(r)
	return fault{what: "lose host " + a.name, do: func(*schedule) { a.powerOff() }}
}

// reviveAgent starts a dead agent or resumes a frozen one.
func reviveAgent(s *schedule, r *rand.Rand) fault {
	a := s.anyAgent(r)
	return fault{what: "revive " + a.name, do: func(s *schedule) {
		switch {
		case a.alive:
			a.thaw()
		case !s.keepOff(a):
			a.boot()
		}
	}}
}

// keepOff reports whether an operator has confirmed that the host is off and still keeps it off.
func (s *schedule) keepOff(a *agent) bool {
	w := s.off[a.name]
	return w != nil && w.record.Procedure != nil && w.record.Procedure.HostOff == pair.HostID(a.name)
}

// killAgent leaves the databases to the fence, so it applies only where the fence is independent of the agent.
func killAgent(s *schedule, r *rand.Rand) fault {
	a := s.anyAgent(r)
	return fault{what: "kill agent of " + a.name, do: func(*schedule) {
		if a.kernel {
			a.killAgent()
		}
	}}
}

func freezeAgent(s *schedule, r *rand.Rand) fault {
	a := s.anyAgent(r)
	return fault{what: "freeze agent of " + a.name, do: func(*schedule) {
		if a.kernel {
			a.freeze()
		}
	}}
}

func restartAgent(s *schedule, r *rand.Rand) fault {
	a := s.anyAgent(r)
	return fault{what: "restart agent of " + a.name, do: func(*schedule) { a.restart() }}
}

// restart restarts a running agent. If the fence depends on the agent, the databases are killed too.
func (a *agent) restart() {
	switch {
	case !a.alive:
		return
	case a.kernel:
		a.killAgent()
	default:
		a.powerOff()
	}
	a.boot()
}

// suspendHost suspends a whole host for a while, as a hypervisor does; its clock keeps running.
func suspendHost(s *schedule, r *rand.Rand) fault {
	a, length := s.anyAgent(r), randomMillis(r, 200, 8000)
	hang := func(yes bool) {
		for _, h := range a.parts {
			h.db.hung = yes && h.db.running
		}
	}
	return fault{what: fmt.Sprintf("host %s stands still for %v", a.name, length), do: func(s *schedule) {
		if a.kernel && a.alive {
			a.freeze()
			hang(true)
			s.after(length, func() { hang(false); a.thaw() })
		}
	}}
}

func restartHost(s *schedule, r *rand.Rand) fault {
	a, length := s.anyAgent(r), randomMillis(r, 100, 5000)
	return fault{what: fmt.Sprintf("host %s restarts in %v", a.name, length), do: func(s *schedule) {
		a.powerOff()
		start := a.start
		s.after(length, func() {
			if a.start == start && !s.keepOff(a) {
				a.boot()
			}
		})
	}}
}

func crashDatabase(s *schedule, r *rand.Rand) fault {
	h := s.anyPart(r)
	return fault{what: "kill database of " + databaseName(h), do: func(*schedule) { h.crash() }}
}

// restartDatabase models a restart from outside the agent. The database comes up read-only.
func restartDatabase(s *schedule, r *rand.Rand) fault {
	h, length, quiet := s.anyPart(r), randomMillis(r, 5, 3000), r.IntN(2) == 0
	what := fmt.Sprintf("database of %s restarts in %v", databaseName(h), length)
	return fault{what: what, do: func(s *schedule) {
		if !h.db.running {
			return
		}
		if quiet {
			h.db.kill()
		} else {
			h.crash()
		}
		run := h.db.run
		s.after(length, func() {
			if h.db.run == run && !h.db.running && h.db.data {
				h.db.run++
				h.db.running = true
			}
		})
	}}
}

func loseWitness(*schedule, *rand.Rand) fault {
	return fault{what: "lose witness", do: func(s *schedule) { s.loseWitness() }}
}

func electAnother(_ *schedule, r *rand.Rand) fault {
	d := randomMillis(r, 0, 1000)
	return fault{what: fmt.Sprintf("new leader in %v", d), do: func(s *schedule) { s.electLeader(d) }}
}

// pauseLeader freezes the leader's node; often another one is elected meanwhile, which it learns late.
func pauseLeader(_ *schedule, r *rand.Rand) fault {
	length, other, within := randomMillis(r, 50, 5000), r.IntN(3) > 0, randomMillis(r, 250, 1000)
	return fault{what: fmt.Sprintf("leader stands still for %v, another is elected: %t", length, other),
		do: func(s *schedule) {
			l := s.leadership
			if l == nil || l.frozen {
				return
			}
			l.frozen = true
			s.after(length, l.resume)
			if other {
				s.electLeader(within)
			}
		}}
}

func askSwitchover(s *schedule, r *rand.Rand) fault {
	w := s.anyPair(r)
	return fault{what: "switchover of " + w.record.Name, do: func(s *schedule) {
		s.submitRequest(w, pair.SwitchoverRequest{By: "random"})
	}}
}

func askMode(s *schedule, r *rand.Rand) fault {
	w, mode := s.anyPair(r), pair.Mode(1+r.IntN(3))
	if r.IntN(4) == 0 {
		mode = pair.ModeAutomatic
	}
	return fault{what: fmt.Sprintf("mode of %s becomes %v", w.record.Name, mode), do: func(s *schedule) {
		s.submitRequest(w, pair.CommandRequest{Body: pair.SetMode{Mode: mode}})
	}}
}

func askForced(s *schedule, r *rand.Rand) fault {
	w, accept := s.anyPair(r), r.IntN(3) == 0
	return fault{what: fmt.Sprintf("forced failover of %s, loss accepted: %t", w.record.Name, accept),
		do: func(s *schedule) { s.submitRequest(w, pair.ForcedFailoverRequest{By: "random", AcceptLoss: accept}) }}
}
