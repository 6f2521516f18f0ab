package lease_test

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
)

const siteLimit = 15 * time.Second

// withSiteStandby adds the spare s, and proposes it as the site standby.
func withSiteStandby(r *lease.WitnessResponse) {
	r.Hosts, r.Site = &lease.Roster{}, lease.SiteOrder{Limit: siteLimit, Standby: "s"}
	for _, name := range []string{"a", "b", "s"} {
		*r.Hosts = append(*r.Hosts, lease.Host{Peer: lease.Peer{Host: name, ServiceAddress: "db"}, Spare: true})
	}
}

func askSiteLease(m *lease.PartnerMessage) { m.AskSiteLease, m.Engine.Role = "s", lease.RolePrimary }

// joiningReplica returns host s while its first OpFollow is running.
func joiningReplica(t *testing.T) *agent {
	t.Helper()
	s := startWithoutFile(t, "s")
	s.observeEngine()
	s.witnessResponds(withSiteStandby)
	if reply := s.partnerRequests(askSiteLease); reply.SiteLease != 0 || !s.do.Async || !s.do.Verify {
		t.Fatalf("before it was compared, it grants %v and runs %+v", reply.SiteLease, s.do)
	}
	return s
}

func TestSiteLeaseRefusals(t *testing.T) {
	restart := func(s *agent) { s.s = lease.New("s", s.disk, true, lease.Mark{}, s.now) }
	for name, change := range map[string]func(*agent, *lease.PartnerMessage){
		"another host is asked": func(_ *agent, m *lease.PartnerMessage) { m.AskSiteLease = "t" },
		"earlier epoch":         func(_ *agent, m *lease.PartnerMessage) { m.Epoch-- },
		"rebooted":              func(s *agent, _ *lease.PartnerMessage) { restart(s) },
		"withheld before a restart": func(s *agent, _ *lease.PartnerMessage) {
			s.witnessResponds(withSiteStandby, nextRevision, func(r *lease.WitnessResponse) { r.Site.Withheld = true })
			restart(s)
			s.s = s.s.Answered()
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := joiningReplica(t)
			s.finishOp()
			if reply := s.partnerRequests(askSiteLease); reply.SiteLease != siteLimit || reply.Lease != 0 {
				t.Fatalf("granted a site lease of %v and a lease of %v", reply.SiteLease, reply.Lease)
			}
			if reply := s.partnerRequests(askSiteLease, func(m *lease.PartnerMessage) { change(s, m) }); reply.SiteLease != 0 {
				t.Errorf("granted %v", reply.SiteLease)
			}
		})
	}
}

func TestNewAgentRefusesBreakGlass(t *testing.T) {
	b := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
	b.observeEngine()
	if why := b.s.OverrideRefusal(b.now); !strings.Contains(why, "only just started") {
		t.Errorf("refusal: %q", why)
	}
	if why := b.s.OverrideRefusal(b.now.Add(2 * testLease)); why != "" {
		t.Errorf("after a lease without an answer: %q", why)
	}
}

func TestReplicaRefusesBreakGlass(t *testing.T) {
	s := joiningReplica(t)
	if why := s.s.OverrideRefusal(s.now.Add(time.Hour)); !strings.Contains(why, "is a replica") {
		t.Errorf("refusal: %q", why)
	}
}

func TestLastReplicaBecomesMirrorWhileJoining(t *testing.T) {
	s := joiningReplica(t)
	s.witnessResponds(newEpoch("a"), func(r *lease.WitnessResponse) { r.Mirror = "s" })
	if s.finishOp(); s.do.Op != lease.OpFollow || s.do.Async {
		t.Errorf("runs %+v, want a synchronous OpFollow", s.do)
	}
}

// TestCommitsHeldForFormerMirror: the witness would take the new mirror to have all that was committed since.
func TestCommitsHeldForFormerMirror(t *testing.T) {
	for name, epochs := range map[string]protocol.Epoch{"while it keeps serving": 1, "after a missed epoch": 2} {
		a := armablePrimary(t)
		a.witnessResponds(withSoleRight, nextRevision, func(r *lease.WitnessResponse) {
			r.Epoch, r.Mirror, r.Peer.Host = r.Epoch+epochs, "s", "s"
		})
		if got := a.report(); got.EpochMirror != "s" || got.Engine.Commits != lease.CommitsUnknown {
			t.Errorf("%s: reports commits as %v for the mirror %s", name, got.Engine.Commits, got.EpochMirror)
		}
	}
}

// TestUnknownStandbyIsCompared: a diverged standby may appear to stream, and would confirm commits that it lacks.
func TestUnknownStandbyIsCompared(t *testing.T) {
	b := startWithoutFile(t, "b")
	b.observeEngine(func(e *lease.Observation) { e.Running, e.Role, e.Following = true, lease.RoleMirror, true })
	if b.witnessResponds(); b.do.Op != lease.OpFollow || !b.do.Verify {
		t.Errorf("runs %+v, want an OpFollow that compares the histories", b.do)
	}
}

func TestNewDelayInterruptsFollow(t *testing.T) {
	s := joiningReplica(t)
	s.finishOp()
	for _, delay := range []time.Duration{time.Hour, 0} {
		s.witnessResponds(withSiteStandby, nextRevision, func(r *lease.WitnessResponse) { (*r.Hosts)[2].Delay = delay })
		if s.do.Op != lease.OpFollow || s.do.Delay != delay {
			t.Fatalf("runs %+v, want an OpFollow with a delay of %v", s.do, delay)
		}
	}
}

// tickUntil ticks only when Next asks for it, and returns the time until the condition held.
func (a *agent) tickUntil(ok func() bool) time.Duration {
	a.t.Helper()
	for !ok() {
		if a.now = a.s.Next(a.now); a.now == lease.Never {
			a.t.Fatal("no deadline is left")
		}
		a.step(lease.Tick{})
	}
	return a.now.Sub(a.base)
}

func TestSiteDeadlines(t *testing.T) {
	const length = siteLimit - testLease
	a := solePrimary(t)
	a.witnessResponds(withSoleRight, withSiteStandby, nextRevision)
	a.observeEngine(func(e *lease.Observation) { e.Timeline = 1 })
	a.partnerGrants(a.now, func(r *lease.PartnerResponse) {
		r.Host, r.Message.SiteLease, r.Message.Engine = "s", siteLimit, a.engine
	})
	if got := a.report().SiteRequest; got != protocol.SiteRequestArm || a.fence.Endless {
		t.Fatalf("requests %v with the fence at %+v", got, a.fence)
	}
	disarms := a.tickUntil(func() bool { return a.report().SiteRequest == protocol.SiteRequestDisarm })
	stops := a.tickUntil(func() bool { return a.fences > 0 })
	if want := length - lease.FenceTime - length/50; stops != want || disarms != want-length/2 {
		t.Errorf("disarms after %v and stops after %v, want %v and %v", disarms, stops, want-length/2, want)
	}

	s := joiningReplica(t)
	if got := s.tickUntil(func() bool { return s.report().SitePromise == 0 }); got != siteLimit {
		t.Errorf("the promise ends after %v, want %v", got, siteLimit)
	}
}

// TestShutdownEndsTheWitnessAnswer covers a soft reboot, which keeps the kernel's boot ID and the run directory.
func TestShutdownEndsTheWitnessAnswer(t *testing.T) {
	a := solePrimary(t)
	if a.step(lease.ShutDown{}); !a.s.WitnessAnswered() {
		t.Error("the answer is forgotten while the database serves")
	}
	if a.finishOp(); a.s.WitnessAnswered() {
		t.Errorf("the answer outlasts the shutdown; operations %v", a.dos)
	}
}
