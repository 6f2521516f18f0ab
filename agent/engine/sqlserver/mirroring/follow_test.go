package mirroring

import (
	"errors"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
)

func TestUnprovenExitNeedsOperator(t *testing.T) {
	t.Parallel()
	a, b := startArmedPair(t, "one", "two")
	c := a.newClient(t, "one")
	stop := c.startLoad(t)
	c.awaitRows(t, 10)
	a.stopEngine(t) // no more polls
	a.service.crash()
	stop()
	b.mustCall(t, "promote")
	a.startEngine(t)
	a.mustFail(t, "follow", "one is SUSPENDED after a forced service", "the agent had not polled the instance",
		"ALTER DATABASE [one] SET PARTNER RESUME")
	if err := a.callEngine(t, "follow"); !errors.Is(err, sqlserver.ErrHuman) {
		t.Errorf("%v is not an error for an operator", err)
	}
	a.waitUntil(t, "reports it", func(s engine.State) bool {
		return s.Role == engine.RoleMirror && !s.Following && !s.Promotable && strings.Contains(warningText(s), "discards them")
	})
	a.awaitRoles(t, "one M SUSPENDED, two M SUSPENDED")
	// An operator has compared the copies and resumes.
	b.instance.Exec(t, "ALTER DATABASE [one] SET PARTNER RESUME", "ALTER DATABASE [two] SET PARTNER RESUME")
	a.mustCall(t, "follow")
	b.mustCall(t, "hold")
}

func TestExitWhileExposedProvesNothing(t *testing.T) {
	t.Parallel()
	a, b := startArmedPair(t, "one", "two")
	a.instance.Exec(t, "ALTER DATABASE [two] SET PARTNER SUSPEND")
	a.waitUntil(t, "is exposed", func(s engine.State) bool { return s.Commits == engine.CommitsAlone })
	a.mustCall(t, "fence")
	if e := a.engine.memory.Read().Ended; e == nil || e.Proven || !strings.Contains(e.Why, "two PRINCIPAL SUSPENDED") {
		t.Errorf("the exit of an exposed primary was recorded as %+v", e)
	}
	b.mustFail(t, "promote", "two")
}

func TestManualSuspendIsNotResumed(t *testing.T) {
	t.Parallel()
	a, b := startArmedPair(t, "one", "two")
	a.instance.Exec(t, "ALTER DATABASE [two] SET PARTNER SUSPEND")
	b.waitUntil(t, "sees it", func(s engine.State) bool { return !s.Following })
	b.mustFail(t, "follow", "two is SUSPENDED, and not by a failover of this pair", "SET PARTNER RESUME")
	b.awaitRoles(t, "one M SYNCHRONIZED, two M SUSPENDED")
}

func TestAFormerPrincipalIsNotStartedBeforeItsPartnerAnswers(t *testing.T) {
	t.Parallel()
	a, b := startArmedPair(t, "one")
	a.service.crash()
	b.service.crash()
	a.mustFail(t, "follow", "they are not started before it answers")
	if s := a.observeState(t); s.Running {
		t.Error("it was started")
	}
	// The partner is running as a mirror, so there is no principal to replicate from.
	if err := b.service.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	a.mustFail(t, "follow", "the partner is not principal of one: they are not started")
	if s := a.observeState(t); s.Running {
		t.Error("it was started")
	}
}

func TestUnopenedPrincipalIsAPrimary(t *testing.T) {
	t.Parallel()
	a, b := startArmedPair(t, "one")
	b.service.crash()
	a.stopEngine(t)
	a.service.end()
	a.startEngine(t)
	// The instance is started manually while its partner is down.
	if err := a.service.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	a.waitUntil(t, "is a primary that has to be fenced", func(s engine.State) bool { return s.Role == engine.RolePrimary })
	if m := a.engine.memory.Read(); len(m.Opened) > 0 {
		t.Errorf("an unopened run was recorded as open: %+v", m.Opened)
	}
}
