package availability

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
	"github.com/witnessd/witnessd/test/testenv"
)

// An operator lowers the required count while the mirror is cut off, as the page on error 988 advises. The
// mirror's copy of the configuration still marks it as synchronized.
func TestStaleReplicaIsNotPromoted(t *testing.T) {
	t.Parallel()
	for name, l := range map[string]layout{
		"count lowered": {},
		"count refused": {behavior: model.GroupBehavior{ConfigOnlyForbidsRequired: true}},
		"two replicas":  {twoReplicas: true, behavior: model.GroupBehavior{LenientPairs: true}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := startHeldPair(t, l)
			b.waitUntil("has everything", func(s engine.State) bool { return s.Following && s.Promotable })
			a.Knobs().Cut(b.Endpoint(), true, true)
			b.Knobs().Cut(a.Endpoint(), true, true)
			a.waitUntil("mirror lost", func(s engine.State) bool { return !s.Mirror.Attached })
			a.Exec(t, sqlserver.GroupRequire(groupName, 0).Text())
			a.commitRow("rtcxds", "only here")
			a.process.crash()
			b.waitUntil("alone", func(s engine.State) bool { return !s.Following })

			wantError(t, b.engine.Promote(t.Context(), a.asPeer()), nil, "FORCE_FAILOVER_ALLOW_DATA_LOSS")
			if s := b.observeState(); s.Role == engine.RolePrimary {
				t.Fatal("a replica that lacks a commit was promoted")
			}
			if !l.twoReplicas {
				if w := b.awaitWarning("promote_majority"); !w.NotReady || !strings.Contains(w.Text, "stale") {
					t.Fatalf("the mirror shows %+v", w)
				}
			}
		})
	}
}

func TestThirdReplicaDown(t *testing.T) {
	t.Parallel()
	a, b := startHeldPair(t, layout{})
	a.third.Crash()
	if !a.awaitWarning("release_majority").NotReady || !b.awaitWarning("promote_majority").NotReady {
		t.Fatal("a pair that cannot fail over is ready")
	}
	a.commitRow("rtcxds", "1")
	problems, err := Problems(t.Context(), a.cfg, 3*time.Second)
	if err != nil || len(problems) != 2 {
		t.Fatalf("Problems returned %+v, %v", problems, err)
	}

	// The configuration-only replica restarts as RESOLVING, and only the agent can make it vote again.
	a.third.Restart(t)
	a.awaitReady()
	b.awaitReady()

	a.third.Crash()
	losePrimary(a, b)
	wantError(t, b.engine.Promote(t.Context(), a.asPeer()), nil, "no second replica")
	a.third.Restart(t)
	b.promote(a)
	must(t, b.engine.ReleaseCommits(t.Context()))
	wantRows(t, b, "rtcxds", "1")
}

// The configuration-only replica votes, and the agent cannot log in to it.
func TestThirdReplicaCannotBeRead(t *testing.T) {
	t.Parallel()
	a, b := startHeldPair(t, layout{})
	for _, h := range []*host{a, b} {
		h.cfg.ConfigurationReplica = testenv.AddressFor(t)
		h.startEngine()
	}
	b.awaitWarning("promote_majority")
	b.process.crash()
	a.process.crash()
	a.promote(b) // the last primary needs no confirmation
	must(t, b.engine.Follow(t.Context(), a.asPeer(), nil))
	a.holdCommits(b)
	_, err := a.engine.HandOver(t.Context(), b.asPeer())
	must(t, err)
	b.promote(a) // the partner confirms
}

// A gate's address leads to the current primary.
func TestOwnInstanceIsNoSecondReplica(t *testing.T) {
	t.Parallel()
	a, b := startHeldPair(t, layout{})
	b.cfg.ConfigurationReplica = b.Address()
	b.startEngine()
	losePrimary(a, b)
	wantError(t, b.engine.Promote(t.Context(), b.asPeer()), nil, "leads to this instance itself")
}

func TestTwoReplicasAreNotReady(t *testing.T) {
	t.Parallel()
	a, b := startHeldPair(t, layout{twoReplicas: true})
	for _, h := range []*host{a, b} {
		if w := h.awaitWarning("configuration_replica_missing"); !w.NotReady {
			t.Fatalf("%s shows %+v", h.Name(), w)
		}
	}
	// A configuration change needs both replicas, so the release times out with a remedy.
	b.process.crash()
	a.waitUntil("mirror lost", func(s engine.State) bool { return !s.Mirror.Attached })
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	wantError(t, a.engine.ReleaseCommits(ctx), context.DeadlineExceeded, "configuration-only")
	wantError(t, a.writeRow("rtcxds", "unacknowledged", time.Second), nil, "")
	if s := a.observeState(); s.Commits != engine.CommitsUnknown {
		t.Fatalf("a release that is not in force is shown as %v", s.Commits)
	}
	must(t, b.engine.Follow(t.Context(), a.asPeer(), nil))
	a.waitUntil("the change has come into force", func(s engine.State) bool { return s.Commits == engine.CommitsAlone })
}

// Without a required count a new primary commits alone at once, so having been the last primary proves nothing.
func TestFormerPrimaryIsNotTrustedBlindly(t *testing.T) {
	t.Parallel()
	a, b := startHeldPair(t, layout{behavior: model.GroupBehavior{ConfigOnlyForbidsRequired: true}})
	losePrimary(a, b)
	b.promote(a)
	b.commitRow("rtcxds", "only here")
	fenceWithin(t, b, time.Minute)
	a.cfg.ConfigurationReplica = testenv.AddressFor(t)
	a.startEngine()
	wantError(t, a.engine.Promote(t.Context(), b.asPeer()), engine.ErrNoData, "stale")
	b.process.crash()
	wantError(t, a.engine.Promote(t.Context(), b.asPeer()), nil, "no second replica")
}

func TestPrimaryWithoutMajorityDoesNotServe(t *testing.T) {
	t.Parallel()
	a, b := startPair(t, layout{})
	a.third.Crash()
	b.process.crash()
	a.waitUntil("refuses clients", func(s engine.State) bool { return s.RefusesClients && strings.Contains(s.Step, "majority") })
	wantError(t, a.writeRow("rtcxds", "1", 10*time.Second), nil, "")
}
