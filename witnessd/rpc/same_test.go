package rpc

import (
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/proto/pulse"
	"github.com/witnessd/witnessd/witnessd/arbiter"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestShortHeartbeat: a heartbeat that says only that nothing is new is taken as the whole one, by this node, by the
// leader that it is passed on to, and by people.
func TestShortHeartbeat(t *testing.T) {
	r := rand.New(rand.NewPCG(7, 8))
	var last saidLast
	first := &witnessv1.Heartbeat{Sequence: 1, Pairs: []*witnessv1.PairReport{reported(t), {Pair: "without a database"}}}
	if _, bad := last.take(proto.CloneOf(first)); bad != nil {
		t.Fatal(bad)
	}
	for n := range uint64(100) {
		short := &witnessv1.Heartbeat{Sequence: n + 2, TermHeard: 3}
		whole := &witnessv1.Heartbeat{Sequence: n + 2, TermHeard: 3}
		for _, p := range first.GetPairs() {
			next := pulse.With(p, &witnessv1.Pulse{Promise: r.Int64N(2) * r.Int64N(int64(time.Minute)), ServesFor: r.Int64N(9) - 1,
				Position: r.Uint64(), MirrorFlushed: r.Uint64(), Replayed: r.Uint64()})
			whole.Pairs, short.Same = append(whole.Pairs, next), append(short.Same, pulse.Of(next))
		}
		want, bad := toHeartbeat(proto.CloneOf(whole))
		if bad != nil {
			t.Fatal(bad)
		}
		passed, bad := toHeartbeat(heartbeat{short, last.whole}.after(nil))
		if bad != nil {
			t.Fatal(bad)
		}
		got, bad := last.take(short)
		if bad != nil {
			t.Fatal(bad)
		}
		for _, hb := range []arbiter.Heartbeat{got, passed, want} {
			if hb.Sequence != want.Sequence || hb.TermHeard != want.TermHeard || len(hb.Reports) != len(want.Reports) {
				t.Fatalf("got\n%+v, want\n%+v", hb, want)
			}
			for i := range hb.Reports {
				said, wanted := hb.Said(i), want.Said(i)
				if shown := shownReport("a-word", said); !proto.Equal(shown, shownReport("a-word", wanted)) {
					t.Fatalf("report %d is shown as\n%v", i, shown)
				}
				said.Shown, wanted.Shown = nil, nil
				if !reflect.DeepEqual(said, wanted) {
					t.Fatalf("got\n%+v, want\n%+v", said, wanted)
				}
			}
		}
	}
	for name, m := range map[string]*witnessv1.Heartbeat{
		"of more instances":        {Sequence: 200, Same: make([]*witnessv1.Pulse, 3)},
		"with reports beside them": {Sequence: 200, Same: make([]*witnessv1.Pulse, 2), Pairs: first.GetPairs()},
	} {
		if _, bad := last.take(m); bad == nil {
			t.Errorf("a short heartbeat %s is taken", name)
		}
	}
}

// TestShortAnswer: an answer is short only if every word of it was said before.
func TestShortAnswer(t *testing.T) {
	r := rand.New(rand.NewPCG(9, 10))
	a := arbiter.Answer{Sequence: 1, Term: 2, Pairs: []arbiter.PairAnswer{filled[arbiter.PairAnswer](r)}}
	var told toldLast
	short := func(change func(*arbiter.Answer)) bool {
		next := a
		next.Pairs = []arbiter.PairAnswer{a.Pairs[0]}
		record := *a.Pairs[0].Record
		next.Pairs[0].Record = &record
		change(&next)
		next.Sequence++
		m := told.next("a", answer{Answer: next})
		if m.GetSequence() != next.Sequence || m.GetTerm() != uint64(next.Term) {
			t.Errorf("got %v for %+v", m, next)
		}
		return m.GetSame()
	}
	nothing := func(*arbiter.Answer) {}
	short(nothing)
	if short(nothing) {
		t.Error("an agent that does not read it gets a short answer")
	}
	told.reads = true
	for name, change := range map[string]func(*arbiter.Answer){
		"term":     func(a *arbiter.Answer) { a.Term++ },
		"removed":  func(a *arbiter.Answer) { a.Removed = []pair.ID{"p"} },
		"revision": func(a *arbiter.Answer) { a.Pairs[0].Record.Revision++ },
		"another":  func(a *arbiter.Answer) { a.Pairs[0].Record.ID = "other" },
		"lease":    func(a *arbiter.Answer) { a.Pairs[0].Lease = 0 },
		"refused":  func(a *arbiter.Answer) { a.Pairs[0].Refused = "NO" },
		"mute":     func(a *arbiter.Answer) { a.Pairs[0].Mute = !a.Pairs[0].Mute },
		"released": func(a *arbiter.Answer) { a.Pairs[0].Released++ },
		"hooks":    func(a *arbiter.Answer) { a.Pairs[0].HooksRecorded++ },
		"shared":   func(a *arbiter.Answer) { a.Pairs[0].Shared++ },
		"no pair":  func(a *arbiter.Answer) { a.Pairs = nil },
	} {
		short(nothing)
		if !short(nothing) {
			t.Fatalf("before %s: nothing is new, and all is said", name)
		}
		if short(change) {
			t.Errorf("%s: there is news, and it is not said", name)
		}
		if short(nothing) {
			t.Errorf("%s: that it is as before is news, and it is not said", name)
		}
	}
	told.next("a", answer{relayed: &witnessv1.Answer{Sequence: 50}})
	if short(nothing) {
		t.Error("what the agent heard of another leader is taken for ours")
	}
}

// TestRelayedHeartbeats: whichever of them give way to later ones, the leader understands what the agent has said last.
// They are short where the leader reads that.
func TestRelayedHeartbeats(t *testing.T) {
	for _, reads := range []bool{false, true} {
		chance, r := rand.New(rand.NewPCG(11, 12)), newRelay()
		r.readsSame = reads
		s := r.enter(newSession(1, arbiter.Agent{Host: "a"}))
		r.take()
		var here, there saidLast
		short := 0
		for n := range uint64(1000) {
			m := &witnessv1.Heartbeat{Sequence: n, Same: []*witnessv1.Pulse{{Promise: int64(n)}}}
			if n == 0 || chance.IntN(4) == 0 {
				m.Same, m.Pairs = nil, []*witnessv1.PairReport{{Epoch: n}}
			}
			want, _ := here.take(m)
			s.heartbeat(heartbeat{m, here.whole}, want)
			if chance.IntN(2) == 0 {
				continue
			}
			passed := r.take()[0].GetHeartbeat()
			short += len(passed.GetSame())
			got, bad := there.take(proto.CloneOf(passed))
			if bad != nil || got.Said(0).Epoch != want.Said(0).Epoch || got.Said(0).Promise != want.Said(0).Promise {
				t.Fatalf("heartbeat %d is taken for %+v: %v", n, got, bad)
			}
		}
		if short > 0 != reads {
			t.Errorf("%d were short; the leader reads that: %t", short, reads)
		}
	}
}

// TestRelayedAnswers: an agent never takes a short answer to repeat one that it has missed, which may have ended a lease.
func TestRelayedAnswers(t *testing.T) {
	for _, reads := range []bool{false, true} {
		chance, r, s := rand.New(rand.NewPCG(13, 14)), newRelay(), newSession(1, arbiter.Agent{Host: "a"})
		s.told.reads = reads
		r.enter(s)
		var epochs []uint64 // by sequence
		epoch, known, short, heard := uint64(0), uint64(0), 0, 0
		for n := range uint64(1000) {
			a := &witnessv1.Answer{Sequence: n, Same: true}
			if n == 0 || chance.IntN(4) == 0 {
				epoch, a.Same, a.Pairs = n, false, []*witnessv1.PairAnswer{{Epoch: n}}
			}
			epochs = append(epochs, epoch)
			r.deliver(&witnessv1.RelayedResponse{Session: 1, Message: &witnessv1.RelayedResponse_Answer{Answer: a}})
			if chance.IntN(2*sessionRoom) > 0 {
				continue
			}
			waiting, _ := s.take(nil)
			for _, a := range waiting.answers {
				m := s.told.next("a", a)
				if heard++; m.GetSame() {
					short++
				} else {
					known = m.GetPairs()[0].GetEpoch()
				}
				if m.GetSequence() != a.Sequence || known != epochs[a.Sequence] {
					t.Fatalf("answer %d is %v: epoch %d, want %d", a.Sequence, m, known, epochs[a.Sequence])
				}
			}
		}
		if short > 0 != reads || heard > 900 {
			t.Errorf("%d of 1000 were heard, %d short; the agent reads that: %t", heard, short, reads)
		}
	}
}

// TestWhoNeedsALease: by a whole heartbeat, and by the pulse of a later one.
func TestWhoNeedsALease(t *testing.T) {
	const endless = -1
	for name, test := range map[string]struct {
		asks      bool
		servesFor time.Duration
		want      bool
	}{
		"leased primary": {true, time.Second, true},
		"new primary":    {true, 0, true},
		"sole primary":   {true, endless, false},
		"mirror":         {false, 0, false},
	} {
		whole := func(servesFor time.Duration) *witnessv1.Heartbeat {
			return &witnessv1.Heartbeat{Pairs: []*witnessv1.PairReport{
				{AskLease: test.asks, ServesFor: durationpb.New(servesFor)}, {},
			}}
		}
		var said saidLast
		if hb, bad := said.take(whole(test.servesFor)); bad != nil || hb.NeedsLease != test.want {
			t.Errorf("%s: %t, %v", name, hb.NeedsLease, bad)
		}
		_, _ = said.take(whole(-1 - test.servesFor)) // the opposite, so that the pulse decides
		hb, bad := said.take(&witnessv1.Heartbeat{Same: []*witnessv1.Pulse{{ServesFor: int64(test.servesFor)}, {}}})
		if bad != nil || hb.NeedsLease != test.want {
			t.Errorf("%s, by its pulse: %t, %v", name, hb.NeedsLease, bad)
		}
	}
}
