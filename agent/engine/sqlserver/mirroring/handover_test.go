package mirroring

import (
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
)

// tenDatabases lists a pool's databases in failover order, which is not alphabetical.
func tenDatabases() []string {
	return []string{"xds", "lis", "rtcab", "rtcxds", "rtcshared", "rgsconfig", "rgsdyn", "cpsdyn", "LcsLog", "mgc"}
}

func TestTenDatabasesMoveTogether(t *testing.T) {
	t.Parallel()
	a, b := startArmedPair(t, tenDatabases()...)
	c := a.newClient(t, "mgc")
	stop := c.startLoad(t)
	c.awaitRows(t, 3)
	a.mustCall(t, "hand over")
	stop()
	b.mustCall(t, "promote")
	a.mustCall(t, "follow")
	b.mustCall(t, "hold")
	c.mustHave(t, b, "mgc")
	b.waitUntil(t, "holds commits", func(s engine.State) bool { return s.Commits == engine.CommitsHeld })
}

func TestHandOverThatFailsHalfWay(t *testing.T) {
	t.Parallel()
	a, b := startArmedPair(t, tenDatabases()...)
	a.instance.Knobs().FailNext("rtcxds", model.Failover, &model.Error{Number: 1430, Class: 16, Message: "unstable"})
	a.mustFail(t, "hand over", "rtcxds", "1430", "the pair is split: xds, lis, rtcab moved to the partner, rtcxds, "+
		"rtcshared, rgsconfig, rgsdyn, cpsdyn, LcsLog, mgc not")
	s := a.waitUntil(t, "is split", func(s engine.State) bool { return strings.Contains(warningText(s), "split:") })
	if s.Role != engine.RolePrimary || s.Mirror.Attached || s.Commits != engine.CommitsAlone {
		t.Errorf("the primary of a split pair is seen as %+v", s)
	}
	s = b.waitUntil(t, "is split", func(s engine.State) bool { return strings.Contains(warningText(s), "split:") })
	if s.Role != engine.RoleMirror || s.Following {
		t.Errorf("the mirror of a split pair is seen as %+v", s)
	}
	b.mustCall(t, "follow")
	b.waitUntil(t, "follows", func(s engine.State) bool { return s.Following && s.Role == engine.RoleMirror })
	a.waitUntil(t, "has everything back", func(s engine.State) bool { return !strings.Contains(warningText(s), "split") })
	a.mustCall(t, "promote")
	if s := a.observeState(t); s.Role != engine.RolePrimary || !s.Mirror.Attached {
		t.Errorf("repaired: %+v", s)
	}
}

func TestHandOverResumesAfterAgentCrash(t *testing.T) {
	t.Parallel()
	a, b := startArmedPair(t, "one", "two", "three")
	a.instance.Knobs().FailNext("two", model.Failover, &model.Error{Number: 1430, Class: 16, Message: "unstable"})
	a.mustFail(t, "hand over", "split: one moved")
	a.stopEngine(t)
	a.startEngine(t)
	a.mustCall(t, "hand over")
	b.mustCall(t, "promote")
	a.mustCall(t, "follow")
}

func TestCommandsThatSucceedAndFailLater(t *testing.T) {
	t.Parallel()
	a, _ := startArmedPair(t, "one", "two")
	a.instance.Knobs().FailNext("two", model.Failover, nil)
	a.mustCall(t, "hand over")

	a, _ = startArmedPair(t, "one", "two")
	for range sqlserver.ChangeTries {
		a.instance.Knobs().FailNext("one", model.Failover, nil)
	}
	a.mustFail(t, "hand over", "was acknowledged, and one is still PRINCIPAL, SYNCHRONIZED", "nothing has moved")
	if s := a.observeState(t); s.Role != engine.RolePrimary {
		t.Errorf("after a handover without effect: %+v", s)
	}
	a.instance.Knobs().FailNext("one", model.Failover, &model.Error{Number: 1404, Class: 16, Message: "busy"})
	a.mustCall(t, "hand over")
}

func TestManualRoleSwitch(t *testing.T) {
	t.Parallel()
	a, b := startArmedPair(t, "one", "two")
	a.instance.Exec(t, "ALTER DATABASE [one] SET PARTNER FAILOVER", "ALTER DATABASE [two] SET PARTNER FAILOVER")
	b.waitUntil(t, "waits", func(s engine.State) bool {
		return s.Role == engine.RoleMirror && strings.Contains(s.Step, "principal of 2 databases")
	})
	a.waitUntil(t, "is mirror", func(s engine.State) bool { return s.Role == engine.RoleMirror })
	// The record still names the first host, so its agent has it promoted.
	a.mustCall(t, "promote")
	a.awaitRoles(t, "one P SYNCHRONIZED, two P SYNCHRONIZED")
	b.waitUntil(t, "follows", func(s engine.State) bool { return s.Following && s.Step == "" })
}

func TestManualRoleSwitchOfOneDatabase(t *testing.T) {
	t.Parallel()
	a, b := startArmedPair(t, "one", "two")
	a.instance.Exec(t, "ALTER DATABASE [two] SET PARTNER FAILOVER")
	b.waitUntil(t, "does not follow", func(s engine.State) bool { return !s.Following && strings.Contains(warningText(s), "split") })
	b.mustCall(t, "follow")
	a.awaitRoles(t, "one P SYNCHRONIZED, two P SYNCHRONIZED")
	a.mustCall(t, "promote")
	a.waitUntil(t, "serves", func(s engine.State) bool { return s.Role == engine.RolePrimary && s.Mirror.Attached })
}
