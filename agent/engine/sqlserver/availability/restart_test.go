package availability

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/test/fake/sqlservertest"
	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
)

// If an agent exits in the middle of a step, the next agent completes it.
func TestAgentExitsMidOperation(t *testing.T) {
	t.Parallel()
	t.Run("during a promotion", func(t *testing.T) {
		a, b := startHeldPair(t, layout{})
		losePrimary(a, b)
		b.Knobs().SlowGroups(3 * time.Second)
		ended := make(chan error, 1)
		go func() { ended <- b.engine.Promote(t.Context(), a.asPeer()) }()
		sqlservertest.Eventually(t, "failover under way", func() (bool, string) {
			local := b.Model().Groups()[0].Local
			return local.Operational == "PENDING_FAILOVER", local.Operational
		})
		b.startEngine()
		wantError(t, <-ended, sqlserver.ErrClosed, "")
		must(t, b.engine.Promote(t.Context(), a.asPeer()))
		if s := b.observeState(); s.Role != engine.RolePrimary || s.Commits != engine.CommitsHeld {
			t.Fatalf("the new primary shows %+v", s)
		}
	})
	t.Run("before a promotion", func(t *testing.T) {
		a, b := startHeldPair(t, layout{})
		losePrimary(a, b)
		b.startEngine()
		if s := b.observeState(); !s.Promotable {
			t.Fatalf("a new agent does not know what the mirror has: %s", s.NotPromotable)
		}
		must(t, b.engine.Promote(t.Context(), a.asPeer()))
	})
	t.Run("during a handover", func(t *testing.T) {
		a, b := startHeldPair(t, layout{})
		a.Exec(t, "ALTER AVAILABILITY GROUP [lync] OFFLINE") // the old agent's last action
		a.startEngine()
		h, err := a.engine.HandOver(t.Context(), b.asPeer())
		must(t, err)
		if h.MirrorHasEverything {
			t.Fatal("an earlier agent's observation was accepted as proof")
		}
		must(t, b.engine.Promote(t.Context(), a.asPeer()))
	})
	t.Run("during a rejoin", func(t *testing.T) {
		a, b := startHeldPair(t, layout{})
		must(t, a.engine.Stop(t.Context()))
		must(t, b.engine.Promote(t.Context(), a.asPeer()))
		a.Exec(t, "ALTER AVAILABILITY GROUP [lync] SET (ROLE = SECONDARY)")
		a.startEngine()
		must(t, a.engine.Follow(t.Context(), b.asPeer(), nil))
	})
	t.Run("during a release", func(t *testing.T) {
		a, b := startHeldPair(t, layout{})
		b.process.crash()
		a.waitUntil("mirror lost", func(s engine.State) bool { return !s.Mirror.Attached })
		must(t, a.engine.ReleaseCommits(t.Context()))
		a.startEngine()
		must(t, a.engine.Promote(t.Context(), b.asPeer()))
		if s := a.observeState(); s.Commits != engine.CommitsAlone {
			t.Fatalf("a new agent blocked the clients of a primary that runs alone: %v", s.Commits)
		}
		fence(t, a)
		must(t, a.engine.Promote(t.Context(), b.asPeer()))
		if s := a.observeState(); s.Commits != engine.CommitsHeld {
			t.Fatalf("after a fence commits are %v before they were released", s.Commits)
		}
		must(t, a.engine.ReleaseCommits(t.Context()))
		a.process.crash()
		must(t, a.engine.Promote(t.Context(), b.asPeer()))
		if s := a.observeState(); s.Commits != engine.CommitsHeld {
			t.Fatalf("in a new run commits are %v before they were released", s.Commits)
		}
	})
}

func TestLetGo(t *testing.T) {
	t.Parallel()
	a, _ := startHeldPair(t, layout{})
	must(t, a.engine.LetGo(t.Context()))
	must(t, a.writeRow("rtcxds", "1", 10*time.Second))
	if s := a.observeState(); s.Role != engine.RolePrimary || s.Commits != engine.CommitsAlone {
		t.Fatalf("state after LetGo: %+v", s)
	}
}

func TestPromoteReadsBack(t *testing.T) {
	t.Parallel()
	a, b := startHeldPair(t, layout{})
	losePrimary(a, b)
	b.Knobs().FailNext(groupName, model.Verb(model.GroupFailover), nil)
	must(t, b.engine.Promote(t.Context(), a.asPeer())) // sent again
	if s := b.observeState(); s.Role != engine.RolePrimary {
		t.Fatalf("promoted, and it is %v", s.Role)
	}
}

// A group without a cluster manager restarts as primary, so it is only monitored.
func TestClusterTypeNone(t *testing.T) {
	t.Parallel()
	a, b := layout{}.startHost(t, "SQL1"), layout{}.startHost(t, "SQL2")
	a.Exec(t, "CREATE DATABASE rtcxds", "CREATE AVAILABILITY GROUP [lync] WITH (CLUSTER_TYPE = NONE) FOR DATABASE rtcxds "+
		"REPLICA ON N'SQL1' WITH (ENDPOINT_URL = N'"+a.Endpoint()+"', AVAILABILITY_MODE = SYNCHRONOUS_COMMIT), "+
		"N'SQL2' WITH (ENDPOINT_URL = N'"+b.Endpoint()+"', AVAILABILITY_MODE = SYNCHRONOUS_COMMIT)")
	b.Exec(t, "ALTER AVAILABILITY GROUP [lync] JOIN WITH (CLUSTER_TYPE = NONE)")
	a.startEngine()
	b.startEngine()
	if w := b.awaitWarning("group_unsupported"); !strings.Contains(w.Text, "CLUSTER_TYPE = NONE") || b.observeState().Promotable {
		t.Fatalf("it shows %+v", w)
	}
	_, handOver := a.engine.HandOver(t.Context(), b.asPeer())
	for what, err := range map[string]error{
		"promote": a.engine.Promote(t.Context(), b.asPeer()), "hold": a.engine.HoldCommits(t.Context(), b.asPeer()),
		"follow": b.engine.Follow(t.Context(), a.asPeer(), nil), "hand over": handOver,
	} {
		if err == nil || !strings.Contains(err.Error(), "CLUSTER_TYPE = NONE") {
			t.Errorf("%s: %v", what, err)
		}
	}
	fence(t, a) // it would accept writes, so the process is stopped
	if a.process.isRunning() {
		t.Fatal("a fenced primary of a group without a cluster is still running")
	}
}

func TestObserveShowsDatabases(t *testing.T) {
	t.Parallel()
	a, b := startHeldPair(t, layout{})
	b.Knobs().StopRedo("rtcab", true)
	for range 3 {
		must(t, a.writeRow("rtcab", strings.Repeat("x", 190), 10*time.Second))
	}
	s := a.observeState()
	if len(s.Databases) != 2 || s.Databases[0].Role != "Primary" || s.Databases[0].Status != "Synchronized" {
		t.Fatalf("the primary shows %+v", s.Databases)
	}
	s = b.observeState()
	if len(s.Databases) != 2 || s.Databases[0].Role != "Secondary" || s.Databases[0].Status != "Synchronized" {
		t.Fatalf("the mirror shows %+v", s.Databases)
	}
	b.process.crash()
	s = a.waitUntil("mirror lost", func(s engine.State) bool { return !s.Mirror.Attached })
	if s.Databases[0].Status == "Synchronized" {
		t.Fatalf("the primary shows %+v", s.Databases)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := a.engine.Observe(ctx); err == nil {
		t.Fatal("a poll past its deadline succeeded")
	}
}
