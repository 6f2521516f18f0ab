package availability

import (
	"errors"
	"reflect"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/sqlservertest/model"
)

// The life of a pair: commits held, the primary dies, the mirror takes over and goes on alone, the former primary
// follows, and hands back. It is the same under every answer to the questions that no source settles.
func TestLife(t *testing.T) {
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
			live(t, l)
		})
	}
}

func live(t *testing.T, l layout) {
	t.Helper()
	a, b := held(t, l)
	s := a.until("everything is on the mirror", func(s engine.State) bool {
		return s.Commits == engine.CommitsHeld && s.Mirror.Attached && s.Mirror.Flushed == s.Position
	})
	if s.Role != engine.RolePrimary || s.LossBound != 0 || s.SystemID == "" || s.SystemID != b.observe().SystemID {
		t.Fatalf("the primary shows %+v", s)
	}
	a.ready()
	b.ready()
	a.commit("rtcxds", "1")
	a.commit("rtcab", "2")
	baseline := a.observe().Position
	a.until("the mirror has the new commits", func(s engine.State) bool { return s.Mirror.Flushed.Offset >= baseline.Offset })

	losePrimary(a, b)
	if exit := <-a.engine.Exits(); exit.Reason != "crash" {
		t.Fatalf("the exit is %+v", exit)
	}
	if s := a.observe(); s.Running || s.SystemID == "" || s.Data != engine.DataPresent {
		t.Fatalf("a stopped instance shows %+v", s)
	}
	b.promote(a)
	if !l.behavior.ConfigOnlyForbidsRequired {
		// Nothing is acknowledged until the record allows it.
		if s := b.observe(); s.Role != engine.RolePrimary || s.Commits != engine.CommitsHeld || !s.RefusesClients {
			t.Fatalf("the new primary shows %+v", s)
		}
		if err := b.write("rtcab", "never told", time.Second); err == nil {
			t.Fatal("the new primary has acknowledged a commit alone")
		}
	}
	must(t, b.engine.ReleaseCommits(t.Context()))
	b.commit("rtcxds", "3")
	wantRows(t, b, "rtcab", "2")
	if s := b.observe(); s.Commits != engine.CommitsAlone || s.RefusesClients {
		t.Fatalf("after the release the primary shows %+v", s)
	}

	must(t, a.process.Start(t.Context()))
	a.until("a former primary comes back as a mirror", func(s engine.State) bool {
		return s.Running && s.Role == engine.RoleMirror && !s.Following
	})
	must(t, a.engine.Follow(t.Context(), b.peer(), nil))
	b.hold(a)
	b.commit("rtcxds", "4")
	a.until("follows", func(s engine.State) bool { return s.Following && s.Promotable })

	h, err := b.engine.HandOver(t.Context(), a.peer())
	if err != nil || !h.MirrorHasEverything {
		t.Fatalf("the handover does not prove that the mirror has everything: %v", err)
	}
	a.promote(b)
	must(t, b.engine.Follow(t.Context(), a.peer(), nil))
	a.commit("rtcxds", "5")
	wantRows(t, a, "rtcxds", "1", "3", "4", "5")
	if n := a.process.kills() + b.process.kills(); n != 0 {
		t.Fatalf("%d processes were killed", n)
	}
}

func TestPromoteRefusesWhatLacksCommits(t *testing.T) {
	t.Parallel()
	for number, l := range map[string]layout{
		"41142": {}, "41134": {behavior: model.GroupBehavior{Unsynchronized41134: true}},
	} {
		a, b := pair(t, l)
		b.Exec(t, "ALTER DATABASE rtcab SET HADR SUSPEND")
		a.until("exposed", func(s engine.State) bool { return !s.Mirror.Attached })
		a.commit("rtcab", "only here")
		a.process.crash()
		s := b.until("not promotable", func(s engine.State) bool { return !s.Promotable && !s.Following })
		if s.NotPromotable == "" {
			t.Fatal("nobody says why")
		}
		err := b.engine.Promote(t.Context(), a.peer())
		wantError(t, err, ErrLacks, number)
		wantError(t, err, engine.ErrNoData, "never forces")
		fenceWithin(t, b, time.Minute) // refused for certain: nothing has to be killed
		if b.process.kills() != 0 {
			t.Fatalf("a failover that was refused with %s was fenced by a kill", number)
		}
	}
}

// A mirror's state is observable only while it is connected. The state is saved and survives an agent restart.
func TestMirrorThatWasCatchingUp(t *testing.T) {
	t.Parallel()
	a, b := pair(t, layout{})
	a.Exec(t, "ALTER DATABASE rtcab SET HADR SUSPEND")
	b.until("catching up", func(s engine.State) bool { return !s.Promotable })
	a.process.crash()
	b.until("alone", func(s engine.State) bool { return !s.Following })
	for range 2 {
		if s := b.observe(); s.Promotable {
			t.Fatal("a mirror that was catching up is taken for complete")
		}
		b.agent()
	}
	wantError(t, b.engine.Promote(t.Context(), a.peer()), ErrLacks, "41142")
}

func TestHoldCommitsReadsBack(t *testing.T) {
	t.Parallel()
	a, b := pair(t, layout{})
	a.Knobs().FailNext(groupName, model.Verb(model.GroupRequired), nil)
	must(t, a.engine.HoldCommits(t.Context(), b.peer()))
	if s := a.observe(); s.Commits != engine.CommitsHeld {
		t.Fatalf("commits are %v", s.Commits)
	}
	for range sqlserver.ChangeTries {
		a.Knobs().FailNext(groupName, model.Verb(model.GroupRequired), nil)
	}
	wantError(t, a.engine.ReleaseCommits(t.Context()), nil, "was acknowledged, and the group lync is still")
	if s := a.observe(); s.Commits != engine.CommitsHeld {
		t.Fatalf("commits are %v", s.Commits)
	}
}

func TestHoldCommitsWaitsForNobody(t *testing.T) {
	t.Parallel()
	a, b := pair(t, layout{})
	b.process.crash()
	a.until("mirror lost", func(s engine.State) bool { return !s.Mirror.Attached })
	wantError(t, a.engine.HoldCommits(t.Context(), b.peer()), nil, "does not have everything")
	must(t, a.write("rtcxds", "alone", time.Second))
	if s := a.observe(); s.Commits != engine.CommitsAlone {
		t.Fatalf("commits are %v", s.Commits)
	}
}

func TestHandOverRefuses(t *testing.T) {
	t.Parallel()
	a, b := pair(t, layout{})
	_, err := a.engine.HandOver(t.Context(), b.peer())
	wantError(t, err, nil, "commits are not held")
	must(t, a.engine.HoldCommits(t.Context(), b.peer()))
	b.Exec(t, "ALTER DATABASE rtcab SET HADR SUSPEND")
	a.until("behind", func(s engine.State) bool { return !s.Mirror.Attached })
	_, err = a.engine.HandOver(t.Context(), b.peer())
	wantError(t, err, nil, "rtcab")
	if s := a.observe(); s.Role != engine.RolePrimary {
		t.Fatalf("a refused hand-over left it %v", s.Role)
	}
}

func TestFollowBeforeThereIsAPrimary(t *testing.T) {
	t.Parallel()
	a, b := held(t, layout{})
	must(t, a.engine.Stop(t.Context()))
	wantError(t, a.engine.Follow(t.Context(), b.peer(), nil), nil, "not primary yet")
	if s := a.observe(); s.Role != engine.RoleMirror || !s.Promotable {
		t.Fatalf("a stopped primary shows %+v", s)
	}
	must(t, a.engine.Promote(t.Context(), b.peer())) // the switchover was withdrawn
}

func TestForeign(t *testing.T) {
	t.Parallel()
	a, b := held(t, layout{})
	other := b.peer()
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
	c, _ := pair(t, layout{})
	must(t, a.engine.Stop(t.Context()))
	wantError(t, a.engine.Follow(t.Context(), c.peer(), nil), engine.ErrForeign, "nothing was changed")
}
