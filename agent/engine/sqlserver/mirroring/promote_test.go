package mirroring

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/test/fake/sqlservertest"
	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
)

// crashUnderLoad kills a primary's process after some rows were acknowledged.
func crashUnderLoad(t *testing.T, h *host, database string) *client {
	t.Helper()
	c := h.newClient(t, database)
	stop := c.startLoad(t)
	c.awaitRows(t, 10)
	h.service.crash()
	stop()
	select {
	case <-h.engine.Exits():
	case <-time.After(5 * time.Second):
		t.Fatal("the process exit was not reported")
	}
	return c
}

func TestThePrimaryDies(t *testing.T) {
	t.Parallel()
	a, b := startArmedPair(t, "one", "two")
	c := crashUnderLoad(t, a, "two")
	b.mustCall(t, "promote")
	c.mustHave(t, b, "two")
	if s := b.observeState(t); s.Role != engine.RolePrimary || s.Mirror.Attached || s.Commits != engine.CommitsAlone {
		t.Errorf("the new primary is seen as %+v", s)
	}
	if err := b.newClient(t, "two").writeRow(t.Context()); err != nil {
		t.Errorf("the new primary rejects writes: %v", err)
	}
	// The exit came right after a poll that rules out data loss, so the former primary may rejoin as a mirror.
	a.mustCall(t, "follow")
	a.waitUntil(t, "follows", func(s engine.State) bool {
		return s.Following && !strings.Contains(warningText(s), "SUSPENDED")
	})
	b.mustCall(t, "hold")
	c.mustHave(t, b, "two")
}

func TestThePrimarysAgentIsDead(t *testing.T) {
	t.Parallel()
	a, b := startArmedPair(t, "one", "two")
	c := a.endUnderLoad(t, "one")
	b.mustCall(t, "promote")
	c.mustHave(t, b, "one")
	a.awaitRoles(t, "one M SYNCHRONIZED, two M SYNCHRONIZED")
	if s := b.observeState(t); !s.Mirror.Attached {
		t.Errorf("the mirror was lost in a role switch: %+v", s)
	}
}

func TestUnresponsivePrimary(t *testing.T) {
	t.Parallel()
	a, b := armedWith(t, model.MirroringBehavior{ReconnectDelay: time.Second}, "one", "two")
	c := a.endUnderLoad(t, "one")
	if err := a.instance.Knobs().Listener(false); err != nil {
		t.Fatal(err)
	}
	b.mustCall(t, "promote")
	c.mustHave(t, b, "one")
	if _, state, _ := b.instance.Model().EndpointState(); state != "STARTED" {
		t.Errorf("the mirroring endpoint is %s after the promotion", state)
	}
	a.awaitRoles(t, "one M SUSPENDED, two M SUSPENDED")
}

func TestPromotionResumesAfterAgentCrash(t *testing.T) {
	t.Parallel()
	a, b := startArmedPair(t, "one", "two")
	isolateHost(t, a)
	b.instance.Knobs().FailNext("two", model.ForceService, &model.Error{Number: 1430, Class: 16, Message: "unstable"})
	b.mustFail(t, "promote", "force service of two", "1430")
	if _, state, _ := b.instance.Model().EndpointState(); state != "STARTED" {
		t.Fatalf("the endpoint is %s half way", state)
	}
	b.stopEngine(t)
	b.startEngine(t)
	b.mustCall(t, "promote")
	b.waitUntil(t, "serves", func(s engine.State) bool { return s.Role == engine.RolePrimary })
	if _, state, _ := b.instance.Model().EndpointState(); state != "STARTED" {
		t.Errorf("the mirroring endpoint is %s after the promotion", state)
	}
}

func TestAMirrorThatRestartedIsNoEvidence(t *testing.T) {
	t.Parallel()
	a, b := startArmedPair(t, "one", "two")
	crashUnderLoad(t, a, "one")
	b.waitUntil(t, "has lost its partner", func(s engine.State) bool { return !s.Following })
	b.mustCall(t, "stop")
	b.waitUntil(t, "is stopped", func(s engine.State) bool { return !s.Running })
	b.mustFail(t, "promote", "this instance was restarted after one was last seen synchronized")
	if s := b.observeState(t); s.Promotable || s.Role != engine.RoleMirror {
		t.Errorf("a mirror without evidence is seen as %+v", s)
	}
	b.awaitRoles(t, "one M DISCONNECTED, two M DISCONNECTED")
}

func TestNothingIsForcedWhereSomethingIsMissing(t *testing.T) {
	t.Parallel()
	t.Run("suspended", func(t *testing.T) {
		a, b := startArmedPair(t, "one", "two")
		a.instance.Exec(t, "ALTER DATABASE [two] SET PARTNER SUSPEND")
		b.waitUntil(t, "sees it", func(s engine.State) bool { return s.NotPromotable == "two is SUSPENDED" })
		crashUnderLoad(t, a, "one")
		b.mustFail(t, "promote", "two")
		b.awaitRoles(t, "one M DISCONNECTED, two M SUSPENDED")
	})
	t.Run("catching up", func(t *testing.T) {
		a, b := startArmedPair(t, "one", "two")
		a.instance.Exec(t, "ALTER DATABASE [two] SET PARTNER SUSPEND")
		a.waitUntil(t, "is exposed", func(s engine.State) bool { return s.Commits == engine.CommitsAlone })
		c := a.newClient(t, "two")
		for range 20 {
			if err := c.writeRow(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		b.instance.Knobs().Delay(a.instance.Endpoint(), 300*time.Millisecond)
		a.instance.Knobs().Delay(b.instance.Endpoint(), 300*time.Millisecond)
		a.instance.Exec(t, "ALTER DATABASE [two] SET PARTNER RESUME")
		b.waitUntil(t, "catches up", func(s engine.State) bool { return s.NotPromotable == "two is SYNCHRONIZING" })
		a.service.crash()
		b.mustFail(t, "promote", "service is not forced", "two")
		b.awaitRoles(t, "one M DISCONNECTED, two M DISCONNECTED")
	})
	t.Run("not mirrored", func(t *testing.T) {
		a, b := startArmedPair(t, "one", "two")
		a.instance.Exec(t, "ALTER DATABASE [two] SET PARTNER OFF")
		b.waitUntil(t, "sees it", func(s engine.State) bool { return !s.Promotable })
		if s := a.observeState(t); s.Role != engine.RolePrimary || s.Mirror.Attached {
			t.Errorf("a primary that has lost a session is seen as %+v", s)
		}
		b.mustFail(t, "promote", "two is not mirrored")
	})
}

func TestBothHostsRestart(t *testing.T) {
	t.Parallel()
	a, b := startArmedPair(t, "one", "two")
	a.stopEngine(t)
	b.stopEngine(t)
	a.service.end()
	b.service.end()
	a.startEngine(t)
	b.startEngine(t)
	b.mustFail(t, "promote", "restarted")
	a.waitUntil(t, "is stopped", func(s engine.State) bool { return !s.Running && !s.Promotable })
	a.mustCall(t, "promote")
	if m := a.engine.memory.Read(); m.Ended != nil || len(m.Opened) != 2 {
		t.Errorf("a re-promoted primary still stores %+v", m)
	}
	b.mustCall(t, "follow")
	a.mustCall(t, "hold")
}

func TestThePairsOwnSessionsOnly(t *testing.T) {
	t.Parallel()
	a, b := startArmedPair(t, "one")
	other := b.asPeer()
	other.SystemID = "mirroring:0123456789abcdef"
	for what, do := range map[string]func() error{
		"follow":  func() error { return b.engine.Follow(t.Context(), other, nil) },
		"promote": func() error { return b.engine.Promote(t.Context(), other) },
		"hold":    func() error { return a.engine.HoldCommits(t.Context(), other) },
		"hand over": func() error {
			_, err := a.engine.HandOver(t.Context(), other)
			return err
		},
	} {
		if err := do(); !errors.Is(err, engine.ErrForeign) {
			t.Errorf("%s: %v, want %v", what, err, engine.ErrForeign)
		}
	}
	a.awaitRoles(t, "one P SYNCHRONIZED")
}

func TestAPrimaryThatIsCutOffIsExposedAndThenBack(t *testing.T) {
	t.Parallel()
	a, b := startArmedPair(t, "one", "two")
	a.instance.Knobs().Cut(b.instance.Endpoint(), true, true)
	b.instance.Knobs().Cut(a.instance.Endpoint(), true, true)
	a.instance.Knobs().Reset(b.instance.Endpoint())
	a.waitUntil(t, "is exposed", func(s engine.State) bool {
		return s.Role == engine.RolePrimary && s.Commits == engine.CommitsAlone && !s.Mirror.Attached
	})
	b.waitUntil(t, "has lost its partner", func(s engine.State) bool { return !s.Following && s.Promotable })
	a.mustCall(t, "release")
	a.instance.Knobs().Cut(b.instance.Endpoint(), false, false)
	b.instance.Knobs().Cut(a.instance.Endpoint(), false, false)
	sqlservertest.Synchronized(t, a.instance, "one", "two")
	a.waitUntil(t, "does not hold by itself", func(s engine.State) bool {
		return s.Mirror.Attached && s.Commits == engine.CommitsAlone && s.Mirror.Flushed == s.Position
	})
	a.mustCall(t, "hold")
	a.waitUntil(t, "holds commits", func(s engine.State) bool { return s.Commits == engine.CommitsHeld })
}
