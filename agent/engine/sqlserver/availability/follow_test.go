package availability

import (
	"slices"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
)

const external = "EXEC sp_set_session_context @key = N'external_cluster', @value = N'yes'; "

func TestResumesOnlyAfterTransientErrors(t *testing.T) {
	t.Parallel()
	a, b := startPair(t, layout{})
	for _, reason := range []string{"REDO", "APPLY", "CAPTURE", "USER", "PARTNER", "RESTART", "UNDO", "REVALIDATION", "XRF_UPDATE"} {
		must(t, b.Knobs().Suspend("rtcab", "SUSPEND_FROM_"+reason))
		b.waitUntil("suspended", func(s engine.State) bool { return !s.Following })
		err := b.engine.Follow(t.Context(), a.asPeer(), nil)
		if !slices.Contains([]string{"REDO", "APPLY", "CAPTURE"}, reason) {
			wantError(t, err, sqlserver.ErrHuman, "SET HADR RESUME")
			b.Exec(t, b.awaitWarning("database_suspended").Command)
			err = b.engine.Follow(t.Context(), a.asPeer(), nil)
		}
		must(t, err)
	}
}

// After a forced failover the former primary has commits that the new one lacks. The agent never discards them,
// even after a restart.
func TestFollowAfterForce(t *testing.T) {
	t.Parallel()
	for _, keep := range []bool{false, true} {
		a, b := startPair(t, layout{behavior: model.GroupBehavior{KeepSuspendReason: keep}})
		b.Exec(t, "ALTER DATABASE rtcab SET HADR SUSPEND")
		a.waitUntil("exposed", func(s engine.State) bool { return !s.Mirror.Attached })
		a.commitRow("rtcab", "worth something")
		a.process.crash()
		b.waitUntil("alone", func(s engine.State) bool { return !s.Following })
		b.Exec(t, external+"ALTER AVAILABILITY GROUP [lync] FORCE_FAILOVER_ALLOW_DATA_LOSS")
		b.promote(a) // continues where the operator stopped
		must(t, b.engine.ReleaseCommits(t.Context()))
		wantError(t, a.engine.Follow(t.Context(), b.asPeer(), nil), sqlserver.ErrHuman, "suspended by a forced failover")

		a.process.crash()
		a.startEngine()
		wantError(t, a.engine.Follow(t.Context(), b.asPeer(), nil), sqlserver.ErrHuman, "suspended by a forced failover")
		must(t, a.Knobs().Suspend("rtcab", "SUSPEND_FROM_REDO"))
		must(t, a.Knobs().Suspend("rtcxds", "SUSPEND_FROM_REDO"))
		wantError(t, a.engine.Follow(t.Context(), b.asPeer(), nil), sqlserver.ErrHuman, "suspended by a forced failover")
		if s := a.observeState(); s.Promotable {
			t.Fatalf("the former primary shows %+v", s)
		}
		a.Exec(t, "ALTER DATABASE rtcab SET HADR RESUME", "ALTER DATABASE rtcxds SET HADR RESUME")
		must(t, a.engine.Follow(t.Context(), b.asPeer(), nil))
	}
}

func TestFollowGetsPastError41104(t *testing.T) {
	t.Parallel()
	for untilRestart, restarts := range map[bool]int{false: 0, true: 1} {
		a, b := startHeldPair(t, layout{})
		must(t, a.engine.Stop(t.Context()))
		b.promote(a)
		a.Knobs().RefuseSecondary(untilRestart)
		must(t, a.engine.Follow(t.Context(), b.asPeer(), nil))
		if n := a.process.killCount(); n != restarts {
			t.Errorf("the instance was restarted %d times, want %d", n, restarts)
		}
	}
}

// The primary restarts and is promoted again, while its mirror stays a secondary.
func TestFollowResetsASecondaryThatFindsNoPrimary(t *testing.T) {
	t.Parallel()
	a, b := startHeldPair(t, layout{behavior: model.GroupBehavior{SecondariesNeedReset: true}})
	losePrimary(a, b)
	a.promote(b)
	must(t, b.engine.Follow(t.Context(), a.asPeer(), nil))
	a.commitRow("rtcxds", "1")
}

// SQL Server Agent's jobs bypass the gate, so it starts only when the instance has its role.
func TestDependentsStartAfterTheRole(t *testing.T) {
	t.Parallel()
	a, b := startPair(t, layout{})
	losePrimary(a, b)
	wantError(t, a.engine.Follow(t.Context(), b.asPeer(), nil), nil, "not primary yet")
	if a.process.dependents.Load() != 0 {
		t.Fatal("the dependent services were started with the instance")
	}
	b.promote(a)
	must(t, a.engine.Follow(t.Context(), b.asPeer(), nil))
	if a.process.dependents.Load() != 1 || b.process.dependents.Load() != 1 {
		t.Fatal("the dependent services were not started after Promote and Follow")
	}
}
