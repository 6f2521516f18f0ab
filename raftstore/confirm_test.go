package raftstore_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/raftstore"
)

// confirmedMark returns n's confirmed mark in term, which n must lead.
func confirmedMark(t *testing.T, n *node, term uint64) uint64 {
	t.Helper()
	mark, leading := n.Confirmed(term)
	if !leading {
		t.Fatalf("%s does not lead term %d", n.id, term)
	}
	return mark
}

func TestConfirmedByHeartbeats(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		l := g.awaitLeader()
		term := l.CurrentTerm()
		var slowest time.Duration
		for range 200 {
			began := time.Now()
			mark := l.Mark()
			if confirmedMark(t, l, term) >= mark {
				t.Fatal("confirmed by a message sent before the mark")
			}
			if err := l.WaitConfirmed(t.Context(), term, mark); err != nil {
				t.Fatal(err)
			}
			slowest = max(slowest, time.Since(began))
			time.Sleep(7 * time.Millisecond)
		}
		// The faster of two followers counts; each receives a heartbeat every 50 to 100 ms.
		if slowest > 100*time.Millisecond {
			t.Errorf("confirmed after %v", slowest)
		}
	})
}

// A single node is confirmed immediately.
func TestConfirmedAlone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "a")
		l := g.awaitLeader()
		term := l.CurrentTerm()
		kept := confirmedMark(t, l, term)
		for range 10 {
			mark := l.Mark()
			if kept >= mark {
				t.Fatal("an earlier answer confirms a later mark")
			}
			if kept = confirmedMark(t, l, term); kept < mark {
				t.Fatalf("confirmed up to %d, want %d", kept, mark)
			}
		}
	})
}

// Responses to messages sent before the mark must not confirm it, even if they arrive later. raft.VerifyLeader
// gets this wrong.
func TestLateAnswersDoNotConfirm(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		l := g.awaitLeader()
		term := l.CurrentTerm()
		for range 20 {
			for _, f := range g.followersOf(l) {
				g.network.Cut(f.id, l.id) // requests arrive, responses do not
			}
			time.Sleep(120 * time.Millisecond) // the leader has sent another heartbeat
			before, mark := confirmedMark(t, l, term), l.Mark()
			g.network.HealAll()
			synctest.Wait()
			if now := confirmedMark(t, l, term); now <= before || now >= mark {
				t.Fatalf("confirmed up to %d when late answers arrived, want above %d and below %d",
					now, before, mark)
			}
			if err := l.WaitConfirmed(t.Context(), term, mark); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// Responses from nonvoters prove nothing, because the voters may follow another leader.
func TestNonvotersDoNotConfirm(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		l := g.awaitLeader()
		for _, id := range []string{"d", "e"} {
			g.addNode(id, nil)
			d := testServer(id)
			d.Nonvoter = true
			if err := l.AddServer(t.Context(), d); err != nil {
				t.Fatal(err)
			}
		}
		term := l.CurrentTerm()
		for _, n := range g.followersOf(l) {
			if n.id < "d" {
				g.cutLinks(l, n)
			}
		}
		peersBefore := l.Status().Peers
		mark := l.Mark()
		for l.State() == raftstore.Leader {
			if now, leading := l.Confirmed(term); leading && now >= mark {
				t.Fatal("confirmed by nonvoters")
			}
			time.Sleep(time.Millisecond)
		}
		for i, p := range l.Status().Peers {
			if p.Nonvoter && !p.Heard.After(peersBefore[i].Heard) {
				t.Errorf("node %s did not respond, so the test is inconclusive", p.ID)
			}
		}
	})
}

// A partitioned leader is never confirmed again in that term, not even by responses in a later term.
func TestDeposedLeaderIsNotConfirmed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		old := g.awaitLeader()
		term, mark := old.CurrentTerm(), uint64(0)
		never := func() {
			t.Helper()
			if now, leading := old.Confirmed(term); leading && now >= mark {
				t.Fatal("a deposed leader was confirmed")
			}
		}
		g.network.Isolate(old.id)
		mark = old.Mark()
		waited := make(chan error, 1)
		go func() { waited <- old.WaitConfirmed(t.Context(), term, mark) }()

		l := g.awaitLeader(old.id)
		never()
		g.propose(l, "x")
		g.network.HealAll()
		for range 200 {
			never()
			time.Sleep(time.Millisecond)
		}
		wantError(t, <-waited, raftstore.ErrNotLeader)

		if err := g.awaitLeader().TransferLeadership(t.Context(), old.id); err != nil {
			t.Fatal(err)
		}
		if l = g.awaitLeader(); l != old {
			t.Fatalf("%s leads, want %s", l.id, old.id)
		}
		if _, leading := old.Confirmed(term); leading {
			t.Fatal("an old term was confirmed in a new one")
		}
		if confirmedMark(t, old, old.CurrentTerm()) < mark {
			t.Fatal("not confirmed in the new term")
		}
	})
}

// An asymmetric partition: the leader can send but not receive.
func TestLeaderWithoutResponsesStepsDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		old := g.awaitLeader()
		for _, f := range g.followersOf(old) {
			g.network.Cut(f.id, old.id)
		}
		term, mark := old.CurrentTerm(), old.Mark()
		time.Sleep(time.Second)
		if now, leading := old.Confirmed(term); leading {
			t.Fatalf("confirmed up to %d of %d without an answer", now, mark)
		}
		g.awaitLeader(old.id)
	})
}

func TestThousandsWait(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		l := g.awaitLeader()
		term := l.CurrentTerm()
		var all sync.WaitGroup
		for range 5000 {
			all.Go(func() {
				if err := l.WaitConfirmed(t.Context(), term, l.Mark()); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		wantError(t, l.WaitConfirmed(ctx, term, l.Mark()), context.Canceled)
		wantError(t, l.WaitConfirmed(t.Context(), term-1, l.Mark()), raftstore.ErrNotLeader)
	})
}

func TestReadIndex(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		l := g.awaitLeader()
		f := g.followersOf(l)[0]
		g.propose(l, numberedEntries(100)...)

		// A follower gets a read index from the leader and waits until it has applied it.
		index, err := l.ReadIndex(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if err := f.WaitApplied(t.Context(), index); err != nil {
			t.Fatal(err)
		}
		if got := len(f.machine.read()); got != 100 {
			t.Fatalf("read %d entries, want 100", got)
		}
		_, err = f.ReadIndex(t.Context())
		wantError(t, err, raftstore.ErrNotLeader)

		g.network.Isolate(l.id)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = l.ReadIndex(ctx)
		wantError(t, err, raftstore.ErrNotLeader)
		ctx, cancel = context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		wantError(t, f.WaitApplied(ctx, index+1000), context.DeadlineExceeded)
	})
}
