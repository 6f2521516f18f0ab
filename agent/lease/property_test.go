package lease_test

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
)

// oracle independently tracks host a's promises, its leases and its last actions.
type oracle struct {
	t   *rapid.T
	s   lease.State
	now lease.Instant

	disk         lease.File
	fence        lease.Renew // zero: closed
	promised     lease.Instant
	of           protocol.Epoch                   // the epoch of that promise
	leases       map[protocol.Epoch]lease.Instant // the end of the latest one of each epoch, in full
	lastRevision protocol.Revision
	right        lease.Right // of the last revision received
	armed        protocol.Revision
	do           lease.Do
	released     protocol.Epoch
	mark         lease.Mark
	start        lease.Instant
}

func (n *oracle) step(ev lease.Event) {
	var acts []lease.Action
	before := n.s
	n.s, acts = lease.Step(n.s, ev, n.now)
	ops := 0
	for i, act := range acts {
		switch act := act.(type) {
		case lease.Save:
			if act.File.Epoch < n.disk.Epoch || act.File.Released < n.disk.Released || act.File.Revision < n.disk.Revision {
				n.t.Fatalf("file went back from %+v to %+v", n.disk, act.File)
			}
			n.disk = act.File
		case lease.Renew:
			n.fence = act
			n.checkRenew(act)
		case lease.Fence:
			n.fence = lease.Renew{}
		case lease.Do:
			n.do = act
			if act.Op != lease.OpNone {
				ops++
			}
		case lease.ReplyPartner:
			if act.Message.Lease > 0 {
				n.checkGrant(act.Message, acts[:i])
			}
		case lease.SendWitness, lease.SendPartner, lease.Note:
		}
	}
	if n.disk != n.s.File {
		n.t.Fatalf("%T: the file is not on disk", ev)
	}
	if ops > 1 {
		n.t.Fatalf("%T: started %d operations at once: %v", ev, ops, acts)
	}
	r := n.s.Report(n.now)
	if r.Request == protocol.RequestArm {
		n.armed = max(n.armed, r.RequestRevision)
		if n.fence.Endless {
			n.t.Fatalf("asks to arm with an endless fence; before: %+v", before.Status(n.now))
		}
	}
	if r.Released < n.released {
		n.t.Fatalf("forgot that it released epoch %d", n.released)
	}
	n.released = r.Released
	until, endless, ok := n.s.ServeUntil(n.now)
	if ok && (n.fence.Until != until || n.fence.Endless != endless) {
		n.t.Fatalf("serves until %v, endless %t; the fence has %+v", until, endless, n.fence)
	}
	if !ok && n.fence != (lease.Renew{}) && (n.fence.Endless || n.fence.Until > n.now) {
		if _, ended := ev.(lease.Fenced); !ended {
			n.t.Fatalf("has no right, and the fence has %+v", n.fence)
		}
		n.fence = lease.Renew{}
	}
	tickUntilIdle(n.t, n.s, n.now)
}

// checkRenew checks a fence deadline against the oracle.
func (n *oracle) checkRenew(r lease.Renew) {
	kept := n.mark.Epoch == r.Epoch && n.now.Sub(n.start) >= 0
	switch {
	case n.disk.Primary != "a" || r.Epoch != n.disk.Epoch:
		n.t.Fatalf("opened the fence for epoch %d of %s", n.disk.Epoch, n.disk.Primary)
	case n.disk.Released >= r.Epoch:
		n.t.Fatalf("serves epoch %d, which it released", r.Epoch)
	case r.Endless && kept && n.mark.Endless, !r.Endless && kept && r.Until <= n.mark.Until:
	case n.of < r.Epoch && n.now < n.promised:
		n.t.Fatalf("serves epoch %d, promised for another %v not to", r.Epoch, n.promised.Sub(n.now))
	case r.Endless && (n.right != lease.RightSole || n.lastRevision <= n.armed):
		n.t.Fatalf("serves indefinitely; received %v at revision %d, sent an arm at %d", n.right, n.lastRevision, n.armed)
	case !r.Endless && r.Until > n.leases[r.Epoch].Add(-guard):
		n.t.Fatalf("serves until %v, its leases end at %v", r.Until, n.leases[r.Epoch])
	}
}

// checkGrant checks a lease that this host gives its partner, and writes the promise down.
func (n *oracle) checkGrant(msg lease.PartnerMessage, before []lease.Action) {
	if n.disk.Primary != "b" || msg.Epoch != n.disk.Epoch || msg.Primary != "b" {
		n.t.Fatalf("granted %+v with %+v on disk, after %v", msg, n.disk, before)
	}
	n.promised, n.of = n.now.Add(msg.Lease), msg.Epoch
}

// drawResponse draws a witness response with the current record, or a slightly older or newer one.
func (n *oracle) drawResponse(t *rapid.T) lease.WitnessResponse {
	epoch := n.disk.Epoch + protocol.Epoch(rapid.SampledFrom([]int{0, 0, 0, 0, 1}).Draw(t, "epochs on"))
	primary := n.disk.Primary
	if epoch != n.disk.Epoch || epoch == 0 {
		epoch = max(epoch, 1)
		primary = rapid.SampledFrom([]string{"a", "b"}).Draw(t, "primary")
	}
	s := lease.WitnessResponse{
		Sent: n.now.Add(-time.Duration(rapid.IntRange(0, 1000).Draw(t, "ms ago")) * ms), Term: 1,
		Epoch: epoch, Primary: primary, Mirror: partnerOf(primary), Automatic: rapid.Bool().Draw(t, "automatic"),
		Right:    rapid.SampledFrom([]lease.Right{lease.RightSole, lease.RightLeased}).Draw(t, "right"),
		Revision: n.disk.Revision + protocol.Revision(rapid.SampledFrom([]int{0, 0, 1, 1, 2, -1}).Draw(t, "revisions on")),
		Timing:   defaultTiming(), Longest: testLease, Name: "sales", Peer: lease.Peer{Host: "b", ServiceAddress: "db"},
		Ask:      lease.Order(rapid.SampledFrom([]int{0, 0, 0, 0, 0, 1, 2, 3, 4}).Draw(t, "ask")),
		AskEpoch: epoch,
	}
	if epoch > n.disk.Epoch {
		s.Revision = n.disk.Revision + 1
	}
	if s.Revision == n.lastRevision {
		s.Right = n.right // a revision always has the same content
	}
	if primary == "a" && rapid.IntRange(0, 3).Draw(t, "lease") > 0 {
		s.Lease = testLease
	}
	return s
}

func (n *oracle) deliverResponse(s lease.WitnessResponse) {
	if s.Epoch >= n.disk.Epoch && s.Revision >= n.disk.Revision {
		n.lastRevision, n.right = s.Revision, s.Right
	}
	if s.Lease > 0 {
		n.leases[s.Epoch] = max(n.leases[s.Epoch], s.Sent.Add(s.Lease))
	}
	n.step(s)
}

func (n *oracle) drawObservation(t *rapid.T) lease.Observation {
	e := lease.Observation{Began: n.now, Running: rapid.IntRange(0, 5).Draw(t, "running") > 0, SystemID: "7", Promotable: true,
		Run: rapid.SampledFrom([]string{"1", "1", "1", "1", "2"}).Draw(t, "run")}
	if e.Running {
		e.Role = rapid.SampledFrom([]lease.Role{lease.RolePrimary, lease.RolePrimary, lease.RoleMirror}).Draw(t, "role")
	}
	if e.Role == lease.RolePrimary {
		e.Commits = rapid.SampledFrom([]lease.Commits{lease.CommitsHeld, lease.CommitsHeld, lease.CommitsAlone}).Draw(t, "commits")
		e.MirrorAttached = rapid.IntRange(0, 5).Draw(t, "attached") > 0
	}
	return e
}

// TestAgentKeepsTheRules drives one host at random through answers, requests, health checks, operations, restarts
// and time.
func TestAgentKeepsTheRules(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := &oracle{t: t, now: lease.Instant(time.Hour), disk: fileOf("a", 1, "a")}
		n.restart(t, lease.Mark{})
		t.Repeat(map[string]func(*rapid.T){
			"witness": func(t *rapid.T) { n.t = t; n.deliverResponse(n.drawResponse(t)) },
			"lease while the revision is saved": func(t *rapid.T) {
				n.t = t
				e := n.drawResponse(t)
				if e.Lease > 0 {
					n.leases[e.Epoch] = max(n.leases[e.Epoch], e.Sent.Add(e.Lease))
				}
				n.step(lease.WitnessLease{Sent: e.Sent, Epoch: e.Epoch, Lease: e.Lease})
			},
			"partner answers": func(t *rapid.T) {
				n.t = t
				sent := n.now.Add(-time.Duration(rapid.IntRange(0, 1000).Draw(t, "ms ago")) * ms)
				msg := lease.PartnerMessage{Pair: "p1", Epoch: n.disk.Epoch, Primary: n.disk.Primary, Revision: n.disk.Revision, Lease: testLease}
				if n.disk.Primary == "a" {
					n.leases[n.disk.Epoch] = max(n.leases[n.disk.Epoch], sent.Add(testLease))
				} else {
					msg.Lease = 0
				}
				n.step(lease.PartnerResponse{Sent: sent, Host: "b", Message: msg})
			},
			"partner asks": func(t *rapid.T) {
				n.t = t
				on := protocol.Epoch(rapid.SampledFrom([]int{0, 0, 0, 0, 1}).Draw(t, "epochs on"))
				msg := lease.PartnerMessage{Pair: "p1", Epoch: n.disk.Epoch + on, Primary: n.disk.Primary, AskLease: true,
					Revision: n.disk.Revision + 1}
				if on > 0 {
					msg.Primary = rapid.SampledFrom([]string{"a", "b"}).Draw(t, "primary")
					n.right = lease.RightUnknown
				}
				if rapid.IntRange(0, 9).Draw(t, "release asked") == 0 {
					msg.ReleaseAsked = msg.Epoch
				}
				n.step(lease.PartnerRequest{Host: "b", Message: msg})
			},
			"look": func(t *rapid.T) { n.t = t; n.step(lease.EngineObserved{Engine: n.drawObservation(t)}) },
			"exit": func(t *rapid.T) { n.t = t; n.step(lease.EngineExited{Reason: "test"}) },
			"prepares": func(t *rapid.T) {
				n.t = t
				n.step(lease.HandOverProgress{ID: n.do.ID, Over: rapid.Bool().Draw(t, "over")})
			},
			"operation ends": func(t *rapid.T) {
				n.t = t
				if n.do.Op == lease.OpNone {
					return
				}
				done := lease.EngineDone{Op: n.do.Op, ID: n.do.ID, Engine: n.drawObservation(t), Everything: rapid.Bool().Draw(t, "everything")}
				if rapid.IntRange(0, 3).Draw(t, "fails") == 0 {
					done.Err = "it failed"
				}
				n.do = lease.Do{}
				n.step(done)
			},
			"time": func(t *rapid.T) {
				n.t = t
				n.now = n.now.Add(time.Duration(rapid.IntRange(1, 1500).Draw(t, "ms")) * ms)
				if f := n.fence; f != (lease.Renew{}) && !f.Endless && n.now >= f.Until && rapid.Bool().Draw(t, "fence is first") {
					n.fence = lease.Renew{}
					n.step(lease.Fenced{Why: "test"})
					return
				}
				n.step(lease.Tick{})
			},
			"restart": func(t *rapid.T) {
				n.t = t
				mark := lease.Mark{}
				if rapid.Bool().Draw(t, "the mark is there") {
					mark = lease.Mark(n.fence)
				}
				n.restart(t, mark)
			},
		})
	})
}

// restart restarts the agent, which may have sent an arm at the revision on disk and granted the longest lease.
func (n *oracle) restart(t *rapid.T, mark lease.Mark) {
	n.t = t
	n.s = lease.New("a", n.disk, true, mark, n.now)
	n.mark, n.start, n.do = mark, n.now, lease.Do{}
	n.fence, n.leases, n.right = lease.Renew{}, map[protocol.Epoch]lease.Instant{}, lease.RightUnknown
	n.lastRevision = 0
	n.armed = max(n.armed, n.disk.Revision)
}
