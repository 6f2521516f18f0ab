package protocol

import (
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// A world with sites has the primary a, the mirror b and the spare c in the north, and the spares s and t in the south.
// The witness is in a third site.
var (
	north = []string{"a", "b", "c"}
	south = []string{"s", "t"}
)

const (
	spareAfter = 10 * time.Second
	siteLimit  = pair.MinimumSiteLimit
)

// layOutSites adds the hosts to a pair of a and b that has not started yet. They are not its replicas yet.
func (w *world) layOutSites() {
	w.sites = true
	for _, name := range slices.Concat(north, south) {
		if w.hosts[name] == nil {
			newHost(w, name)
		}
		h := w.hosts[name]
		if h.site, h.kernel = "north", true; slices.Contains(south, name) {
			h.site, h.db.trails = "south", 2
		}
	}
}

// sitesWorld returns an armed pair with these spares, all of them replicating.
func sitesWorld(t *testing.T, spares ...string) *world {
	t.Helper()
	w := newTracedWorld(t)
	w.layOutSites()
	w.bootHosts("c", "s", "t")
	w.waitFor(t, 15*time.Second, "the pair is armed", w.isSettled)
	for _, name := range spares {
		w.run(time.Second)
		w.mustSubmit(t, w.replicaRequest(name, true, 0))
	}
	w.wantRecovery(t)
	return w
}

// runSiteScenarios is runScenarios for a pair with the spares c, s and t, and the given settings.
func runSiteScenarios(t *testing.T, p pair.Protection, scenarios []scenario) {
	t.Helper()
	for _, s := range scenarios {
		t.Run(s.name, func(t *testing.T) {
			w := sitesWorld(t, "c", "s", "t")
			w.mustSubmit(t, w.protectionRequest(p))
			w.wantRecovery(t)
			s.run(t, w)
		})
	}
}

func (w *world) replicaRequest(name string, spare bool, delay time.Duration) pair.AddReplicaRequest {
	h := w.hosts[name]
	return pair.AddReplicaRequest{
		Replica: pair.Replica{Member: pair.Member{Host: h.id(), Instance: "db"}, Spare: spare, Delay: delay},
		Report:  new(h.convertReport(h.report())),
	}
}

func (w *world) protectionRequest(p pair.Protection) pair.CommandRequest {
	policy := w.record.Policy
	policy.Protection = p
	return pair.CommandRequest{Body: pair.SetPolicy{Policy: policy}}
}

func (w *world) powerOffHosts(names ...string) {
	for _, name := range names {
		w.hosts[name].powerOff()
	}
}

// bootHosts starts the agents that are not running.
func (w *world) bootHosts(names ...string) {
	for _, name := range names {
		if h := w.hosts[name]; !h.alive {
			h.boot()
		}
	}
}

// cutBetween cuts every link from a host of one group to one of the other.
func (e *env) cutBetween(group []string, others ...string) {
	for _, x := range group {
		for _, y := range others {
			e.cut(x, y)
		}
	}
}

// isolateHosts cuts a group of hosts from all others and from the witness.
func (e *env) isolateHosts(group ...string) {
	others := slices.DeleteFunc(e.hostNames(), func(name string) bool { return slices.Contains(group, name) })
	e.cutBetween(group, append(others, "w")...)
}

func (w *world) waitFor(t *testing.T, limit time.Duration, what string, ok func() bool) {
	t.Helper()
	if !w.runUntil(limit, ok) {
		t.Fatalf("not within %v: %s; %s", limit, what, w.summary())
	}
}

// wantRecovery ends all faults of hosts and links, and checks invariant I6.
func (w *world) wantRecovery(t *testing.T) {
	t.Helper()
	clear(w.cuts)
	for _, h := range w.parts {
		h.db.hung, h.db.stalled, h.slow = false, 0, 1
		h.thaw()
		w.bootHosts(h.name)
	}
	w.runUntil(time.Minute, func() bool { return w.recoveryBlocker() == "" })
	if w.run(2 * time.Second); w.recoveryBlocker() != "" {
		t.Fatalf("I6: %s; %s", w.recoveryBlocker(), w.summary())
	}
	if lost := w.missingWrites(w.primary().db); len(lost) > 0 {
		t.Errorf("%d acknowledged writes are lost", len(lost))
	}
	for id := range w.forgiven {
		if !slices.ContainsFunc(w.parts, func(h *host) bool { return slices.Contains(h.db.saved, id) }) {
			t.Fatalf("I6: no host has saved the lost write %d", id)
		}
	}
}

func (w *world) wantRoles(t *testing.T, primary, mirror pair.HostID) {
	t.Helper()
	if w.record.Primary != primary || w.record.Mirror != mirror {
		t.Fatalf("%s, want primary %s and mirror %s", w.summary(), primary, mirror)
	}
}

// wantRebuilt checks which hosts were rewound or cloned since they first joined.
func (w *world) wantRebuilt(t *testing.T, name string, want bool) {
	t.Helper()
	initial := 1
	if name == "a" {
		initial = 0
	}
	if got := w.hosts[name].db.rebuilds > initial; got != want {
		t.Errorf("%s was rewound or cloned: %t, want %t", name, got, want)
	}
}

// wantNoWrites runs for a while, in which no host may acknowledge a write.
func (w *world) wantNoWrites(t *testing.T, d time.Duration) {
	t.Helper()
	before := len(w.acked)
	if w.run(d); len(w.acked) > before {
		t.Errorf("%s acknowledged a write at %v", w.acked[before].host, w.acked[before].at)
	}
}
