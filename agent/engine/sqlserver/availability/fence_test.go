package availability

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/test/fake/sqlservertest"
	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
)

// budget is the timeout of a fence that is expected to kill the process.
const budget = time.Second

func fence(t *testing.T, h *host) { fenceWithin(t, h, budget) }

// fenceWithin fences a responsive instance, with a timeout long enough for a busy machine.
func fenceWithin(t *testing.T, h *host, most time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), most)
	defer cancel()
	must(t, h.engine.Fence(ctx))
}

func TestFenceTakesTheGroupOffline(t *testing.T) {
	t.Parallel()
	a, b := startHeldPair(t, layout{})
	client := a.openDB("rtcxds")
	must(t, client.PingContext(t.Context()))
	fenceWithin(t, a, time.Minute)
	if a.process.killCount() != 0 {
		t.Fatal("the instance was killed although the group went offline")
	}
	if err := client.PingContext(t.Context()); err == nil {
		t.Fatal("a client's session outlived the fence")
	}
	if s := a.observeState(); s.Role != engine.RoleMirror || s.Following {
		t.Fatalf("a fenced instance shows %+v", s)
	}
	if err := a.writeRow("rtcxds", "x", time.Second); err == nil {
		t.Fatal("a fenced primary acknowledged a commit")
	}
	a.process.crash()
	must(t, a.process.Start(t.Context()))
	if err := a.writeRow("rtcxds", "x", time.Second); err == nil {
		t.Fatal("a restart made the fenced instance writable")
	}
	a.promote(b)
	a.holdCommits(b)               // or b may not be synchronized again, and rightly refuses to take over
	fenceWithin(t, a, time.Minute) // on a connection to the previous run
	if a.process.killCount() != 0 {
		t.Fatal("the second fence has killed the instance")
	}
	must(t, b.engine.Promote(t.Context(), a.asPeer()))
}

func TestFenceKills(t *testing.T) {
	t.Parallel()
	hangs := map[string]func(h *host){
		"an instance that hangs":                       func(h *host) { h.Knobs().Hang(true) },
		"an instance that does not listen for clients": func(h *host) { h.Knobs().HangClients(true) },
		"a command that changes nothing": func(h *host) {
			h.Knobs().FailNext(groupName, model.Verb(model.GroupOffline), nil)
		},
		"a command that is refused": func(h *host) {
			h.Knobs().FailNext(groupName, model.Verb(model.GroupOffline), &model.Error{Number: 41150, Class: 16})
		},
		"a long rollback":      func(h *host) { h.Knobs().SlowRollback(time.Minute) },
		"a group that is gone": func(h *host) { h.engine.Config.Group = "other" },
	}
	for what, hang := range hangs {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			a, _ := startHeldPair(t, layout{})
			hang(a)
			fence(t, a)
			if a.process.killCount() != 1 || a.process.isRunning() {
				t.Fatal("the instance was not killed")
			}
			select {
			case exit := <-a.engine.Exits():
				t.Fatalf("a fence was reported as an exit: %+v", exit)
			default:
			}
		})
	}
}

func TestFenceRefusesANewCall(t *testing.T) {
	t.Parallel()
	a, b := startHeldPair(t, layout{})
	a.Knobs().FailNext(groupName, model.Verb(model.GroupOffline), nil)
	var promoted error
	a.process.afterKill = func() { promoted = a.engine.Promote(t.Context(), b.asPeer()) }
	fence(t, a)
	wantError(t, promoted, engine.ErrFenced, "")
	if a.process.isRunning() {
		t.Fatal("the process started during the fence is still running")
	}
}

// A failover that timed out may complete after the fence has read the roles.
func TestFenceDuringPromotion(t *testing.T) {
	t.Parallel()
	a, b := startHeldPair(t, layout{})
	losePrimary(a, b)
	b.Knobs().SlowGroups(time.Minute)
	promoted := make(chan error, 1)
	go func() { promoted <- b.engine.Promote(t.Context(), a.asPeer()) }()
	sqlservertest.Eventually(t, "failover under way", func() (bool, string) {
		local := b.Model().Groups()[0].Local
		return local.Operational == "PENDING_FAILOVER", local.Operational
	})
	fence(t, b)
	wantError(t, <-promoted, engine.ErrFenced, "")
	if b.process.killCount() != 1 {
		t.Fatal("the instance was left to become primary")
	}
	// It restarts in its former role, and can still take over.
	must(t, b.engine.Promote(t.Context(), a.asPeer()))
}

// A failover that was acknowledged without visible effect may also complete later.
func TestFenceAfterPromotionWithoutEffect(t *testing.T) {
	t.Parallel()
	a, b := startHeldPair(t, layout{})
	losePrimary(a, b)
	for range sqlserver.ChangeTries {
		b.Knobs().FailNext(groupName, model.Verb(model.GroupFailover), nil)
	}
	wantError(t, b.engine.Promote(t.Context(), a.asPeer()), nil, "was acknowledged, and the group lync is still")
	fence(t, b)
	if b.process.killCount() != 1 {
		t.Fatal("the instance was left to become primary")
	}
}

// An isolated primary cannot acknowledge commits, fenced or not, and its extra commits are discarded afterwards.
func TestCutOffPrimaryAcknowledgesNothing(t *testing.T) {
	t.Parallel()
	a, b := startHeldPair(t, layout{})
	must(t, a.writeRow("rtcxds", "1", 10*time.Second))
	a.Knobs().Cut(b.Endpoint(), true, true)
	b.Knobs().Cut(a.Endpoint(), true, true)
	a.Knobs().Cut(a.third.Endpoint(), true, true)
	wantError(t, a.writeRow("rtcxds", "unacknowledged", 300*time.Millisecond), nil, "")
	b.waitUntil("without a primary", func(s engine.State) bool { return !s.Following && s.Promotable })
	must(t, b.engine.Promote(t.Context(), a.asPeer()))
	must(t, b.engine.ReleaseCommits(t.Context()))
	must(t, b.writeRow("rtcxds", "2", 10*time.Second))
	wantError(t, a.writeRow("rtcxds", "unacknowledged", 300*time.Millisecond), nil, "")
	fence(t, a)
	a.Knobs().Cut(b.Endpoint(), false, false)
	a.Knobs().Cut(a.third.Endpoint(), false, false)
	b.Knobs().Cut(a.Endpoint(), false, false)
	must(t, a.engine.Follow(t.Context(), b.asPeer(), nil))
	a.waitUntil("follows", func(s engine.State) bool { return s.Following && s.Promotable })
	b.holdCommits(a)
	h, err := b.engine.HandOver(t.Context(), a.asPeer())
	if err != nil || !h.MirrorHasEverything {
		t.Fatalf("hand over: %+v, %v", h, err)
	}
	must(t, a.engine.Promote(t.Context(), b.asPeer()))
	must(t, a.engine.ReleaseCommits(t.Context()))
	wantRows(t, a, "rtcxds", "1", "2")
}

func TestHungInstance(t *testing.T) {
	t.Parallel()
	a, _ := startHeldPair(t, layout{})
	a.Knobs().HangClients(true)
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if _, err := a.engine.Observe(ctx); !errors.Is(err, engine.ErrHung) {
		t.Fatalf("polling a hung instance returned %v", err)
	}
}

func TestStop(t *testing.T) {
	t.Parallel()
	a, b := startHeldPair(t, layout{})
	must(t, a.engine.Stop(t.Context()))
	must(t, a.engine.Stop(t.Context()))
	if s := a.observeState(); !s.Running || s.Role != engine.RoleMirror || a.process.killCount() != 0 {
		t.Fatalf("a stopped primary shows %+v", s)
	}
	must(t, b.engine.Promote(t.Context(), a.asPeer()))
	for range sqlserver.ChangeTries {
		b.Knobs().FailNext(groupName, model.Verb(model.GroupOffline), &model.Error{Number: 41150, Class: 16})
	}
	must(t, b.engine.Stop(t.Context()))
	if b.process.isRunning() {
		t.Fatal("an instance that does not go offline was left running")
	}
}

// OFFLINE returns before the role has changed.
func TestFenceWaitsForOffline(t *testing.T) {
	t.Parallel()
	for _, l := range []layout{{}, {basic: true}, {behavior: model.GroupBehavior{OfflineBlocks: true}}} {
		a, _ := startHeldPair(t, l)
		a.Knobs().SlowOffline(50 * time.Millisecond)
		fenceWithin(t, a, time.Minute)
		if a.process.killCount() != 0 {
			t.Errorf("%+v: the instance was killed although there was time", l)
		}
		for _, database := range []string{"rtcxds", "rtcab"} {
			if a.writeRow(database, "x", time.Second) == nil {
				t.Errorf("%+v: %s accepts writes after the fence", l, database)
			}
		}
	}
}

func TestHandOverWaitsForRollback(t *testing.T) {
	t.Parallel()
	a, b := startHeldPair(t, layout{})
	a.Knobs().SlowRollback(2 * time.Second) // longer than three attempts of an immediate change
	if h, err := a.engine.HandOver(t.Context(), b.asPeer()); err != nil || !h.MirrorHasEverything {
		t.Fatalf("hand over: %+v, %v", h, err)
	}
}

func TestPollFollowsTheProfile(t *testing.T) {
	t.Parallel()
	a, _ := startHeldPair(t, layout{})
	a.Knobs().HangClients(true)
	time.AfterFunc(2500*time.Millisecond, func() { a.Knobs().HangClients(false) })
	if _, err := a.engine.Observe(engine.WithLease(t.Context(), 12*time.Second)); err != nil {
		t.Error(err)
	}
}
