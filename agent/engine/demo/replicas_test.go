//go:build linux

package demo

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

func (h *host) mustReplicate(primary *host, delay time.Duration) {
	h.t.Helper()
	peer := primary.asPeer()
	peer.Async, peer.Delay, peer.Verify = true, delay, true
	h.must(h.Follow(h.ctx(), peer, nil))
}

func (h *host) awaitLogOf(primary *host) engine.State {
	h.t.Helper()
	end := primary.observeState().Position
	return h.waitUntil("it has the primary's log", func(s engine.State) bool { return s.Position == end })
}

// The replica streams under the very name that commits are held for.
func TestReplicaAcknowledgesOnlyAsMirror(t *testing.T) {
	a, c := newPrimary(t), newHost(t)
	c.mustReplicate(a, 0)
	before, done, writer := c.awaitLogOf(a), make(chan error, 1), dialClient(t, a)
	go func() { done <- writer.setKey("k") }()
	c.waitUntil("the commit arrives", func(s engine.State) bool { return s.Position != before.Position })
	if s := a.observeState(); s.Mirror.Attached || len(done) > 0 || !before.Async {
		t.Fatalf("the replica counts as the mirror: %+v, replica %+v", s, before)
	}
	c.mustFollow(a)
	a.must(<-done)
	if s := c.observeState(); s.Async || s.Run != before.Run {
		t.Errorf("as the mirror: %+v, want run %s", s, before.Run)
	}
}

func TestDelayedReplica(t *testing.T) {
	a, _ := newPair(t)
	c := newHost(t)
	c.mustReplicate(a, time.Hour)
	a.must(dialClient(t, a).setKey("k"))
	s, reader := c.awaitLogOf(a), dialClient(t, c)
	if got, err := reader.sendRequest("GET k"); got != "NONE" || s.Replayed == s.Position {
		t.Errorf("before the delay: %q, %v, %+v", got, err, s)
	}
	c.mustReplicate(a, time.Millisecond)
	c.waitUntil("the commit is applied", func(s engine.State) bool { return s.Replayed == s.Position })
	if got, err := reader.sendRequest("GET k"); got != "VALUE 1" {
		t.Errorf("after the delay: %q, %v", got, err)
	}
}

func TestPromoteKeepsReleased(t *testing.T) {
	a := newPrimary(t)
	a.must(a.ReleaseCommits(a.ctx()))
	next := engine.Peer{Pair: "sales", Mirror: "c=db", KeepReleased: true}
	for _, want := range []engine.Commits{engine.CommitsAlone, engine.CommitsHeld} { // running, then stopped
		a.must(a.Promote(a.ctx(), next))
		if got := a.observeState().Commits; got != want {
			t.Errorf("commits are %v, want %v", got, want)
		}
		a.must(a.Stop(a.ctx()))
	}
}

func TestDivergedCommitsAreReportedOnce(t *testing.T) {
	a, c := newPrimary(t), newHost(t)
	a.must(a.ReleaseCommits(a.ctx()))
	c.mustReplicate(a, 0)
	writer := dialClient(t, a)
	a.must(writer.setKey("common"))
	c.awaitLogOf(a)
	c.mustPromote()
	a.must(writer.setKey("first"))
	time.Sleep(2 * time.Millisecond) // commit times have a resolution of 1 ms
	a.must(writer.setKey("last"))

	var got []engine.Divergence
	peer := c.asPeer()
	peer.Verify, peer.OnDiverged = true, func(d engine.Divergence) { got = append(got, d) }
	for range 2 {
		a.must(a.Follow(a.ctx(), peer, nil))
	}
	if len(got) != 1 || got[0].Commits != 2 || got[0].Span <= 0 || got[0].Bytes == 0 {
		t.Fatalf("got %+v, want one report of two commits", got)
	}
	if saved, err := os.ReadFile(got[0].SavedIn); !strings.Contains(string(saved), "set last") {
		t.Errorf("saved log: %q, %v", saved, err)
	}
}
