package model

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/testenv"
)

// eachAnswer runs a test with a switch off and on.
func eachAnswer(t *testing.T, test func(t *testing.T, on bool)) {
	t.Helper()
	t.Run("default", func(t *testing.T) { test(t, false) })
	t.Run("switched", func(t *testing.T) { test(t, true) })
}

func (w *groupWorld) expect(what string, got, want any) {
	w.t.Helper()
	if got != want {
		w.t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

// either returns the expected value with a switch off or on.
func either[T any](on bool, off, switched T) T {
	if on {
		return switched
	}
	return off
}

// refusedUnless expects an error number, or success if accepted is set.
func (w *groupWorld) refusedUnless(accepted bool, err error, want int32) {
	w.t.Helper()
	if accepted {
		w.must(err)
	} else {
		w.expectRefused(err, want)
	}
}

func TestGroupLease(t *testing.T) {
	eachAnswer(t, func(t *testing.T, on bool) {
		w := newGroupWorldWith(t, GroupBehavior{
			UnsetLeaseIsZero: on, LeaseInMilliseconds: on, FailoverWithoutLease: on, AlterWithoutLease: on,
			ZeroLeaseAccepted: on,
		}, clusterExternal, 1, usualModes()...)
		w.waitUntil("the lease lapses", func() bool { return w.all[0].Groups()[0].LeaseTicks == 0 })
		w.lacksQuorum(0)
		w.expect("views", w.role(0)+" "+w.local(0).DatabaseState, "PRIMARY ONLINE")
		w.refusedUnless(on, w.alter(0, GroupRequired, "0"), 19407)
		w.refusedUnless(on, w.alter(0, GroupLease, "0"), 47117)
		w.must(w.alter(0, GroupLease, "1000")) // 40 s
		w.expectRefused(w.alter(0, GroupLease, "1"), 47119)
		w.must(w.writeRow(0, "a", testLimit))
		left := time.Duration(w.all[0].Groups()[0].LeaseTicks) * either(on, 100*time.Nanosecond, time.Millisecond)
		w.expect("about 40 s are left", left > 20*time.Second && left <= 40*time.Second, true)

		w.all[0].Crash()
		w.restart(0)
		w.expect("lease after a restart", w.all[0].Groups()[0].LeaseTicks, either[int64](on, -1, 0))
		w.refusedUnless(on, w.alter(1, GroupFailover, ""), 19407)
		w.must(w.alter(1, GroupLease, "1000"))
		if !on {
			w.must(w.alter(1, GroupFailover, ""))
		}
		w.awaitWritable(1)
	})
}

func TestGroupWithoutLease(t *testing.T) {
	eachAnswer(t, func(t *testing.T, on bool) {
		w := newGroupWorldWith(t, GroupBehavior{NoLeaseIsNull: on}, clusterExternal, 0, usualModes()...)
		w.expectRefused(w.alter(0, GroupLease, "10"), 47116)
		w.expect("ticks", w.all[0].Groups()[0].LeaseTicks, either[int64](on, math.MaxInt64, -1))
	})
}

func TestGroupSuspendReasonAfterRestart(t *testing.T) {
	eachAnswer(t, func(t *testing.T, on bool) {
		const reason = "SUSPEND_FROM_UNDO"
		w := newGroupWorldWith(t, GroupBehavior{KeepSuspendReason: on}, clusterExternal, 0, usualModes()...)
		w.must(w.all[1].SuspendFor(groupDB, reason))
		w.waitUntil("the primary knows", func() bool { return w.remoteState(0, 1) == groupNotSynchronizing })
		w.expect("reason", w.local(1).SuspendReason, reason)
		w.all[1].Crash()
		w.restart(1)
		w.must(w.alter(1, GroupRole, "SECONDARY"))
		w.waitUntil("connected", func() bool { return w.all[1].Groups()[0].Local.Connected == "CONNECTED" })
		w.expect("reason after a restart", w.local(1).SuspendReason, either(on, byRestart, reason))
		w.must(w.all[1].AlterHadr(t.Context(), groupDB, HadrResume))
		w.awaitSynchronized(0, 1)
	})
}

func TestGroupConfigurationOnlyReplica(t *testing.T) {
	eachAnswer(t, func(t *testing.T, on bool) {
		w := newGroupWorldWith(t, GroupBehavior{ConfigOnlyRejoins: on, ConfigOnlyHealthy: on, ConfigOnlyForbidsRequired: on},
			clusterExternal, 0, usualModes()...)
		w.expectRefused(w.alter(2, GroupFailover, ""), 47109)
		w.expectRefused(w.alter(2, GroupGrant, ""), 47111)
		w.expect("its databases", len(w.all[2].GroupDatabases()), 0)
		w.expect("its health on the primary", w.all[0].Replicas()[2].Health, either(on, "NOT_HEALTHY", "HEALTHY"))
		w.expect("its state on the secondary", w.all[1].Replicas()[2].Connected, "")
		w.refusedUnless(!on, w.alter(0, GroupRequired, "1"), 47108)
		w.must(w.alter(0, GroupRequired, "0"))

		w.all[2].Crash()
		w.all[1].Crash()
		w.lacksQuorum(0)
		w.restart(2)
		w.expect("its role after a restart", w.role(2), either(on, groupResolving, groupSecondary))
		if !on {
			w.waitUntil("it learns of the primary", func() bool { return w.sequence(2) == w.sequence(0) })
			w.lacksQuorum(0)
			w.must(w.alter(2, GroupRole, "SECONDARY"))
		}
		w.awaitWritable(0)
	})
}

func TestGroupFailoverNeedsMajority(t *testing.T) {
	eachAnswer(t, func(t *testing.T, on bool) {
		w := newGroupWorldWith(t, GroupBehavior{PrimaryWithoutMajority: on}, clusterExternal, 0, usualModes()...)
		for _, n := range []int{0, 2, 1} {
			w.all[n].Crash()
		}
		w.restart(1)
		w.must(w.alter(1, GroupFailover, ""))
		w.expect("role", w.role(1), either(on, groupResolving, groupPrimary))
		w.expectRefused(w.all[1].Access(groupDB, true), either[int32](on, 983, 988))
		w.restart(2)
		w.must(w.alter(2, GroupRole, "SECONDARY"))
		w.awaitWritable(1)
	})
}

func TestGroupNewPrimaryWithoutRequiredSecondary(t *testing.T) {
	eachAnswer(t, func(t *testing.T, on bool) {
		w := newGroupWorldWith(t, GroupBehavior{RecoveryNeedsSecondaries: on}, clusterExternal, 0, usualModes()...)
		w.must(w.alter(0, GroupRequired, "1"))
		w.waitUntil("the secondary has it", func() bool { return w.sequence(1) == w.sequence(0) })
		w.all[0].Crash()
		w.must(w.alter(1, GroupFailover, ""))
		w.waitUntil("primary", func() bool { return w.role(1) == groupPrimary && w.all[1].Groups()[0].Configuring.IsZero() })
		w.lacksQuorum(1)
		w.expect("state", w.local(1).DatabaseState, either(on, "ONLINE", "RECOVERING"))
		w.must(w.alter(1, GroupRequired, "0"))
		w.awaitWritable(1)
		w.expect("state", w.local(1).DatabaseState, "ONLINE")
	})
}

// An operator lowers the required count while the secondary is down. Only the sequence numbers then show that the
// secondary lacks an acknowledged commit.
func TestGroupStaleSecondary(t *testing.T) {
	eachAnswer(t, func(t *testing.T, on bool) {
		w := newGroupWorldWith(t, GroupBehavior{SecondariesShareConfiguration: on, Unsynchronized41134: on},
			clusterExternal, 0, usualModes()...)
		w.must(w.alter(0, GroupRequired, "1"))
		w.all[1].Crash()
		w.lacksQuorum(0)
		w.must(w.alter(0, GroupRequired, "0"))
		w.must(w.writeRow(0, "acknowledged", testLimit))
		w.all[0].Crash()
		w.restart(1)
		if on {
			w.waitUntil("it learns from the third replica", func() bool { return w.sequence(1) == w.sequence(2) })
			w.expectRefused(w.alter(1, GroupFailover, ""), 41134)
			return
		}
		w.expect("its sequence number is lower", w.sequence(1) < w.sequence(2), true)
		w.must(w.alter(1, GroupFailover, ""))
		w.waitUntil("primary", func() bool { return w.role(1) == groupPrimary })
		w.must(w.alter(1, GroupRequired, "0"))
		w.expect("rows that survived", len(w.values(1)), 0)
	})
}

func TestGroupSecondariesNeedReset(t *testing.T) {
	w := newGroupWorldWith(t, GroupBehavior{SecondariesNeedReset: true}, clusterExternal, 0, usualModes()...)
	w.all[0].Crash()
	w.must(w.alter(1, GroupFailover, ""))
	w.waitUntil("the third replica learns of it", func() bool { return w.sequence(2)>>32 == 2 })
	w.must(w.alter(2, GroupRole, "SECONDARY"))
	w.lacksQuorum(1)
	w.must(w.alter(2, GroupOffline, ""))
	w.must(w.alter(2, GroupRole, "SECONDARY"))
	w.awaitWritable(1)
}

func TestGroupSlowOffline(t *testing.T) {
	w := newGroupWorldWith(t, GroupBehavior{}, clusterExternal, 0, usualModes()...)
	w.all[0].SlowOffline(time.Hour)
	w.must(w.alter(0, GroupOffline, ""))
	w.must(w.writeRow(0, "after OFFLINE", testLimit))

	w = newGroupWorldWith(t, GroupBehavior{}, clusterExternal, 0, usualModes()...)
	w.all[0].SlowRollback(time.Hour)
	w.must(w.alter(0, GroupOffline, ""))
	w.expectRefused(w.all[0].Access(groupDB, true), 983)
	w.expect("role during the rollback", w.role(0), groupPrimary)

	w = newGroupWorldWith(t, GroupBehavior{OfflineBlocks: true}, clusterExternal, 0, usualModes()...)
	w.all[0].SlowRollback(100 * time.Millisecond)
	w.must(w.alter(0, GroupOffline, ""))
	w.expect("role when OFFLINE returns", w.role(0), groupResolving)
}

func TestGroupRefusesSecondaryRole(t *testing.T) {
	eachAnswer(t, func(t *testing.T, untilRestart bool) {
		w := newGroupWorldWith(t, GroupBehavior{}, clusterExternal, 0, usualModes()...)
		w.all[1].Crash()
		w.restart(1)
		w.all[1].RefuseSecondary(untilRestart)
		w.expectRefused(w.alter(1, GroupRole, "SECONDARY"), 41104)
		w.must(w.alter(1, GroupOffline, ""))
		w.refusedUnless(!untilRestart, w.alter(1, GroupRole, "SECONDARY"), 41104)
	})
}

func TestGroupHardenedLSNIsNotOnDisk(t *testing.T) {
	w := newGroupWorldWith(t, GroupBehavior{}, clusterExternal, 0, usualModes()...)
	hardened := w.local(1).Hardened
	w.all[1].Crash()
	w.must(w.writeRow(0, "the secondary lacks this", testLimit))
	w.expect("LSN of the next commit", w.local(0).Committed, hardened)
}

func TestGroupAddDatabaseAndDrop(t *testing.T) {
	w := newGroupWorldWith(t, GroupBehavior{}, clusterExternal, 0, usualModes()...)
	w.must(w.all[0].CreateDatabase("more"))
	w.expectRefused(w.alter(1, GroupAddDatabase, "more"), 41190)
	w.must(w.alter(0, GroupAddDatabase, "more"))
	w.waitUntil("seeded", func() bool {
		return slices.ContainsFunc(w.all[1].GroupDatabases(), func(d GroupDatabase) bool {
			return d.Database == "more" && d.State == groupSynchronized
		})
	})
	for n, state := range []string{"ONLINE", "RESTORING"} {
		w.must(w.all[n].DropGroup(testGroup))
		w.expect("groups", len(w.all[n].Groups()), 0)
		w.expect("state", w.all[n].Databases()[0].State, state)
	}
}

func TestGroupEditions(t *testing.T) {
	data := func(server string) ReplicaSpec { return ReplicaSpec{Server: server, Mode: modeSync} }
	three := []ReplicaSpec{data("A"), data("B"), {Server: "C", Mode: modeConfigOnly}}
	for name, c := range map[string]struct {
		options Options
		spec    GroupSpec
		want    int32
	}{
		"basic":           {Options{Edition: "Standard"}, GroupSpec{Databases: []string{"a"}, Replicas: three}, 0},
		"two databases":   {Options{Edition: "Standard"}, GroupSpec{Databases: []string{"a", "b"}, Replicas: three}, 41199},
		"three with data": {Options{Edition: "Standard"}, GroupSpec{Replicas: append(three[:2:2], data("C"))}, 41199},
		"Enterprise":      {Options{Edition: "Enterprise"}, GroupSpec{Basic: true, Replicas: three}, 41199},
		"Express":         {Options{Edition: "Express"}, GroupSpec{Replicas: three}, 41199},
		"not enabled":     {Options{NoHADR: true}, GroupSpec{Replicas: three}, 47105},
	} {
		t.Run(name, func(t *testing.T) {
			w := &groupWorld{t: t}
			c.options.Name, c.options.Dir, c.options.Endpoint = "A", t.TempDir(), testenv.AddressFor(t)
			c.spec.Name, c.spec.ClusterType = testGroup, clusterExternal
			i := reopen(t, c.options)
			w.must(i.CreateDatabase("a"))
			w.must(i.CreateDatabase("b"))
			w.refusedUnless(c.want == 0, i.CreateGroup(t.Context(), c.spec), c.want)
		})
	}
}
