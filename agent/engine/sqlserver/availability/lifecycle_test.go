package availability

import (
	"errors"
	"reflect"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
)

// A pair's life cycle: commits are held, the primary crashes, the mirror takes over and runs alone, the former
// primary rejoins, and the roles switch back. The result is the same for every variant of undocumented behavior.
func TestLifecycle(t *testing.T) {
	t.Parallel()
	layouts := map[string]layout{
		"no write lease": {}, "write lease": {writeLease: testLease}, "Standard edition": {basic: true, writeLease: testLease},
	}
	for _, field := range reflect.VisibleFields(reflect.TypeFor[model.GroupBehavior]()) {
		l := layout{writeLease: testLease}
		reflect.ValueOf(&l.behavior).Elem().FieldByIndex(field.Index).SetBool(true)
		layouts[field.Name] = l
	}
	for name, l := range layouts {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runLifecycle(t, l)
		})
	}
}

func runLifecycle(t *testing.T, l layout) {
	t.Helper()
	a, b := startHeldPair(t, l)
	s := a.waitUntil("everything is on the mirror", func(s engine.State) bool {
		return s.Commits == engine.CommitsHeld && s.Mirror.Attached && s.Mirror.Flushed == s.Position
	})
	if s.Role != engine.RolePrimary || s.LossBound != 0 || s.SystemID == "" || s.SystemID != b.observeState().SystemID {
		t.Fatalf("the primary shows %+v", s)
	}
	a.awaitReady()
	b.awaitReady()
	a.commitRow("rtcxds", "1")
	a.commitRow("rtcab", "2")
	baseline := a.observeState().Position
	a.waitUntil("the mirror has the new commits", func(s engine.State) bool { return s.Mirror.Flushed.Offset >= baseline.Offset })

	losePrimary(a, b)
	if exit := <-a.engine.Exits(); exit.Reason != "crash" {
		t.Fatalf("the exit is %+v", exit)
	}
	if s := a.observeState(); s.Running || s.SystemID == "" || s.Data != engine.DataPresent {
		t.Fatalf("a stopped instance shows %+v", s)
	}
	b.promote(a)
	if !l.behavior.ConfigOnlyForbidsRequired {
		// Nothing is acknowledged until the record allows it.
		if s := b.observeState(); s.Role != engine.RolePrimary || s.Commits != engine.CommitsHeld || !s.RefusesClients {
			t.Fatalf("the new primary shows %+v", s)
		}
		if err := b.writeRow("rtcab", "unacknowledged", time.Second); err == nil {
			t.Fatal("the new primary has acknowledged a commit alone")
		}
	}
	must(t, b.engine.ReleaseCommits(t.Context()))
	b.commitRow("rtcxds", "3")
	wantRows(t, b, "rtcab", "2")
	if s := b.observeState(); s.Commits != engine.CommitsAlone || s.RefusesClients {
		t.Fatalf("after the release the primary shows %+v", s)
	}

	must(t, a.process.Start(t.Context()))
	a.waitUntil("a former primary comes back as a mirror", func(s engine.State) bool {
		return s.Running && s.Role == engine.RoleMirror && !s.Following
	})
	must(t, a.engine.Follow(t.Context(), b.asPeer(), nil))
	b.holdCommits(a)
	b.commitRow("rtcxds", "4")
	a.waitUntil("follows", func(s engine.State) bool { return s.Following && s.Promotable })

	h, err := b.engine.HandOver(t.Context(), a.asPeer())
	if err != nil || !h.MirrorHasEverything {
		t.Fatalf("the handover does not prove that the mirror has everything: %v", err)
	}
	a.promote(b)
	must(t, b.engine.Follow(t.Context(), a.asPeer(), nil))
	a.commitRow("rtcxds", "5")
	wantRows(t, a, "rtcxds", "1", "3", "4", "5")
	if n := a.process.killCount() + b.process.killCount(); n != 0 {
		t.Fatalf("%d processes were killed", n)
	}
}

func TestPromoteRefusesWhatLacksCommits(t *testing.T) {
	t.Parallel()
	for number, l := range map[string]layout{
		"41142": {}, "41134": {behavior: model.GroupBehavior{Unsynchronized41134: true}},
	} {
		a, b := startPair(t, l)
		b.Exec(t, "ALTER DATABASE rtcab SET HADR SUSPEND")
		a.waitUntil("exposed", func(s engine.State) bool { return !s.Mirror.Attached })
		a.commitRow("rtcab", "only here")
		a.process.crash()
		s := b.waitUntil("not promotable", func(s engine.State) bool { return !s.Promotable && !s.Following })
		if s.NotPromotable == "" {
			t.Fatal("no reason is reported")
		}
		err := b.engine.Promote(t.Context(), a.asPeer())
		wantError(t, err, ErrLacks, number)
		wantError(t, err, engine.ErrNoData, "never forces")
		fenceWithin(t, b, time.Minute) // refused for certain: nothing has to be killed
		if b.process.killCount() != 0 {
			t.Fatalf("a failover that was refused with %s was fenced by a kill", number)
		}
	}
}

// A mirror's state is observable only while it is connected. The state is saved and survives an agent restart.
func TestMirrorThatWasCatchingUp(t *testing.T) {
	t.Parallel()
	a, b := startPair(t, layout{})
	a.Exec(t, "ALTER DATABASE rtcab SET HADR SUSPEND")
	b.waitUntil("catching up", func(s engine.State) bool { return !s.Promotable })
	a.process.crash()
	b.waitUntil("alone", func(s engine.State) bool { return !s.Following })
	for range 2 {
		if s := b.observeState(); s.Promotable {
			t.Fatal("a mirror that was catching up counts as complete")
		}
		b.startEngine()
	}
	wantError(t, b.engine.Promote(t.Context(), a.asPeer()), ErrLacks, "41142")
}

func TestHoldCommitsReadsBack(t *testing.T) {
	t.Parallel()
	a, b := startPair(t, layout{})
	a.Knobs().FailNext(groupName, model.Verb(model.GroupRequired), nil)
	must(t, a.engine.HoldCommits(t.Context(), b.asPeer()))
	if s := a.observeState(); s.Commits != engine.CommitsHeld {
		t.Fatalf("commits are %v", s.Commits)
	}
	for range sqlserver.ChangeTries {
		a.Knobs().FailNext(groupName, model.Verb(model.GroupRequired), nil)
	}
	wantError(t, a.engine.ReleaseCommits(t.Context()), nil, "was acknowledged, and the group lync is still")
	if s := a.observeState(); s.Commits != engine.CommitsHeld {
		t.Fatalf("commits are %v", s.Commits)
	}
}

func TestHoldCommitsWithoutMirror(t *testing.T) {
	t.Parallel()
	a, b := startPair(t, layout{})
	b.process.crash()
	a.waitUntil("mirror lost", func(s engine.State) bool { return !s.Mirror.Attached })
	wantError(t, a.engine.HoldCommits(t.Context(), b.asPeer()), nil, "is not synchronized")
	must(t, a.writeRow("rtcxds", "alone", 10*time.Second))
	if s := a.observeState(); s.Commits != engine.CommitsAlone {
		t.Fatalf("commits are %v", s.Commits)
	}
}

func TestHandOverRefuses(t *testing.T) {
	t.Parallel()
	a, b := startPair(t, layout{})
	_, err := a.engine.HandOver(t.Context(), b.asPeer())
	wantError(t, err, nil, "commits are not held")
	must(t, a.engine.HoldCommits(t.Context(), b.asPeer()))
	b.Exec(t, "ALTER DATABASE rtcab SET HADR SUSPEND")
	a.waitUntil("behind", func(s engine.State) bool { return !s.Mirror.Attached })
	_, err = a.engine.HandOver(t.Context(), b.asPeer())
	wantError(t, err, nil, "rtcab")
	if s := a.observeState(); s.Role != engine.RolePrimary {
		t.Fatalf("a refused hand-over left it %v", s.Role)
	}
}

func TestFollowBeforeThereIsAPrimary(t *testing.T) {
	t.Parallel()
	a, b := startHeldPair(t, layout{})
	must(t, a.engine.Stop(t.Context()))
	wantError(t, a.engine.Follow(t.Context(), b.asPeer(), nil), nil, "not primary yet")
	if s := a.observeState(); s.Role != engine.RoleMirror || !s.Promotable {
		t.Fatalf("a stopped primary shows %+v", s)
	}
	must(t, a.engine.Promote(t.Context(), b.asPeer())) // the switchover was withdrawn
}

func TestForeign(t *testing.T) {
	t.Parallel()
	a, b := startHeldPair(t, layout{})
	other := b.asPeer()
	other.SystemID = "ag:00000000-0000-0000-0000-000000000000"
	for what, err := range map[string]error{
		"promote": a.engine.Promote(t.Context(), other),
		"follow":  b.engine.Follow(t.Context(), other, nil),
		"hold":    a.engine.HoldCommits(t.Context(), other),
	} {
		if !errors.Is(err, engine.ErrForeign) {
			t.Errorf("%s: %v", what, err)
		}
	}
	// The same name on another pair of hosts.
	c, _ := startPair(t, layout{})
	must(t, a.engine.Stop(t.Context()))
	wantError(t, a.engine.Follow(t.Context(), c.asPeer(), nil), engine.ErrForeign, "nothing was changed")
}
