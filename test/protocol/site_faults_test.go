package protocol

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestRandomSiteFaults is TestRandomFaults for a pair with five hosts in two sites.
func TestRandomSiteFaults(t *testing.T) {
	var mu sync.Mutex
	moves := map[string]int{}
	play := func(seed uint64, traced bool) Outcome {
		s := newSiteSchedule(seed, traced)
		o := s.runPlan(seed, nil)
		mu.Lock()
		defer mu.Unlock()
		for cause, n := range s.pairs[0].moves {
			moves[cause] += n
		}
		return o
	}
	failOnViolation(t, playAll(t, max(1, *seeds/8), play), func(o Outcome) string {
		faults, reduced := reduce(o.Seed, func() *schedule { return newSiteSchedule(o.Seed, false) })
		return fmt.Sprintf("reduced to these faults, which end in %v:\n%s", reduced.Violations, strings.Join(faults, "\n"))
	})
	if t.Logf("replicas became members: %v", moves); *seed == 0 && *seeds >= 500 && len(moves) < moveCauses {
		t.Error("too little has happened")
	}
}

// TestSitePredictions is TestPredictions for such a pair.
func TestSitePredictions(t *testing.T) { checkPredictions(t, max(1, *seeds/10), newSiteSchedule) }

func newSiteSchedule(seed uint64, traced bool) *schedule {
	r := rand.New(rand.NewPCG(seed, 4))
	s := newEmptySchedule(seed, traced)
	policy, _ := pair.ProfilePolicy([]string{"default", "default", "fast"}[r.IntN(3)])
	w := newPair(s.env, "a", "b", policy)
	w.layOutSites()
	for _, h := range w.parts {
		h.kernel, h.rate = r.IntN(4) > 0, 0.99+r.Float64()/50
		if s.engineFaults() {
			h.late = s.oneIn(3)
		}
	}
	s.randomizeTiming(r)
	s.drawPlan(r)
	s.drawPlan(r) // twice as long, because spares and site failovers take their time
	return s
}

// addReplicas completes a pair with sites before its faults begin.
func (s *schedule) addReplicas() {
	w := s.pairs[0]
	if !w.sites {
		return
	}
	for _, name := range []string{"c", "s", "t"} {
		s.run(time.Second)
		s.submitRequest(w, w.replicaRequest(name, true, 0))
	}
	recovered := func() bool { return w.recoveryBlocker() == "" }
	s.runUntil(20*time.Second, recovered)
	s.submitRequest(w, w.protectionRequest(anyProtection(s.r)))
	s.runUntil(20*time.Second, recovered)
}

// recoverMembers checks invariant I3: the two members recover by themselves while no replica can be reached.
func (s *schedule) recoverMembers(w *world) {
	s.runUntil(2*time.Minute, func() bool { return w.record.Procedure == nil })
	for range 75 {
		if w.isSettled() || w.record.Stage != pair.StageReady || s.hasLostAllData(w) || len(s.faults) > 0 {
			clear(s.cuts)
			return
		}
		clear(s.cuts)
		for _, c := range w.record.Replicas.All() {
			s.isolateHosts(string(c.Host))
		}
		s.actAsOperator(w)
		s.run(2 * time.Second)
	}
	w.violate("I3: the members do not recover without their replicas: %s", w.summary())
}

// hasLostAllData reports whether only replicas are left to take over.
func (s *schedule) hasLostAllData(w *world) bool {
	return !w.primary().db.data && !w.hosts[string(w.record.Mirror)].db.data
}

// actAsSiteOperator waives the files of hosts that have left a restored pair, and promotes the last copy of the data.
func (s *schedule) actAsSiteOperator(w *world) {
	for _, m := range w.record.Hosts() {
		switch h := w.hosts[string(m.Host)]; {
		case w.record.Stage == pair.StageRestored && !h.known:
			s.submitRequest(w, pair.WaiveEpochFileRequest{Host: m.Host})
		case s.hasLostAllData(w) && h.db.data:
			s.submitRequest(w, promotionRequest(m.Host))
		}
	}
}

// waitForReplicas checks invariant I6.
func (s *schedule) waitForReplicas(w *world) {
	if !s.runUntil(2*time.Minute, func() bool { return w.recoveryBlocker() == "" }) {
		w.violate("I6: %s; %s", w.recoveryBlocker(), w.summary())
	}
}

func siteFaults() []kind {
	return []kind{
		{4, isolateMembers}, {2, cutSites}, {2, loseSite}, {3, loseMember}, {3, stallReplica}, {6, repairSites},
		{4, askExchange}, {2, forceReplica}, {2, changeProtection}, {3, changeReplica},
	}
}

func (w *world) memberNames() []string {
	return []string{string(w.record.Primary), string(w.record.Mirror)}
}

// isolateMembers cuts both members off for about the site limit, so that they return just as the witness decides.
func isolateMembers(_ *schedule, r *rand.Rand) fault {
	length, undisturbed := siteLimit+randomMillis(r, -1500, 4000), randomMillis(r, 0, 15_000)
	return fault{what: fmt.Sprintf("isolate both members for %v", length), do: func(s *schedule) {
		s.isolateHosts(s.pairs[0].memberNames()...)
		s.after(length, func() { clear(s.cuts) })
		s.run(undisturbed)
	}}
}

func cutSites(*schedule, *rand.Rand) fault {
	return fault{what: "cut the link between the sites", do: func(s *schedule) { s.cutBetween(north, south...) }}
}

func loseSite(_ *schedule, r *rand.Rand) fault {
	site := [][]string{north, south}[r.IntN(2)]
	return fault{what: fmt.Sprint("lose hosts ", site), do: func(s *schedule) { s.pairs[0].powerOffHosts(site...) }}
}

func loseMember(_ *schedule, r *rand.Rand) fault {
	i := r.IntN(2)
	return fault{what: "lose the " + []string{"primary", "mirror"}[i], do: func(s *schedule) {
		s.pairs[0].powerOffHosts(s.pairs[0].memberNames()[i])
	}}
}

func stallReplica(s *schedule, r *rand.Rand) fault {
	h, length := s.anyPart(r), randomMillis(r, 1000, 25_000)
	return fault{what: fmt.Sprintf("stall %s for %v", h.name, length), do: func(s *schedule) { h.db.stalled = s.now + length }}
}

// repairSites keeps five hosts from spending most of a schedule broken.
func repairSites(_ *schedule, r *rand.Rand) fault {
	quiet := randomMillis(r, 0, 10_000)
	return fault{what: "heal all links, revive all hosts and resume", do: func(s *schedule) {
		clear(s.cuts)
		for _, a := range s.agents {
			if a.thaw(); !a.alive && !s.keepOff(a) {
				a.boot()
			}
		}
		if s.leadership == nil {
			s.electLeader(0)
		}
		s.submitRequest(s.pairs[0], pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeAutomatic}})
		s.run(quiet)
	}}
}

func askExchange(s *schedule, r *rand.Rand) fault {
	h := s.anyPart(r)
	return fault{what: "exchange the mirror with " + h.name, do: func(s *schedule) {
		s.submitRequest(h.w, pair.ExchangeRequest{Host: h.id()})
	}}
}

// forceReplica models an operator whose word is true when it is given. The members may boot right afterwards.
func forceReplica(s *schedule, r *rand.Rand) fault {
	h, fence := s.anyPart(r), r.IntN(3) == 0
	return fault{what: fmt.Sprintf("promote %s, with a fencing command: %t", h.name, fence), do: func(s *schedule) {
		w := h.w
		if !w.record.IsReplica(h.id()) {
			return
		}
		req := promotionRequest(h.id())
		if req.CanFence = fence; fence {
			w.fences = func(h *host) bool { h.powerOff(); return true }
			s.isolateHosts(w.memberNames()...)
		} else {
			req.HostsOff = []pair.HostID{w.record.Primary, w.record.Mirror}
			w.powerOffHosts(w.memberNames()...)
		}
		s.run(5 * time.Second)
		s.submitRequest(w, req)
	}}
}

func anyProtection(r *rand.Rand) pair.Protection {
	return pair.Protection{
		Strict: r.IntN(4) == 0, SpareAfter: []time.Duration{3 * time.Second, 12 * time.Second, pair.SpareOff}[r.IntN(3)],
		SiteLimit: []time.Duration{0, siteLimit, siteLimit, siteLimit, 20 * time.Second}[r.IntN(5)],
	}
}

func changeProtection(s *schedule, r *rand.Rand) fault {
	w, p := s.pairs[0], anyProtection(r)
	return fault{what: fmt.Sprintf("set %+v", p), do: func(s *schedule) { s.submitRequest(w, w.protectionRequest(p)) }}
}

func changeReplica(s *schedule, r *rand.Rand) fault {
	h, role := s.anyPart(r), []string{"removed", "a reader", "delayed", "a spare", "a spare", "a spare"}[r.IntN(6)]
	return fault{what: h.name + " becomes " + role, do: func(s *schedule) {
		switch role {
		case "removed":
			s.submitRequest(h.w, pair.CommandRequest{Body: pair.RemoveReplica{Host: h.id()}})
		case "delayed":
			s.submitRequest(h.w, h.w.replicaRequest(h.name, false, time.Hour))
		default:
			s.submitRequest(h.w, h.w.replicaRequest(h.name, role == "a spare", 0))
		}
	}}
}
