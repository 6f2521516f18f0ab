//go:build linux

package demo

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

func shorter(ctx context.Context, t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, d)
	t.Cleanup(cancel)
	return ctx
}

// A pair survives a primary crash: it is detected immediately, the mirror is promoted without losing acknowledged
// commits, and the old primary rejoins without its unacknowledged ones.
func TestFailover(t *testing.T) {
	a, b := newPair(t)
	c := dialClient(t, a)
	for i := range 20 {
		a.must(c.setKey(fmt.Sprintf("key%d", i)))
	}
	if s := a.observeState(); s.Role != engine.RolePrimary || s.Commits != engine.CommitsHeld ||
		!s.Mirror.Attached || s.Mirror.Flushed != s.Position {
		t.Fatalf("primary: %+v", s)
	}
	if s := b.observeState(); s.Role != engine.RoleMirror || !s.Following || !s.Promotable ||
		s.Position != a.observeState().Position || s.SystemID != a.observeState().SystemID {
		t.Fatalf("mirror: %+v", s)
	}
	run := a.observeState().Run
	a.sendSignal(syscall.SIGKILL)
	if exit := a.awaitExit(); exit.Run != run || exit.Reason != "signal: killed" {
		t.Errorf("exit %+v of run %s", exit, run)
	}
	b.mustPromote()
	if s := b.observeState(); s.Role != engine.RolePrimary || s.Commits != engine.CommitsHeld || s.Position.Timeline != 3 {
		t.Fatalf("promoted: %+v", s)
	}
	b.must(b.ReleaseCommits(b.ctx()))
	if s := b.observeState(); s.Commits != engine.CommitsAlone {
		t.Fatalf("released: %+v", s)
	}
	c = dialClient(t, b)
	for i := range 20 {
		if answer, err := c.sendRequest(fmt.Sprintf("GET key%d", i)); answer != "VALUE 1" {
			t.Errorf("key%d after the failover: %q, %v", i, answer, err)
		}
	}
	if s := a.observeState(); s.Running || s.Data != engine.DataPresent || !s.Promotable || s.Run != "" {
		t.Errorf("stopped: %+v", s)
	}
	a.mustFollow(b)
	b.must(b.HoldCommits(b.ctx(), a.asPeer()))
	b.must(c.setKey("after"))
	if s := a.waitUntil("it has everything", func(s engine.State) bool { return s.Position == b.observeState().Position }); !s.Following {
		t.Errorf("a mirror again: %+v", s)
	}
	b.expectNoExit()
}

// Acknowledged commits survive kill -9; permission to commit without the mirror does not.
func TestKillKeepsAcknowledgedCommits(t *testing.T) {
	h := newPrimary(t)
	h.must(h.ReleaseCommits(h.ctx()))
	c := dialClient(t, h)
	acknowledged := 0
	for c.setKey(fmt.Sprint(acknowledged)) == nil {
		if acknowledged++; acknowledged == 100 {
			go h.sendSignal(syscall.SIGKILL)
		}
	}
	h.awaitExit()
	h.mustPromote()
	if s := h.observeState(); s.Commits != engine.CommitsHeld {
		t.Errorf("promoted again: %+v", s)
	}
	c = dialClient(t, h)
	for i := range acknowledged {
		if answer, err := c.sendRequest(fmt.Sprint("GET ", i)); answer != "VALUE 1" {
			t.Fatalf("acknowledged %d: %q, %v", i, answer, err)
		}
	}
	h.expectNoExit()
}

// A switchover ends with the mirror's confirmation that it has every commit.
func TestHandOver(t *testing.T) {
	a, b := newPair(t)
	a.must(dialClient(t, a).setKey("a"))
	end := a.observeState().Position
	h, err := a.HandOver(a.ctx(), b.asPeer())
	a.must(err)
	if !h.MirrorHasEverything || h.Final != end {
		t.Fatalf("hand over: %+v, want %v", h, end)
	}
	if s := a.observeState(); s.Running {
		t.Fatalf("after the hand-over: %+v", s)
	}
	b.mustPromote()
	a.mustFollow(b)
	b.must(dialClient(t, b).setKey("b"))
	a.must(a.Stop(a.ctx()))

	// Without the mirror, the handover does not report it as caught up.
	before, waits := b.observeState().Position, make(chan error, 1)
	c := dialClient(t, b)
	go func() { waits <- c.setKey("c") }()
	b.waitUntil("the commit waits", func(s engine.State) bool { return s.Position != before })
	h, err = b.HandOver(shorter(b.ctx(), t, 2*time.Second), a.asPeer())
	b.must(err)
	if h.MirrorHasEverything {
		t.Errorf("hand over without a mirror: %+v", h)
	}
	if err := <-waits; err == nil {
		t.Error("a commit was acknowledged that the mirror lacks")
	}
	a.expectNoExit()
	b.expectNoExit()
}

// The next agent adopts the process and detects its exit.
func TestAdoption(t *testing.T) {
	h := newPrimary(t)
	before := h.observeState()
	h.must(h.Close())
	h.openEngine()
	if after := h.observeState(); after.Run != before.Run || after.Role != engine.RolePrimary || after.Commits != engine.CommitsHeld {
		t.Fatalf("adopted %+v, was %+v", after, before)
	}
	h.expectNoExit()
	h.sendSignal(syscall.SIGKILL)
	if exit := h.awaitExit(); exit.Run != before.Run {
		t.Errorf("exit %+v of run %s", exit, before.Run)
	}
	h.mustPromote()
	if s := h.observeState(); s.Run == before.Run {
		t.Error("two runs have the same ID")
	}
}

// A demodb that an operator starts is a mirror whose clients cannot write.
func TestStartByHand(t *testing.T) {
	h := newPrimary(t)
	h.must(h.ReleaseCommits(h.ctx()))
	h.must(h.Fence(h.ctx()))
	startByHand(t, h.cfg)
	s := h.waitUntil("it runs", func(s engine.State) bool { return s.Running })
	if s.Role != engine.RoleMirror || s.Commits != engine.CommitsUnknown || s.Following {
		t.Errorf("started by hand: %+v", s)
	}
	if err := dialClient(t, h).setKey("a"); err == nil || !strings.HasPrefix(err.Error(), "ERR readonly") {
		t.Errorf("write: %v", err)
	}
	if err := startByHand(t, h.cfg).Wait(); err == nil {
		t.Error("two processes on one directory")
	}
	h.mustPromote()
	if again := h.observeState(); again.Run != s.Run || again.Commits != engine.CommitsHeld {
		t.Errorf("promoted: %+v", again)
	}
	h.sendSignal(syscall.SIGKILL)
	if exit := h.awaitExit(); exit.Run != s.Run {
		t.Errorf("exit %+v of run %s", exit, s.Run)
	}
}

// Follow on a primary, and on a mirror that follows already.
func TestFollowFromAnyState(t *testing.T) {
	a, b := newPair(t)
	run := b.observeState().Run
	b.mustFollow(a)
	if s := b.observeState(); s.Run != run || !s.Following {
		t.Errorf("a mirror that follows was not left alone: %+v", s)
	}
	b.mustPromote()
	b.mustFollow(a)
	if s := b.observeState(); s.Run == run || s.Role != engine.RoleMirror || !s.Following {
		t.Errorf("a primary did not become a mirror by a restart: %+v", s)
	}
	b.expectNoExit()
}

// LetGo makes a primary commit alone until it exits, and changes nothing else.
func TestLetGo(t *testing.T) {
	a, b := newPair(t)
	b.must(b.LetGo(b.ctx()))
	if s := b.observeState(); s.Role != engine.RoleMirror || !s.Following {
		t.Errorf("mirror after LetGo: %+v", s)
	}
	b.must(b.Fence(b.ctx()))
	a.must(a.LetGo(a.ctx()))
	a.must(dialClient(t, a).setKey("a"))
	if s := a.observeState(); s.Role != engine.RolePrimary || s.Commits != engine.CommitsAlone {
		t.Errorf("primary after LetGo: %+v", s)
	}
	a.must(a.Stop(a.ctx()))
	a.must(a.LetGo(a.ctx()))
	if s := a.observeState(); s.Running {
		t.Errorf("started: %+v", s)
	}
	a.expectNoExit()
}

// Calls without a database or a process.
func TestEmptyDirectory(t *testing.T) {
	h := newHost(t)
	if s := h.observeState(); s.Running || s.Data != engine.DataEmpty || s.Promotable {
		t.Errorf("state: %+v", s)
	}
	if err := h.Promote(h.ctx(), h.asPeer()); !errors.Is(err, engine.ErrNoData) {
		t.Errorf("promote: %v", err)
	}
	h.must(h.Stop(h.ctx()))
	h.must(h.Fence(h.ctx()))
	if _, err := h.HandOver(h.ctx(), h.asPeer()); err == nil {
		t.Error("HandOver succeeded on a stopped server")
	}
}
