package mirroring

import (
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
)

func TestLifecycle(t *testing.T) {
	t.Parallel()
	a, b := startPair(t, "one", "two")
	first := a.observeState(t)
	if first.Role != engine.RolePrimary || first.SystemID == "" || first.Data != engine.DataPresent || first.LossBound == 0 {
		t.Fatalf("a principal before there was an agent is seen as %+v", first)
	}
	second := b.observeState(t)
	if second.Role != engine.RoleMirror || second.SystemID != first.SystemID || !second.Following {
		t.Fatalf("its mirror is seen as %+v", second)
	}
	a.mustCall(t, "promote")
	b.mustCall(t, "follow")
	if s := a.observeState(t); s.Commits != engine.CommitsAlone || !s.Mirror.Attached || s.Mirror.Flushed != s.Position {
		t.Fatalf("promoted: %+v", s)
	}
	a.mustCall(t, "hold")
	s := a.waitUntil(t, "holds commits", func(s engine.State) bool { return s.Commits == engine.CommitsHeld })
	if len(s.Databases) != 2 || s.Databases[0].Role != "Principal" || s.Databases[0].Status != "Synchronized" {
		t.Errorf("databases are shown as %+v", s.Databases)
	}
	if want := lease + fenceTime; s.LossBound != want {
		t.Errorf("loss bound %v, want %v", s.LossBound, want)
	}

	c := a.newClient(t, "one")
	stop := c.startLoad(t)
	c.awaitRows(t, 5)
	a.mustCall(t, "hand over")
	stop()
	a.awaitRoles(t, "one M SYNCHRONIZED, two M SYNCHRONIZED")
	b.waitUntil(t, "waits for the witness", func(s engine.State) bool {
		return s.Role == engine.RoleMirror && s.Step == "principal of 2 databases, waiting for the witness" &&
			s.Following && s.Promotable && s.Writable
	})
	// After saving its step-down, an agent fences and then stops the database.
	a.mustCall(t, "fence")
	a.mustCall(t, "stop")
	a.mustCall(t, "stop")
	if n := a.service.killed(); n != 0 {
		t.Errorf("an instance that has handed everything over was killed %d times", n)
	}
	b.mustCall(t, "promote")
	if s := b.observeState(t); s.Role != engine.RolePrimary || !s.Mirror.Attached {
		t.Fatalf("promoted: %+v", s)
	}
	a.mustCall(t, "follow")
	b.mustCall(t, "hold")
	c.mustHave(t, b, "one")
	b.waitUntil(t, "holds commits", func(s engine.State) bool { return s.Commits == engine.CommitsHeld })

	// From here on, Fence kills the process again.
	a.mustCall(t, "fence")
	if n := a.service.killed(); n == 0 {
		t.Error("Fence did not kill the mirror")
	}
	b.waitUntil(t, "is exposed", func(s engine.State) bool { return s.Commits == engine.CommitsAlone && !s.Mirror.Attached })
	if s := a.observeState(t); s.Running || s.Promotable {
		t.Errorf("stopped: %+v", s)
	}
	a.mustCall(t, "follow")
	a.waitUntil(t, "follows", func(s engine.State) bool { return s.Following })
	b.mustCall(t, "release")
	if s := b.observeState(t); s.Commits != engine.CommitsAlone {
		t.Errorf("released: %v", s.Commits)
	}
	b.mustCall(t, "let go")
	if s := b.observeState(t); s.Role != engine.RolePrimary {
		t.Errorf("after LetGo: %+v", s)
	}
}
