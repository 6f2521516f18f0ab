package availability

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/test/fake/sqlservertest"
	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
)

// One group that SQL Server refuses keeps all the others where they are.
func TestGroupsFailOverTogetherOrNotAtAll(t *testing.T) {
	t.Parallel()
	a, b := startPair(t, layout{basic: true})
	b.Exec(t, "ALTER DATABASE rtcab SET HADR SUSPEND")
	a.waitUntil("exposed", func(s engine.State) bool { return !s.Mirror.Attached })
	a.commitRow("rtcab", "only here")
	a.process.crash()
	b.waitUntil("not promotable", func(s engine.State) bool { return !s.Promotable && !s.Following })
	wantError(t, b.engine.Promote(t.Context(), a.asPeer()), ErrLacks, "ag_rtcab")
	for _, g := range b.Model().Groups() {
		if g.Local.Role == sqlserver.GroupRolePrimary {
			t.Errorf("%s has failed over alone", g.Name)
		}
	}
}

// An operator fails one group over by hand. The mirror's agent fences it, and the primary's takes it back.
func TestSplitGroupsComeTogether(t *testing.T) {
	t.Parallel()
	a, b := startHeldPair(t, layout{basic: true})
	b.Exec(t, sqlserver.GroupFailover("ag_rtcab").Text())
	b.waitUntil("looks like a primary without a lease", func(s engine.State) bool { return s.Role == engine.RolePrimary })
	a.waitUntil("needs a promotion", func(s engine.State) bool { return s.Role == engine.RoleMirror && s.Writable })
	a.awaitWarning("groups_split")
	fenceWithin(t, b, time.Minute)
	sqlservertest.Eventually(t, "the primary takes the group back", func() (bool, string) {
		err := a.engine.Promote(t.Context(), b.asPeer())
		return err == nil, fmt.Sprint(err)
	})
	must(t, b.engine.Follow(t.Context(), a.asPeer(), nil))
	a.commitRow("rtcab", "1")
	a.commitRow("rtcxds", "2")
}

// A failover was refused after one group had moved, so each host is current for one group. This is the manual's recipe.
func TestSplitGroupsAfterARefusal(t *testing.T) {
	t.Parallel()
	a, b := startPair(t, layout{basic: true, writeLease: testLease})
	b.Exec(t, "ALTER DATABASE rtcab SET HADR SUSPEND")
	a.waitUntil("exposed", func(s engine.State) bool { return !s.Mirror.Attached })
	a.commitRow("rtcab", "only here")
	a.process.crash()
	b.Exec(t, sqlserver.GroupLease("ag_rtcxds", testLease).Text(), sqlserver.GroupFailover("ag_rtcxds").Text())
	b.waitUntil("is primary of one group", func(s engine.State) bool { return s.Role == engine.RolePrimary })
	must(t, a.process.Start(t.Context()))
	b.engine.lease.setAgentLease(time.Hour)
	wantError(t, b.engine.Promote(t.Context(), a.asPeer()), engine.ErrNoData, "Split groups")

	a.closeAgent()
	a.Exec(t, sqlserver.GroupLease("ag_rtcab", testLease).Text(), sqlserver.GroupFailover("ag_rtcab").Text())
	b.Exec(t, sqlserver.GroupOffline("ag_rtcab").Text(), sqlserver.GroupSecondary("ag_rtcab").Text(),
		"ALTER DATABASE rtcab SET HADR RESUME")
	sqlservertest.Eventually(t, "the agent takes the second group over", func() (bool, string) {
		err := b.engine.Promote(t.Context(), a.asPeer())
		return err == nil, fmt.Sprint(err)
	})
	a.startEngine()
	must(t, a.engine.Follow(t.Context(), b.asPeer(), nil))
	b.commitRow("rtcab", "2")
	wantRows(t, b, "rtcab", "only here", "2")
}

func TestGroupsThatAreNotListed(t *testing.T) {
	t.Parallel()
	a, b := startHeldPair(t, layout{basic: true})
	b.cfg.Groups = []string{"AG_RTCXDS"}
	b.startEngine()
	if w := b.awaitWarning("group_left_behind"); !w.NotReady || !strings.Contains(w.Text, "ag_rtcab") {
		t.Fatalf("the mirror shows %+v", w)
	}
	if a.observeState().SystemID != b.observeState().SystemID {
		t.Fatal("adding a group changed the pair's identity")
	}

	a.cfg.Groups = append(a.cfg.Groups, "typo")
	a.startEngine()
	if !a.awaitWarning("group_missing").NotReady || a.observeState().Role != engine.RolePrimary {
		t.Fatalf("the primary shows %+v", a.observeState())
	}
	a.promote(b)
	fenceWithin(t, a, time.Minute)
	if a.process.killCount() != 0 || a.observeState().Promotable {
		t.Fatal("a wrong name has killed the instance, or a host that lacks a group may take over")
	}
}

func TestDelayedDurability(t *testing.T) {
	t.Parallel()
	a, b := startHeldPair(t, layout{})
	a.Exec(t, "ALTER DATABASE rtcab SET DELAYED_DURABILITY = ALLOWED")
	if a.awaitWarning("delayed_durability_allowed").NotReady || a.observeState().Commits != engine.CommitsHeld {
		t.Fatal("ALLOWED is more than a warning")
	}
	a.Exec(t, "ALTER DATABASE rtcab SET DELAYED_DURABILITY = FORCED")
	w := a.awaitWarning("delayed_durability_forced")
	if s := a.observeState(); !w.NotReady || s.Commits == engine.CommitsHeld || s.Mirror.Attached {
		t.Fatalf("the pair would stay armed: %+v", s)
	}
	wantError(t, a.engine.HoldCommits(t.Context(), b.asPeer()), nil, "DELAYED_DURABILITY")
	b.waitUntil("is not promoted automatically", func(s engine.State) bool { return !s.Promotable })
	a.Exec(t, w.Command)
	a.holdCommits(b)
}

func TestUnknownIsNotReady(t *testing.T) {
	t.Parallel()
	a, _ := startHeldPair(t, layout{})
	a.startEngine()
	if !slices.ContainsFunc(a.observeState().Warnings, func(w engine.Warning) bool { return w.NotReady }) {
		t.Fatal("the host is ready before any check has run")
	}
	a.awaitReady()
}

// A wrong password is not a hang, and the role is known without a login.
func TestRefusedLogin(t *testing.T) {
	t.Parallel()
	a, b := startHeldPair(t, layout{})
	for h, role := range map[*host]engine.Role{a: engine.RolePrimary, b: engine.RoleMirror} {
		h.cfg.User = "nobody"
		h.startEngine()
		if s := h.observeState(); !strings.Contains(s.Refused, "18456") || s.Role != role || s.Promotable || !s.Running ||
			s.Writable != (h == b) {
			t.Fatalf("%s shows %+v", h.Name(), s)
		}
		h.awaitWarning("login_refused")
	}
	fence(t, a)
	must(t, a.process.Start(t.Context()))
	if s := a.observeState(); s.Role != engine.RoleMirror {
		t.Fatalf("after a fence and a restart it is %v", s.Role)
	}
}

// Each dry run fails when its step would, and its command fixes that.
func TestMissingPermission(t *testing.T) {
	t.Parallel()
	a, b := startHeldPair(t, layout{})
	for _, i := range []*sqlservertest.Instance{a.Instance, b.Instance, a.third} {
		i.Exec(t, "CREATE LOGIN [agent] WITH PASSWORD = N'fake'", "GRANT VIEW SERVER STATE TO [agent]",
			"GRANT VIEW ANY DEFINITION TO [agent]")
	}
	for _, h := range []*host{a, b} {
		h.cfg.User = "agent"
		h.startEngine()
	}
	grant := a.awaitWarning("release_required_count").Command
	a.awaitWarning("handover_offline")
	b.awaitWarning("promote_failover")
	wantError(t, a.engine.ReleaseCommits(t.Context()), nil, "permission")
	a.Exec(t, grant)
	b.Exec(t, grant)
	a.awaitReady()
	if w := b.awaitWarning("promote_majority"); !strings.Contains(w.Text, "configuration-only") {
		t.Fatalf("the mirror shows %+v", w)
	}
	a.third.Exec(t, grant)
	b.awaitReady()
}

// The log disk of one database fails on the primary. The mirror has every acknowledged commit, and a disk that works.
func TestBrokenDatabaseIsAStall(t *testing.T) {
	t.Parallel()
	a, b := startHeldPair(t, layout{})
	a.commitRow("rtcab", "1")
	a.Knobs().Disk("rtcab", model.Disk{LogBad: true})
	wantError(t, a.writeRow("rtcab", "2", 10*time.Second), nil, "")
	s := a.waitUntil("stalls", func(s engine.State) bool { return s.Stalled > 0 })
	if !s.Mirror.Attached || s.Mirror.Flushed != s.Position {
		t.Fatalf("the pair would be exposed, and could not fail over: %+v", s)
	}
	fenceWithin(t, a, time.Minute)
	b.promote(a)
	must(t, b.engine.ReleaseCommits(t.Context()))
	b.commitRow("rtcab", "3")
	wantRows(t, b, "rtcab", "1", "3")
}
