package rescue

import (
	"context"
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

// These tests run the engine, with Microsoft's driver over real sockets, against fake instances that keep SQL
// Server's own witness. They prove nothing about a real SQL Server.

// partnerTimeout is 2 s here, as a fake second is 40 ms, so that a busy machine does not cause a failover. A
// crash is detected immediately.
const partnerTimeout = 50

// The shared witness of two pairs with ten databases fails, and both pairs switch to the spare. One primary then
// loses its mirror and keeps accepting writes. The witness recovers and is restored.
func TestSharedWitnessDies(t *testing.T) {
	t.Parallel()
	witness, spare := startInstance(t, "witness", "WITNESS"), startInstance(t, "spare", "WITNESS")
	var principals, mirrors []*sqlservertest.Instance
	var takers []*testAgent
	names := [][]string{{"rtcxds", "rtcab", "rtcshared", "rgsconfig", "cpsdyn"}, {"lcslog", "lcscdr", "qoemetrics", "xds", "lis"}}
	for i, databases := range names {
		p, m := startInstance(t, fmt.Sprint("p", i), "PARTNER"), startInstance(t, fmt.Sprint("m", i), "PARTNER")
		sqlservertest.Mirror(t, databases, p, m, witness, partnerTimeout)
		principals, mirrors = append(principals, p), append(mirrors, m)
		dir := t.TempDir()
		takers = append(takers, startAgent(t, p, dir, withSpares(spare)), startAgent(t, m, dir, withSpares(spare)))
	}
	witness.Crash()
	for _, p := range principals {
		awaitWitness(t, p, spare.Endpoint())
	}
	mirrors[0].Crash()
	inState(t, principals[0], "PRINCIPAL", "DISCONNECTED")
	if err := writeRows(t, principals[0], names[0]...); err != nil {
		t.Errorf("the principal rejects writes without its mirror after the rescue: %v", err)
	}
	mirrors[0].Restart(t)
	inState(t, principals[0], "PRINCIPAL", "SYNCHRONIZED")
	witness.Restart(t)
	for _, p := range principals {
		awaitWitness(t, p, witness.Endpoint())
	}
	for i, databases := range names {
		var want []string
		for _, address := range []string{"", spare.Endpoint(), "", witness.Endpoint()} {
			for _, database := range slices.Sorted(slices.Values(databases)) {
				if address == "" {
					want = append(want, witnessOff(database))
				} else {
					want = append(want, witnessSet(database, address))
				}
			}
		}
		takers[2*i].sentToEach(t, want...)
		if got := takers[2*i+1].statements(); len(got) != 0 {
			t.Errorf("pair %d: the mirror's agent did %q", i, got)
		}
	}
}

// Without the rescue engine the same primary stops: row 10 of the failure table, which the engine exists to
// prevent.
func TestWithoutRescueThePrincipalStops(t *testing.T) {
	t.Parallel()
	witness, p, m := startInstance(t, "witness", "WITNESS"), startInstance(t, "p", "PARTNER"), startInstance(t, "m", "PARTNER")
	sqlservertest.Mirror(t, []string{"rtcxds"}, p, m, witness, partnerTimeout)
	witness.Crash()
	sqlservertest.Eventually(t, "the witness is gone", func() (bool, string) {
		state := p.Model().Mirroring()[0].WitnessStateDesc
		return state == "DISCONNECTED", state
	})
	m.Crash()
	sqlservertest.Eventually(t, "the principal stops", func() (bool, string) {
		err := writeRows(t, p, "rtcxds")
		return err != nil, "it serves"
	})
}

// Without a spare the witness is still removed, and the principal keeps running without its mirror.
func TestNoSpareOnTheFake(t *testing.T) {
	t.Parallel()
	witness, p, m := startInstance(t, "witness", "WITNESS"), startInstance(t, "p", "PARTNER"), startInstance(t, "m", "PARTNER")
	sqlservertest.Mirror(t, []string{"a", "b"}, p, m, witness, partnerTimeout)
	c := startAgent(t, p, t.TempDir(), nil)
	witness.Crash()
	awaitWitness(t, p, "")
	sqlservertest.Eventually(t, "a warning", func() (bool, string) {
		state, err := c.engine.Observe(t.Context())
		return err == nil && strings.Contains(warningText(state), "a, b: no witness, because it was gone"), warningText(state)
	})
	m.Crash()
	inState(t, p, "PRINCIPAL", "DISCONNECTED")
	if err := writeRows(t, p, "a", "b"); err != nil {
		t.Error(err)
	}
}

// SQL Server fails over by itself, using the spare; the other host's agent then restores the preferred witness.
func TestPrincipalMovesToThePartner(t *testing.T) {
	t.Parallel()
	witness, spare := startInstance(t, "witness", "WITNESS"), startInstance(t, "spare", "WITNESS")
	p, m := startInstance(t, "p", "PARTNER"), startInstance(t, "m", "PARTNER")
	sqlservertest.Mirror(t, []string{"a", "b"}, p, m, witness, partnerTimeout)
	dir := t.TempDir()
	here, there := startAgent(t, p, dir, withSpares(spare)), startAgent(t, m, dir, withSpares(spare))
	witness.Crash()
	awaitWitness(t, p, spare.Endpoint())
	awaitWitness(t, m, spare.Endpoint())
	here.awaitStatements(t, witnessOff("a"), witnessOff("b"), witnessSet("a", spare.Endpoint()), witnessSet("b", spare.Endpoint()))
	p.Crash()
	sqlservertest.Eventually(t, "automatic failover", func() (bool, string) {
		err := writeRows(t, m, "a", "b")
		return err == nil, fmt.Sprint(err)
	})
	p.Restart(t)
	inState(t, m, "PRINCIPAL", "SYNCHRONIZED")
	witness.Restart(t)
	awaitWitness(t, m, witness.Endpoint())
	want := []string{witnessOff("a"), witnessOff("b"), witnessSet("a", witness.Endpoint()), witnessSet("b", witness.Endpoint())}
	there.awaitStatements(t, want...)
	if got := here.statements(); len(got) != 4 {
		t.Errorf("the agent of the old principal did %q", got[4:])
	}
}

// An agent stops after removing the witness. The next agent recognizes the change as its own and continues.
func TestAgentRestartsHalfWay(t *testing.T) {
	t.Parallel()
	witness, spare := startInstance(t, "witness", "WITNESS"), startInstance(t, "spare", "WITNESS")
	p, m := startInstance(t, "p", "PARTNER"), startInstance(t, "m", "PARTNER")
	sqlservertest.Mirror(t, []string{"a"}, p, m, witness, partnerTimeout)
	dir := t.TempDir()
	first := startAgent(t, p, dir, nil) // it has no spare
	witness.Crash()
	awaitWitness(t, p, "")
	first.stop()
	second := startAgent(t, p, dir, withSpares(spare))
	awaitWitness(t, p, spare.Endpoint())
	if second.has("by hand") {
		t.Error("the agent mistook its own change for a manual one")
	}
}

// An agent that is killed between sending a statement and saving the result has already saved its intent.
func TestAgentKilledAfterItsStatement(t *testing.T) {
	t.Parallel()
	witness, spare := startInstance(t, "witness", "WITNESS"), startInstance(t, "spare", "WITNESS")
	p, m := startInstance(t, "p", "PARTNER"), startInstance(t, "m", "PARTNER")
	sqlservertest.Mirror(t, []string{"a"}, p, m, witness, partnerTimeout)
	dir := t.TempDir()
	first := startAgent(t, p, dir, nil)
	sqlservertest.Eventually(t, "the session is remembered", func() (bool, string) {
		first.engine.mu.Lock()
		defer first.engine.mu.Unlock()
		return first.engine.saved != "", "not yet"
	})
	first.stop()
	guid := p.Model().Mirroring()[0].GUID
	if err := first.engine.saveIntent(step{guid: strings.ToUpper(guid), database: "a"}); err != nil {
		t.Fatal(err)
	}
	p.Exec(t, "ALTER DATABASE a SET WITNESS OFF")
	second := startAgent(t, p, dir, withSpares(spare))
	awaitWitness(t, p, spare.Endpoint())
	if second.has("by hand") {
		t.Error("the agent mistook its own change for a manual one")
	}
}

// A statement that is accepted without effect is detected, reported and retried.
func TestStatementThatFailsLater(t *testing.T) {
	t.Parallel()
	witness, spare := startInstance(t, "witness", "WITNESS"), startInstance(t, "spare", "WITNESS")
	p, m := startInstance(t, "p", "PARTNER"), startInstance(t, "m", "PARTNER")
	sqlservertest.Mirror(t, []string{"a"}, p, m, witness, partnerTimeout)
	p.Knobs().FailNext("a", model.WitnessOff, nil)
	p.Knobs().FailNext("a", model.SetWitness, &model.Error{Number: 1421, Class: 16, Message: "timed out"})
	c := startAgent(t, p, t.TempDir(), func(cfg *sqlserver.Config) { withSpares(spare)(cfg) })
	witness.Crash()
	sqlservertest.Eventually(t, "it is reported", func() (bool, string) {
		return c.has("was accepted but had no effect within 2s: its witness is"), "not yet"
	})
	awaitWitness(t, p, spare.Endpoint())
	if !c.has("1421") {
		t.Error("the refused SET WITNESS was not reported")
	}
}

// A healthy witness that an operator removes is not restored.
func TestOperatorOnTheFake(t *testing.T) {
	t.Parallel()
	witness, spare := startInstance(t, "witness", "WITNESS"), startInstance(t, "spare", "WITNESS")
	p, m := startInstance(t, "p", "PARTNER"), startInstance(t, "m", "PARTNER")
	sqlservertest.Mirror(t, []string{"a"}, p, m, witness, partnerTimeout)
	c := startAgent(t, p, t.TempDir(), withSpares(spare))
	sqlservertest.Eventually(t, "the session is remembered", func() (bool, string) {
		c.engine.mu.Lock()
		defer c.engine.mu.Unlock()
		return c.engine.saved != "", "not yet"
	})
	p.Exec(t, "ALTER DATABASE a SET WITNESS OFF")
	sqlservertest.Eventually(t, "it is reported", func() (bool, string) { return c.has("removed by hand"), "not yet" })
	if got := c.statements(); len(got) != 0 {
		t.Errorf("the agent sent %q", got)
	}
}

func TestObserveOnTheFake(t *testing.T) {
	t.Parallel()
	witness, p, m := startInstance(t, "witness", "WITNESS"), startInstance(t, "p", "PARTNER"), startInstance(t, "m", "PARTNER")
	sqlservertest.Mirror(t, []string{"b", "a", "c"}, p, m, witness, partnerTimeout)
	dir := t.TempDir()
	unit := func(cfg *sqlserver.Config) { cfg.Databases = []string{"b", "a"} }
	here, there := startAgent(t, p, dir, unit), startAgent(t, m, dir, unit)
	primary, err := here.engine.Observe(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	mirror, err := there.engine.Observe(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if !primary.Watched || primary.Role != engine.RolePrimary || primary.Commits != engine.CommitsHeld || !primary.Mirror.Attached {
		t.Errorf("the principal: %+v", primary)
	}
	if !mirror.Watched || mirror.Role != engine.RoleMirror || !mirror.Following || mirror.Promotable {
		t.Errorf("the mirror: %+v", mirror)
	}
	if primary.SystemID == "" || primary.SystemID != mirror.SystemID {
		t.Errorf("identities %q and %q", primary.SystemID, mirror.SystemID)
	}
	if len(primary.Databases) != 2 || primary.Databases[0].Name != "b" || primary.Databases[0].Role != "Principal" ||
		mirror.Databases[1].Role != "Mirror" || mirror.Databases[1].Status != "Synchronized" {
		t.Errorf("databases %+v and %+v", primary.Databases, mirror.Databases)
	}
	// A hung server gives an error; an absent one is reported as not running.
	p.Knobs().Hang(true)
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	began := time.Now()
	if state, err := here.engine.Observe(ctx); err == nil {
		t.Errorf("it hangs, and the poll returned %+v", state)
	}
	if took := time.Since(began); took > 3*time.Second { // less than the timeouts of a login and a cancellation
		t.Errorf("the poll took %v with a timeout of 200 ms", took)
	}
	p.Knobs().Hang(false)
	p.Crash()
	sqlservertest.Eventually(t, "not running", func() (bool, string) {
		state, err := here.engine.Observe(t.Context())
		return err == nil && !state.Running, fmt.Sprint(state.Running, err)
	})
}

// A witness is changed only while everything is SYNCHRONIZED.
func TestWaitsForTheMirror(t *testing.T) {
	t.Parallel()
	witness, spare := startInstance(t, "witness", "WITNESS"), startInstance(t, "spare", "WITNESS")
	p, m := startInstance(t, "p", "PARTNER"), startInstance(t, "m", "PARTNER")
	sqlservertest.Mirror(t, []string{"a", "b"}, p, m, witness, partnerTimeout)
	c := startAgent(t, p, t.TempDir(), withSpares(spare))
	p.Exec(t, "ALTER DATABASE [b] SET PARTNER SUSPEND")
	witness.Crash()
	sqlservertest.Eventually(t, "the reason for waiting is reported", func() (bool, string) {
		state, err := c.engine.Observe(t.Context())
		return err == nil && strings.Contains(warningText(state), "rescue waits: b is SUSPENDED"), fmt.Sprint(warningText(state), err)
	})
	if got := c.statements(); len(got) != 0 {
		t.Errorf("the agent sent %q", got)
	}
	p.Exec(t, "ALTER DATABASE [b] SET PARTNER RESUME")
	awaitWitness(t, p, spare.Endpoint())
}

// SQL Server controls the roles of a monitored instance, whatever the agent requests.
func TestRefusesToDecide(t *testing.T) {
	t.Parallel()
	witness, p, m := startInstance(t, "witness", "WITNESS"), startInstance(t, "p", "PARTNER"), startInstance(t, "m", "PARTNER")
	sqlservertest.Mirror(t, []string{"a"}, p, m, witness, partnerTimeout)
	e := startAgent(t, p, t.TempDir(), nil).engine
	ctx := t.Context()
	for what, err := range map[string]error{
		"fence": e.Fence(ctx), "stop": e.Stop(ctx), "release": e.ReleaseCommits(ctx), "let go": e.LetGo(ctx),
	} {
		if err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
	_, handed := e.HandOver(ctx, engine.Peer{})
	for what, err := range map[string]error{
		"promote": e.Promote(ctx, engine.Peer{}), "hold": e.HoldCommits(ctx, engine.Peer{}), "hand over": handed,
		"follow": e.Follow(ctx, engine.Peer{}, nil),
	} {
		if err == nil {
			t.Errorf("%s is not refused", what)
		}
	}
	if err := writeRows(t, p, "a"); err != nil {
		t.Errorf("it no longer accepts writes: %v", err)
	}
}

// Error 1433 means that the three instances were disconnected during the statement, so it is retried immediately.
func TestAnInterruptedSetWitnessIsRetriedSoon(t *testing.T) {
	t.Parallel()
	witness, spare := startInstance(t, "witness", "WITNESS"), startInstance(t, "spare", "WITNESS")
	p, m := startInstance(t, "p", "PARTNER"), startInstance(t, "m", "PARTNER")
	sqlservertest.Mirror(t, []string{"a"}, p, m, witness, partnerTimeout)
	p.Knobs().FailNext("a", model.SetWitness, &model.Error{Number: 1433, Class: 16, Message: "not interconnected"})
	c := startAgent(t, p, t.TempDir(), withSpares(spare))
	witness.Crash()
	awaitWitness(t, p, spare.Endpoint())
	if !c.has("1433") {
		t.Error("the failed attempt was not reported")
	}
}

// awaitWarning waits until a poll shows a warning.
func (c *testAgent) awaitWarning(t *testing.T, code string) engine.State {
	t.Helper()
	var state engine.State
	sqlservertest.Eventually(t, "the warning "+code, func() (bool, string) {
		var err error
		state, err = c.engine.Observe(t.Context())
		return err == nil && slices.ContainsFunc(state.Warnings, func(w engine.Warning) bool { return w.Code == code }),
			fmt.Sprint(warningText(state), err)
	})
	return state
}

func TestWhatAPollShowsOfFaults(t *testing.T) {
	t.Parallel()
	p, m := startInstance(t, "p", "PARTNER"), startInstance(t, "m", "PARTNER")
	sqlservertest.Mirror(t, []string{"a", "b"}, p, m, nil, partnerTimeout)
	c := startAgent(t, p, t.TempDir(), nil)
	id := c.awaitWarning(t, "rescue_witness_unmanaged").SystemID

	p.Exec(t, "ALTER DATABASE [a] SET DELAYED_DURABILITY = FORCED")
	if s := c.awaitWarning(t, "delayed_durability_forced"); s.Commits != engine.CommitsAlone {
		t.Errorf("with delayed durability: %+v", s)
	}

	p.Knobs().Disk("b", model.Disk{LogBad: true})
	if err := writeRows(t, p, "b"); err == nil {
		t.Fatal("a commit succeeded on a failed log disk")
	}
	if s := c.awaitWarning(t, "database_unavailable"); s.SystemID != id || len(s.Databases) != 2 {
		t.Errorf("with a database that cannot be opened: %+v", s)
	}

	p.Exec(t, "ALTER LOGIN [sa] WITH PASSWORD = N'other'")
	c.engine.client.KeepConnections(false)
	s := c.awaitWarning(t, "login_refused")
	if !s.Running || !s.Watched || s.Role != engine.RolePrimary || s.SystemID != id || !strings.Contains(s.Refused, "18456") {
		t.Errorf("with a refused login: %+v", s)
	}
}

// warningText joins all warnings of a state.
func warningText(s engine.State) string {
	var all []string
	for _, w := range s.Warnings {
		all = append(all, w.Text)
	}
	return sqlserver.JoinParts(all...)
}
