package model

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/testenv"
)

// groupWorld is a group on several instances, with a second of 40 ms.
type groupWorld struct {
	t    *testing.T
	all  []*Instance
	opts []Options
}

const testGroup, groupDB = "lync", "rtcxds"

// usualModes returns two data replicas and a configuration-only one.
func usualModes() []string { return []string{modeSync, modeSync, modeConfigOnly} }

// newGroupWorld creates a group in which two replicas need no third.
func newGroupWorld(t *testing.T, cluster string, lease int, modes ...string) *groupWorld {
	t.Helper()
	return newGroupWorldWith(t, GroupBehavior{LenientPairs: true}, cluster, lease, modes...)
}

func newGroupWorldWith(t *testing.T, b GroupBehavior, cluster string, lease int, modes ...string) *groupWorld {
	t.Helper()
	w := &groupWorld{t: t}
	spec := GroupSpec{Name: testGroup, ClusterType: cluster, DBFailover: true, Lease: lease, Databases: []string{groupDB}}
	for n, mode := range modes {
		o := Options{
			Name: fmt.Sprintf("SQL%d", n+1), Dir: t.TempDir(), Endpoint: testenv.AddressFor(t), Ping: 20 * time.Millisecond,
			Second: 40 * time.Millisecond, Behavior: Behavior{GroupBehavior: b},
		}
		i, err := Open(o)
		if err != nil {
			t.Fatal(err)
		}
		o.Endpoint = i.EndpointAddress()
		w.all, w.opts = append(w.all, i), append(w.opts, o)
		// The session timeout is long, so that a busy machine does not disconnect the replicas.
		spec.Replicas = append(spec.Replicas,
			ReplicaSpec{Server: o.Name, Endpoint: "TCP://" + o.Endpoint, Mode: mode, SessionTimeout: 1000})
	}
	t.Cleanup(func() {
		for _, i := range w.all {
			i.Crash()
		}
	})
	ctx := t.Context()
	w.must(w.all[0].CreateDatabase(groupDB))
	w.must(w.all[0].CreateTable(ctx, groupDB, "t"))
	w.must(w.all[0].CreateGroup(ctx, spec))
	for _, i := range w.all[1:] {
		w.must(i.AlterGroup(ctx, testGroup, GroupJoin, cluster, false))
	}
	w.must(w.alter(1, GroupGrant, ""))
	w.awaitSynchronized(0, 1)
	w.waitUntil("all have the configuration", func() bool { return w.sequence(len(modes)-1) == w.sequence(0) })
	return w
}

func (w *groupWorld) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *groupWorld) waitUntil(what string, ok func() bool) {
	w.t.Helper()
	for begun := time.Now(); !ok(); time.Sleep(2 * time.Millisecond) {
		if time.Since(begun) > 10*time.Second {
			w.t.Fatalf("timed out: %s", what)
		}
	}
}

func (w *groupWorld) role(n int) string { return w.all[n].Groups()[0].Local.Role }

func (w *groupWorld) sequence(n int) int64 { return w.all[n].Groups()[0].Sequence }

// awaitWritable waits until clients can write on a replica.
func (w *groupWorld) awaitWritable(n int) {
	w.t.Helper()
	w.waitUntil("it accepts writes", func() bool { return w.all[n].Access(groupDB, true) == nil })
}

// lacksQuorum waits until clients get error 988 on a replica, for reads too.
func (w *groupWorld) lacksQuorum(n int) {
	w.t.Helper()
	w.waitUntil("error 988", func() bool { return errorNumber(w.all[n].Access(groupDB, false)) == 988 })
}

// remoteState returns the state of the other's database as a primary sees it.
func (w *groupWorld) remoteState(primary, other int) string {
	for _, d := range w.all[primary].GroupDatabases() {
		for _, r := range w.all[primary].Replicas() {
			if !d.IsLocal && r.ID == d.ReplicaID && r.Server == w.opts[other].Name {
				return d.State
			}
		}
	}
	return ""
}

// awaitSynchronized waits until both sides know that the other replica has everything.
func (w *groupWorld) awaitSynchronized(primary, other int) {
	w.t.Helper()
	w.waitUntil("synchronized", func() bool {
		return w.remoteState(primary, other) == groupSynchronized && w.local(other).State == groupSynchronized
	})
}

func (w *groupWorld) local(n int) GroupDatabase {
	for _, d := range w.all[n].GroupDatabases() {
		if d.IsLocal {
			return d
		}
	}
	return GroupDatabase{}
}

func (w *groupWorld) alter(n int, verb GroupVerb, argument string) error {
	ctx, cancel := context.WithTimeout(w.t.Context(), testLimit)
	defer cancel()
	return w.all[n].AlterGroup(ctx, testGroup, verb, argument, true)
}

func (w *groupWorld) writeRow(n int, value string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(w.t.Context(), timeout)
	defer cancel()
	return w.all[n].Commit(ctx, groupDB, []Row{{"t", value}})
}

func (w *groupWorld) restart(n int) {
	w.t.Helper()
	i, err := Open(w.opts[n])
	w.must(err)
	w.all[n] = i
}

func (w *groupWorld) values(n int) []string {
	w.t.Helper()
	values, err := w.all[n].Select(groupDB, "t")
	w.must(err)
	return values
}

func (w *groupWorld) expectRefused(err error, want int32) {
	w.t.Helper()
	var e *Error
	if !errors.As(err, &e) || e == nil || e.Number != want {
		w.t.Fatalf("got %v, want error %d", err, want)
	}
}

func TestGroupFailoverAfterCrash(t *testing.T) {
	w := newGroupWorld(t, clusterExternal, 0, modeSync, modeSync)
	w.must(w.alter(0, GroupRequired, "1"))
	w.must(w.writeRow(0, "a", testLimit))
	w.all[0].Crash()
	w.waitUntil("the secondary notices", func() bool { return w.local(1).State == groupNotSynchronizing })
	w.expectRefused(w.all[1].AlterGroup(t.Context(), testGroup, GroupFailover, "", false), 47104)
	w.must(w.alter(1, GroupFailover, ""))
	w.waitUntil("it is primary", func() bool { return w.role(1) == groupPrimary })
	w.expectRefused(w.alter(1, GroupFailover, ""), 41122)
	w.expectRefused(w.writeRow(1, "b", testLimit), 988)
	w.must(w.alter(1, GroupRequired, "0"))
	w.must(w.writeRow(1, "c", testLimit))

	w.restart(0)
	if got := w.role(0); got != groupResolving {
		t.Fatalf("a former primary came back as %s", got)
	}
	w.expectRefused(w.all[0].Access(groupDB, false), 983)
	w.waitUntil("it learns of the new primary", func() bool { return w.all[0].Groups()[0].Sequence>>32 == 2 })
	w.expectRefused(w.alter(0, GroupFailover, ""), 41142)
	w.must(w.alter(0, GroupRole, "SECONDARY"))
	w.awaitSynchronized(1, 0)
	w.expectRefused(w.all[0].Access(groupDB, false), 976)
	w.must(w.alter(0, GroupFailover, "")) // planned, with the primary alive
	w.waitUntil("roles exchanged", func() bool { return w.role(0) == groupPrimary && w.role(1) == groupSecondary })
	if got := w.values(0); !slices.Equal(got, []string{"a", "c"}) {
		t.Fatalf("rows after the failback: %v", got)
	}
}

func TestGroupOffline(t *testing.T) {
	w := newGroupWorld(t, clusterExternal, 0, modeSync, modeSync)
	w.must(w.alter(1, GroupOffline, ""))
	w.waitUntil("the primary has no secondary", func() bool { return w.remoteState(0, 1) == groupNotSynchronizing })
	w.must(w.alter(1, GroupRole, "SECONDARY"))
	w.awaitSynchronized(0, 1)
	w.expectRefused(w.alter(1, GroupRequired, "1"), 41140)
	w.must(w.alter(0, GroupOffline, ""))
	if got := w.role(0); got != groupResolving {
		t.Fatalf("offline made it %s", got)
	}
	w.waitUntil("the secondary has no primary", func() bool { return w.local(1).State == groupNotSynchronizing })
	w.must(w.alter(1, GroupFailover, ""))
	w.must(w.alter(0, GroupRole, "SECONDARY"))
	w.awaitSynchronized(1, 0)
}

func TestGroupLagging(t *testing.T) {
	w := newGroupWorld(t, clusterExternal, 0, modeSync, modeSync)
	w.must(w.all[1].AlterHadr(t.Context(), groupDB, HadrSuspend))
	w.waitUntil("suspended", func() bool { return w.remoteState(0, 1) == groupNotSynchronizing })
	w.must(w.writeRow(0, "lost", testLimit))
	if d := w.local(1); !d.Suspended || d.SuspendReason != byUser {
		t.Fatalf("suspended shows as %+v", d)
	}
	w.all[0].Crash()
	w.expectRefused(w.alter(1, GroupFailover, ""), 41142)
	w.restart(0)
	w.must(w.alter(0, GroupFailover, ""))
	w.must(w.all[1].AlterHadr(t.Context(), groupDB, HadrResume))
	w.awaitSynchronized(0, 1)
	w.all[0].Crash()
	w.must(w.alter(1, GroupFailover, ""))
	if got := w.values(1); !slices.Equal(got, []string{"lost"}) {
		t.Fatalf("the new primary has %v", got)
	}
}

func TestGroupForced(t *testing.T) {
	w := newGroupWorld(t, clusterExternal, 0, modeSync, modeSync)
	w.must(w.all[1].AlterHadr(t.Context(), groupDB, HadrSuspend))
	w.waitUntil("suspended", func() bool { return w.remoteState(0, 1) == groupNotSynchronizing })
	w.must(w.writeRow(0, "discarded", testLimit))
	w.all[0].Crash()
	w.must(w.alter(1, GroupForce, ""))
	w.waitUntil("primary", func() bool { return w.all[1].Access(groupDB, true) == nil })
	w.restart(0)
	w.waitUntil("it learns of the new primary", func() bool { return w.all[0].Groups()[0].Sequence>>32 == 2 })
	w.must(w.alter(0, GroupRole, "SECONDARY"))
	w.waitUntil("suspended by the force", func() bool { return w.local(0).SuspendReason == byPartner })
	w.must(w.all[0].AlterHadr(t.Context(), groupDB, HadrResume))
	w.awaitSynchronized(1, 0)
	w.must(w.alter(0, GroupFailover, ""))
	w.waitUntil("roles exchanged", func() bool { return w.all[0].Access(groupDB, true) == nil })
	if got := w.values(0); len(got) != 0 {
		t.Fatalf("resume kept %v", got)
	}
}

func TestGroupStrictPair(t *testing.T) {
	w := newGroupWorldWith(t, GroupBehavior{}, clusterExternal, 0, modeSync, modeSync)
	w.must(w.alter(0, GroupRequired, "1"))
	w.all[1].Crash()
	w.waitUntil("lost", func() bool { return w.remoteState(0, 1) == groupNotSynchronizing })
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	err := w.all[0].AlterGroup(ctx, testGroup, GroupRequired, "0", false)
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("a change without a majority ended with %v", err)
	}
	if w.all[0].Groups()[0].Configuring.IsZero() {
		t.Fatal("the change under way is not shown")
	}
}

func TestGroupNone(t *testing.T) {
	w := newGroupWorld(t, clusterNone, 0, modeSync, modeSync)
	w.expectRefused(w.alter(1, GroupFailover, ""), 47122)
	w.all[0].Crash()
	w.must(w.alter(1, GroupForce, ""))
	w.restart(0)
	if got := w.role(0); got != groupPrimary {
		t.Fatalf("a former primary of a group without a cluster came back as %s", got)
	}
}

func TestGroupCut(t *testing.T) {
	w := newGroupWorld(t, clusterExternal, 0, modeSync, modeSync)
	w.must(w.alter(0, GroupRequired, "1"))
	for _, o := range w.opts {
		w.must(w.alter(0, GroupSessionTimeout, "25 "+o.Name))
	}
	w.waitUntil("the secondary has the timeouts", func() bool { return w.sequence(1) == w.sequence(0) })
	w.all[0].Knobs().Cut(w.opts[1].Endpoint, true, true)
	w.all[1].Knobs().Cut(w.opts[0].Endpoint, true, true)
	waits := make(chan error, 1)
	go func() { waits <- w.writeRow(0, "unacknowledged", testLimit) }()
	w.waitUntil("both notice", func() bool {
		return w.local(1).State == groupNotSynchronizing && w.remoteState(0, 1) == groupNotSynchronizing
	})
	w.must(w.alter(1, GroupFailover, ""))
	w.must(w.alter(1, GroupRequired, "0"))
	w.must(w.writeRow(1, "told", testLimit))
	select {
	case err := <-waits:
		t.Fatalf("the old primary's commit ended with %v", err)
	default:
	}
	w.all[0].Knobs().Cut(w.opts[1].Endpoint, false, false)
	w.all[1].Knobs().Cut(w.opts[0].Endpoint, false, false)
	w.waitUntil("the old primary learns of the new one", func() bool { return w.role(0) == groupResolving })
	if err := <-waits; !errors.Is(err, ErrEnded) {
		t.Fatalf("the old primary's commit ended with %v", err)
	}
	w.must(w.alter(0, GroupRole, "SECONDARY"))
	w.awaitSynchronized(1, 0)
	if a, b := w.all[0].findDatabase(groupDB).endLSN(), w.all[1].findDatabase(groupDB).endLSN(); a != b {
		t.Fatalf("the logs end at %v and %v", a, b)
	}
}

func TestGroupAcknowledgedAndFailedLater(t *testing.T) {
	w := newGroupWorld(t, clusterExternal, 0, modeSync, modeSync)
	w.all[0].Knobs().FailNext(testGroup, Verb(GroupRequired), nil)
	w.must(w.alter(0, GroupRequired, "1"))
	if got := w.all[0].Groups()[0].Required; got != 0 {
		t.Fatalf("required is %d", got)
	}
	w.all[0].Crash()
	w.all[1].SlowGroups(2 * time.Second)
	w.must(w.alter(1, GroupFailover, ""))
	if got := w.all[1].Groups()[0].Local; got.Role != groupResolving || got.Operational != "PENDING_FAILOVER" {
		t.Fatalf("a slow failover shows as %+v", got)
	}
	w.waitUntil("it is primary", func() bool { return w.role(1) == groupPrimary })
}
