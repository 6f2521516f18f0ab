package lease_test

import (
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

// TestFormerMirrorProvesNoCopy checks that the responses of a replaced mirror do not count for its successor. If that
// has just rebooted, it would take them for another machine with its name, and stay fenced (rule R17).
func TestFormerMirrorProvesNoCopy(t *testing.T) {
	a := startAgent(t, "a", fileOf("a", 1, "a"), lease.Mark{})
	a.step(lease.PartnerResponse{Host: "b", Sent: a.now, Message: lease.PartnerMessage{Pair: "p1", Incarnation: "b1"}})
	a.witnessResponds(newEpoch("a"), func(r *lease.WitnessResponse) { r.Mirror, r.Peer.Host = "c", "c" })
	wantUnprovenRefusal(t, a.step(contestedRequest("c")))
}

// TestRefusalProvesNoCopy: a rebooted host that lacks its epoch file answers without naming its incarnation.
func TestRefusalProvesNoCopy(t *testing.T) {
	a := startAgent(t, "a", fileOf("a", 1, "a"), lease.Mark{})
	a.step(lease.PartnerResponse{Host: "b", Sent: a.now, Message: lease.PartnerMessage{Pair: "p1", Refused: "NO_EPOCH_FILE"}})
	wantUnprovenRefusal(t, a.step(contestedRequest("b")))
}

// TestReleaseEndsOnlyItsOwnPromise: the witness may accept a copy of the primary while the original has a lease.
func TestReleaseEndsOnlyItsOwnPromise(t *testing.T) {
	for releasing, want := range map[string]time.Duration{"a1": 0, "a2": testLease - time.Second} {
		b := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
		b.at(10 * time.Second)
		b.partnerRequests(func(m *lease.PartnerMessage) { m.Incarnation = "a1" })
		b.at(11 * time.Second)
		b.witnessResponds(func(r *lease.WitnessResponse) { r.PartnerIncarnation = releasing })
		b.partnerRequests(func(m *lease.PartnerMessage) { m.Incarnation, m.Released, m.AskLease = releasing, 1, false })
		if r := b.report(); r.Promise != want || r.PartnerReleased != 1 {
			t.Errorf("after the release of %s: promise %v, want %v; released %d", releasing, r.Promise, want, r.PartnerReleased)
		}
	}
}

// TestReleaseOfUnknownHolder: the witness does not say which incarnation has released, and a restarted agent does not
// know which one it has promised.
func TestReleaseOfUnknownHolder(t *testing.T) {
	b := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
	b.at(10 * time.Second)
	b.witnessResponds(func(r *lease.WitnessResponse) { r.PartnerIncarnation = "a1" })
	b.partnerRequests(func(m *lease.PartnerMessage) { m.Incarnation = "a1" })
	b.witnessResponds(func(r *lease.WitnessResponse) { r.PartnerIncarnation, r.Released = "a1", 1 })
	if r := b.report(); r.Promise != testLease || r.PartnerReleased != 1 {
		t.Errorf("after a release that the witness relayed: promise %v, released %d", r.Promise, r.PartnerReleased)
	}

	b = startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
	assumed := b.report().Promise
	b.partnerRequests(func(m *lease.PartnerMessage) {
		m.Incarnation, m.Established, m.Released, m.AskLease = "a2", true, 1, false
	})
	if r := b.report(); r.Promise != assumed || assumed == 0 || r.PartnerReleased != 1 {
		t.Errorf("after a restart and a release: promise %v, want %v; released %d", r.Promise, assumed, r.PartnerReleased)
	}
}

// TestCopyGetsNoLease: the original's lease may run on after its agent has lost the epoch file.
func TestCopyGetsNoLease(t *testing.T) {
	b := startAgent(t, "b", fileOf("b", 1, "a"), lease.Mark{})
	ask := func(at time.Duration, incarnation string) lease.PartnerMessage {
		b.at(at)
		for _, act := range b.step(lease.PartnerRequest{Host: "a", Message: lease.PartnerMessage{
			Pair: "p1", Epoch: 1, Primary: "a", Revision: 10, Incarnation: incarnation, AskLease: true,
		}}) {
			if reply, ok := act.(lease.ReplyPartner); ok {
				return reply.Message
			}
		}
		t.Fatalf("%s got no reply", incarnation)
		return lease.PartnerMessage{}
	}
	respond := func(msg lease.PartnerMessage) { b.step(lease.PartnerResponse{Host: "a", Sent: b.now, Message: msg}) }

	granted := ask(10*time.Second, "a1").Lease
	if granted == 0 {
		t.Fatal("the original got no lease")
	}
	respond(lease.PartnerMessage{Pair: "p1", Epoch: 1, Primary: "a", Incarnation: "a1"})
	if got := ask(10100*time.Millisecond, "a2"); got.Lease > 0 || got.IncumbentAge == 0 {
		t.Errorf("beside a running original, the copy got %+v", got)
	}
	respond(lease.PartnerMessage{Pair: "p1", Refused: "NO_EPOCH_FILE"})
	if got := ask(10200*time.Millisecond, "a2"); got.Lease > 0 || got.IncumbentAge != 0 {
		t.Errorf("after the original's refusal, the copy got %+v", got)
	}
	if got := ask(10100*time.Millisecond+granted, "a2"); got.Lease == 0 {
		t.Errorf("after the original's lease, a new boot got %+v", got)
	}
}

func contestedRequest(host string) lease.PartnerRequest {
	return lease.PartnerRequest{Host: host, Message: lease.PartnerMessage{Pair: "p1", Incarnation: host + "2", Contested: true}}
}

func wantUnprovenRefusal(t *testing.T, acts []lease.Action) {
	t.Helper()
	if !slices.ContainsFunc(acts, func(act lease.Action) bool {
		reply, ok := act.(lease.ReplyPartner)
		return ok && reply.Message.Refused == lease.RefusedDuplicate && reply.Message.IncumbentAge == 0
	}) {
		t.Errorf("got %+v, want a refusal without an incumbent's age", acts)
	}
}
