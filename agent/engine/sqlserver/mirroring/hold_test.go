package mirroring

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/test/fake/sqlservertest"
)

func TestCommitsAreNotHeldBesideSQLServersOwnWitness(t *testing.T) {
	t.Parallel()
	a, b := startHosts(t)
	w := sqlservertest.Start(t, sqlservertest.Options{Ping: ping, Second: second, EndpointRole: "WITNESS"})
	sqlservertest.Mirror(t, []string{"one", "two"}, a.instance, b.instance, w, partnerTimeout)
	a.startEngine(t)
	b.startEngine(t)
	a.mustCall(t, "promote")
	a.mustFail(t, "hold", "one has a SQL Server witness", "ALTER DATABASE [one] SET WITNESS OFF", "sqlserver-rescue")
	if s := b.observeState(t); s.Promotable {
		t.Error("a mirror beside SQL Server's own witness can be promoted")
	}
	a.instance.Exec(t, "ALTER DATABASE [one] SET WITNESS OFF", "ALTER DATABASE [two] SET WITNESS OFF")
	a.mustCall(t, "hold")
	a.waitUntil(t, "holds", func(s engine.State) bool { return s.Commits == engine.CommitsHeld })
	a.instance.Exec(t, "ALTER DATABASE [two] SET WITNESS = '"+w.Endpoint()+"'")
	a.waitUntil(t, "does not hold any more", func(s engine.State) bool {
		return s.Commits == engine.CommitsAlone && strings.Contains(warningText(s), "SQL Server's own witness is set for two")
	})
}

func TestCommitsAreNotHeldForLessThanAFenceTakes(t *testing.T) {
	t.Parallel()
	a, b := startPair(t, "one", "two")
	a.mustCall(t, "promote")
	b.mustCall(t, "follow")
	a.instance.Exec(t, "ALTER DATABASE [two] SET PARTNER TIMEOUT 5")
	long := a.asPeer()
	long.Lease = 5 * time.Second
	err := a.engine.HoldCommits(t.Context(), long)
	if err == nil || !strings.Contains(err.Error(), "two stops waiting for its mirror after 5s") ||
		!strings.Contains(err.Error(), "SET PARTNER TIMEOUT 11") {
		t.Errorf("with a lease of 5 s: %v", err)
	}
	a.mustCall(t, "hold")
}

func TestSafetyIsSet(t *testing.T) {
	t.Parallel()
	a, b := startPair(t, "one", "two")
	a.mustCall(t, "promote")
	b.mustCall(t, "follow")
	a.instance.Exec(t, "ALTER DATABASE [two] SET PARTNER SAFETY OFF")
	b.waitUntil(t, "is no evidence", func(s engine.State) bool { return !s.Promotable })
	a.mustFail(t, "hand over", "two has SAFETY OFF", "nothing was changed")
	a.mustCall(t, "hold")
	a.waitUntil(t, "holds", func(s engine.State) bool { return s.Commits == engine.CommitsHeld })
}

func TestStrictUnlessBoundIsChosen(t *testing.T) {
	t.Parallel()
	a, b := startHosts(t)
	sqlservertest.Mirror(t, []string{"one"}, a.instance, b.instance, nil, partnerTimeout)
	a.cfg.Policy = sqlserver.PolicyBounded
	a.startEngine(t)
	b.startEngine(t)
	if s := b.observeState(t); !s.NeedsRelease || s.LossBound != defaultLease+fenceTime {
		t.Errorf("by default, before the lease is known: %+v", s)
	}
	if s := a.observeState(t); s.NeedsRelease || s.LossBound != defaultLease+fenceTime {
		t.Errorf("bounded, before the lease is known: %+v", s)
	}
}

func TestWhatLetGoLeaves(t *testing.T) {
	t.Parallel()
	a, b := startArmedPair(t, "one", "two")
	before := a.roles()
	a.mustCall(t, "let go")
	b.mustCall(t, "let go")
	if got := a.roles(); got != before {
		t.Errorf("state after LetGo is %q, was %q", got, before)
	}
	// After a restart it is a principal, and is reported as one.
	a.service.end()
	if err := a.service.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	a.waitUntil(t, "is primary", func(s engine.State) bool { return s.Running && s.Role == engine.RolePrimary })
}

func TestOpenRestartGateIsReported(t *testing.T) {
	t.Parallel()
	a, b := startHosts(t)
	sqlservertest.Mirror(t, []string{"one"}, a.instance, b.instance, nil, partnerTimeout)
	a.instance.Exec(t, "CREATE DATABASE payroll")
	a.cfg.Databases = []string{"one"}
	a.service.gate = "systemd starts it at boot"
	a.startEngine(t)
	a.waitUntil(t, "reports it", func(s engine.State) bool {
		return strings.Contains(warningText(s), "systemd starts it at boot") &&
			strings.Contains(warningText(s), "a fence of this pair stops 1 database of the instance that is not in it: payroll")
	})
}
