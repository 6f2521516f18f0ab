package mirroring

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/test/fake/sqlservertest"
	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
)

func warningOf(s engine.State, code string) (engine.Warning, bool) {
	i := slices.IndexFunc(s.Warnings, func(w engine.Warning) bool { return w.Code == code })
	if i < 0 {
		return engine.Warning{}, false
	}
	return s.Warnings[i], true
}

// warningText joins all warnings of a state.
func warningText(s engine.State) string {
	var all []string
	for _, w := range s.Warnings {
		all = append(all, w.Text, w.Remedy, w.Command)
	}
	return sqlserver.JoinParts(all...)
}

// awaitWarning waits for a warning.
func (h *host) awaitWarning(t *testing.T, code string) engine.Warning {
	t.Helper()
	w, _ := warningOf(h.waitUntil(t, "warns of "+code, func(s engine.State) bool {
		_, ok := warningOf(s, code)
		return ok
	}), code)
	return w
}

func (h *host) awaitNoWarning(t *testing.T) {
	t.Helper()
	h.waitUntil(t, "has no warning", func(s engine.State) bool { return len(s.Warnings) == 0 })
}

func TestUnknownIsNotReady(t *testing.T) {
	t.Parallel()
	a, b := startArmedPair(t, "one", "two")
	a.awaitNoWarning(t)
	b.awaitNoWarning(t)
	b.stopEngine(t)
	e, err := Open(sqlserver.NewInstance(b.cfg, b.service, a.engine.Log))
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	s, err := e.Observe(t.Context())
	if w, _ := warningOf(s, "checks_pending"); err != nil || !w.NotReady || s.Warning != "" {
		t.Errorf("the first poll shows %+v, %v", s.Shown, err)
	}
}

// Each fault must show in the check of the step at which the real call then fails.
func TestEachCheckFailsWhenItsStepWould(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		code, call string
		fault      func(t *testing.T, a, b *host)
	}{
		{"promote_connect", "promote", func(t *testing.T, _, b *host) { b.changePassword(t, "other") }},
		{"promote_databases", "promote", func(t *testing.T, a, _ *host) {
			a.instance.Exec(t, "ALTER DATABASE [two] SET PARTNER OFF")
		}},
		{"promote_force_service", "promote", func(t *testing.T, _, b *host) {
			b.instance.Exec(t, "DROP ENDPOINT Mirroring")
		}},
		{"promote_state_file", "promote", func(t *testing.T, _, b *host) { b.breakStateDir(t) }},
		{"handover_connect", "hand over", func(t *testing.T, a, _ *host) { a.changePassword(t, "other") }},
	} {
		t.Run(c.code, func(t *testing.T) {
			t.Parallel()
			a, b := startArmedPair(t, "one", "two")
			h := b
			if c.call == "hand over" {
				h = a
			}
			h.awaitNoWarning(t)
			c.fault(t, a, b)
			if w := h.awaitWarning(t, c.code); !w.BlocksSwitchover || w.NotReady != (h == b) {
				t.Errorf("%+v", w)
			}
			h.engine.Client.KeepConnections(false) // as after a minute without commands
			_, step, _ := strings.Cut(c.code, "_")
			want := "step " + step
			if step == "state_file" {
				// If the partner is slow to answer, force_service runs and is the first step to write the file.
				want = "write state file"
			}
			h.mustFail(t, c.call, want)
		})
	}
}

// changePassword changes the agent's password on the server only.
func (h *host) changePassword(t *testing.T, password string) {
	t.Helper()
	if h.admin == nil {
		var err error
		if h.admin, err = h.instance.DB(t, "master").Conn(t.Context()); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := h.admin.Close(); err != nil {
				t.Log(err) // The test may have stopped the instance.
			}
		})
	}
	if _, err := h.admin.ExecContext(t.Context(), "ALTER LOGIN [sa] WITH PASSWORD = N'"+password+"'"); err != nil {
		t.Fatal(err)
	}
}

// breakStateDir puts a file in the place of the state file's directory until the test ends.
func (h *host) breakStateDir(t *testing.T) {
	t.Helper()
	dir := filepath.Dir(h.cfg.StateFile)
	if err := errors.Join(h.engine.memory.Save(), os.Rename(dir, dir+".moved"), os.WriteFile(dir, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(os.Remove(dir), os.Rename(dir+".moved", dir)); err != nil {
			t.Error(err)
		}
	})
}

func TestSnapshotChecks(t *testing.T) {
	t.Parallel()
	e := &Engine{Instance: &sqlserver.Instance{Config: sqlserver.Default()}}
	mirror := snapshotOf(t, "a M SYNCHRONIZED")
	if err := e.checkRecovery(t.Context(), &promotion{snapshot: mirror, redo: time.Second}); err != nil {
		t.Errorf("a short redo queue: %v", err)
	}
	if err := e.checkRecovery(t.Context(), &promotion{snapshot: mirror, redo: time.Hour}); err == nil {
		t.Error("a redo queue that outlasts the wait for it passes")
	}
	principal := snapshotOf(t, "a P SYNCHRONIZED")
	principal.unit[0].Witness, principal.unit[0].WitnessState = "TCP://w:7022", sqlserver.WitnessDisconnected
	got := e.newReleasePlan().Check(t.Context(), principal)
	if len(got) != 1 || got[0].Code != "release_run_alone" || got[0].Command != "ALTER DATABASE [a] SET WITNESS OFF" {
		t.Errorf("a principal that would lose quorum: %+v", got)
	}
}

func TestAHandoverWithAStoppedEndpoint(t *testing.T) {
	t.Parallel()
	a, _ := startArmedPair(t, "one")
	a.instance.Exec(t, "ALTER ENDPOINT Mirroring STATE = STOPPED")
	l, err := a.engine.poll(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var codes []string
	for _, w := range a.engine.handoverPlan.Check(t.Context(), &handover{snapshot: l}) {
		codes = append(codes, w.Code)
	}
	if want := []string{"handover_databases", "handover_exchange_roles"}; !slices.Equal(codes, want) {
		t.Errorf("the checks %q fail, want %q", codes, want)
	}
	a.mustFail(t, "hand over", "step databases")
	if err := a.engine.exchangeRoles(t.Context(), &handover{snapshot: l}); err == nil {
		t.Error("the roles were exchanged")
	}
}

func TestAProcessThatCannotBeKilledIsNotReady(t *testing.T) {
	t.Parallel()
	a, _ := startArmedPair(t, "one")
	a.service.deny(errors.New("operation not permitted"))
	if w := a.awaitWarning(t, "fence_unavailable"); !w.NotReady {
		t.Errorf("%+v", w)
	}
	a.mustFail(t, "fence", "operation not permitted")
}

func TestAMirrorOfALesserEditionIsNotReady(t *testing.T) {
	t.Parallel()
	// SQL Server 2012 also lacks the column for delayed durability.
	a := newHost(t, "a", sqlservertest.Options{Edition: "Enterprise", Version: "11.0.7001.0"})
	b := newHost(t, "b", sqlservertest.Options{Edition: "Standard", Version: "11.0.7001.0"})
	a.partner, b.partner = b, a
	sqlservertest.Mirror(t, []string{"one"}, a.instance, b.instance, nil, partnerTimeout)
	for _, h := range []*host{a, b} {
		h.startEngine(t)
		defer h.stopEngine(t)
	}
	armPair(t, a, b)
	a.awaitNoWarning(t)
	if w := b.awaitWarning(t, "edition_differs"); !w.NotReady {
		t.Errorf("%+v", w)
	}
}

func TestALoginOutsideSysadminIsNotReady(t *testing.T) {
	t.Parallel()
	a, b := startArmedPair(t, "one")
	b.instance.Exec(t, "CREATE LOGIN [agent] WITH PASSWORD = N'fake'", "GRANT VIEW SERVER STATE TO [agent]")
	a.instance.Exec(t, "CREATE LOGIN [agent] WITH PASSWORD = N'fake'")
	b.stopEngine(t)
	b.cfg.User = "agent"
	b.startEngine(t)
	w := b.awaitWarning(t, "promote_connect")
	b.mustFail(t, "promote")
	if err := b.engine.ProbePartner(t.Context(), b.asPeer()); !errors.Is(err, engine.ErrLoginRefused) {
		t.Errorf("probe: %v, want %v", err, engine.ErrLoginRefused)
	}
	a.instance.Exec(t, w.Command)
	b.instance.Exec(t, w.Command)
	b.mustCall(t, "follow")
	b.awaitNoWarning(t)
}

func TestAPartnerThatCannotBeLoggedInTo(t *testing.T) {
	t.Parallel()
	a, b := startArmedPair(t, "one", "two")
	if err := b.engine.ProbePartner(t.Context(), b.asPeer()); err != nil {
		t.Errorf("probe: %v", err)
	}
	c := a.newClient(t, "one")
	if err := c.writeRow(t.Context()); err != nil {
		t.Fatal(err)
	}
	a.changePassword(t, "other")
	if w := b.awaitWarning(t, "promote_hand_back"); !w.NotReady || w.BlocksSwitchover || !strings.Contains(w.Text, "18456") {
		t.Errorf("%+v", w)
	}
	if err := b.engine.ProbePartner(t.Context(), b.asPeer()); !errors.Is(err, engine.ErrLoginRefused) {
		t.Errorf("probe: %v, want %v", err, engine.ErrLoginRefused)
	}
	// The loss of the host needs no login there.
	isolateHost(t, a)
	if err := b.engine.ProbePartner(t.Context(), b.asPeer()); err == nil || errors.Is(err, engine.ErrLoginRefused) {
		t.Errorf("probe of a host that is gone: %v", err)
	}
	b.mustCall(t, "promote")
	c.mustHave(t, b, "one")
}

// A gate always leads to the primary, so the primary would log in to itself, and reject its own certificate.
func TestAPrimaryBehindAGateDoesNotLogInAtItsMirror(t *testing.T) {
	t.Parallel()
	a, b := startArmedPair(t, "one")
	for _, h := range []*host{a, b} {
		h.stopEngine(t)
		h.cfg.Advertise = "gate.example:1433"
		h.startEngine(t)
	}
	gate := engine.Peer{Address: a.instance.Address()}
	a.changePassword(t, "other")
	if err := a.engine.ProbePartner(t.Context(), gate); err != nil {
		t.Errorf("the primary's probe: %v", err)
	}
	if err := b.engine.ProbePartner(t.Context(), gate); !errors.Is(err, engine.ErrLoginRefused) {
		t.Errorf("the mirror's probe: %v, want %v", err, engine.ErrLoginRefused)
	}
	a.service.end()
	if err := a.engine.ProbePartner(t.Context(), gate); err == nil {
		t.Error("a closed port passes")
	}
}

func TestARefusedLoginIsNoHang(t *testing.T) {
	t.Parallel()
	a, b := startArmedPair(t, "one")
	id := a.observeState(t).SystemID
	for h, role := range map[*host]engine.Role{a: engine.RolePrimary, b: engine.RoleMirror} {
		h.changePassword(t, "other")
		h.stopEngine(t) // The role must come from the state file.
		h.startEngine(t)
		s := h.observeState(t)
		w, _ := warningOf(s, "login_refused")
		if !s.Running || s.Role != role || !strings.Contains(s.Refused, "18456") || s.Promotable || s.SystemID != id ||
			s.Commits != engine.CommitsUnknown || !w.NotReady {
			t.Errorf("%s is seen as %+v", h.name, s)
		}
	}
	b.changePassword(t, "fake")
	b.waitUntil(t, "can log in again", func(s engine.State) bool { return s.Refused == "" && s.Following })
	a.mustCall(t, "release")
	a.mustCall(t, "fence")
	if s := a.observeState(t); s.Running || a.service.killed() != 1 {
		t.Errorf("after the fence: %+v", s)
	}
}

func TestDelayedDurability(t *testing.T) {
	t.Parallel()
	a, _ := startArmedPair(t, "one", "two")
	a.instance.Exec(t, "ALTER DATABASE [two] SET DELAYED_DURABILITY = ALLOWED")
	if w := a.awaitWarning(t, "delayed_durability_allowed"); w.NotReady || a.observeState(t).Commits != engine.CommitsHeld {
		t.Errorf("ALLOWED: %+v, commits %v", w, a.observeState(t).Commits)
	}
	a.instance.Exec(t, "ALTER DATABASE [two] SET DELAYED_DURABILITY = FORCED")
	w := a.awaitWarning(t, "delayed_durability_forced")
	if !w.NotReady || a.observeState(t).Commits != engine.CommitsAlone {
		t.Errorf("FORCED: %+v, commits %v", w, a.observeState(t).Commits)
	}
	a.mustFail(t, "hold", w.Command)
	a.mustFail(t, "hand over", "step databases", w.Command)
	a.instance.Exec(t, w.Command)
	a.mustCall(t, "hold")
	a.awaitNoWarning(t)
}

func TestDelayedCommitsAreLostAndNotDiscardedUnasked(t *testing.T) {
	t.Parallel()
	a, b := startArmedPair(t, "one")
	a.instance.Exec(t, "ALTER DATABASE [one] SET DELAYED_DURABILITY = FORCED")
	a.awaitWarning(t, "delayed_durability_forced")
	b.instance.Knobs().Cut(a.instance.Endpoint(), true, true)
	if err := a.newClient(t, "one").writeRow(t.Context()); err != nil {
		t.Fatal(err)
	}
	a.mustCall(t, "fence")
	b.mustCall(t, "promote") // An operator has accepted the loss.
	if rows, err := b.instance.Model().Select("one", "t"); err != nil || len(rows) != 0 {
		t.Errorf("the mirror has %q, %v", rows, err)
	}
	b.instance.Knobs().Cut(a.instance.Endpoint(), false, false)
	a.mustFail(t, "follow", "this host may have commits that the new principal lacks")
}

func TestTheLogDiskFails(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ shown, named bool }{{false, false}, {false, true}, {true, false}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			t.Parallel()
			a, b := hostsWith(t, model.MirroringBehavior{ShowInaccessibleSession: c.shown})
			sqlservertest.Mirror(t, []string{"one", "two"}, a.instance, b.instance, nil, partnerTimeout)
			if c.named {
				a.cfg.Databases, b.cfg.Databases = []string{"one", "two"}, []string{"one", "two"}
			}
			a.startEngine(t)
			b.startEngine(t)
			armPair(t, a, b)
			id := a.observeState(t).SystemID
			client := a.newClient(t, "two")
			stop := client.startLoad(t)
			client.awaitRows(t, 10)
			a.instance.Knobs().Disk("two", model.Disk{LogBad: true})
			// The agent steps down if the stall persists, but only if the pair is still armed.
			s := a.waitUntil(t, "is unhealthy", func(s engine.State) bool { return s.Stalled > 0 })
			stop()
			if w, _ := warningOf(s, "database_unavailable"); s.Role != engine.RolePrimary || s.SystemID != id ||
				s.Commits != engine.CommitsHeld || !s.Mirror.Attached || s.Mirror.Flushed != s.Position || !w.NotReady {
				t.Errorf("the primary is seen as %+v", s)
			}
			a.mustCall(t, "stop")
			b.mustCall(t, "promote")
			client.mustHave(t, b, "two")
			a.mustCall(t, "follow")
			b.mustCall(t, "hold")
		})
	}
}

func TestAnInaccessibleDatabaseStaysInTheUnit(t *testing.T) {
	t.Parallel()
	a, b := startHosts(t)
	sqlservertest.Mirror(t, []string{"one", "two"}, a.instance, b.instance, nil, partnerTimeout)
	a.startEngine(t)
	b.startEngine(t)
	armPair(t, a, b)
	peer := b.asPeer()
	peer.SystemID = a.observeState(t).SystemID
	b.instance.Knobs().Disk("two", model.Disk{LogBad: true})
	if err := a.newClient(t, "two").writeRow(t.Context()); err != nil {
		t.Fatal(err)
	}
	b.awaitWarning(t, "promote_recover")
	b.stopEngine(t)
	b.startEngine(t)
	if s := b.observeState(t); s.SystemID != peer.SystemID || s.Promotable || s.Following || len(s.Databases) != 2 {
		t.Errorf("a mirror whose log disk failed is seen as %+v", s)
	}
	a.service.crash()
	if err := b.engine.Promote(t.Context(), peer); err == nil || !strings.Contains(err.Error(), "two is SUSPECT") {
		t.Errorf("promote: %v", err)
	}
}

func TestWhatAnInaccessiblePrincipalKeepsOfItsSession(t *testing.T) {
	t.Parallel()
	const bound, fresh = 3 * time.Second, time.Second
	for _, c := range []struct {
		before       string
		gap          time.Duration
		safe, proven bool
	}{
		{"a P SYNCHRONIZED", fresh, true, true},
		{"a P SYNCHRONIZED", bound, true, false},
		{"a P SYNCHRONIZED", bound + 1, false, false},
		{"a P SYNCHRONIZING", 0, false, false},
		{"a M SYNCHRONIZED", 0, false, false},
		{"a P SYNCHRONIZED 0", 0, false, false},
	} {
		before, l := snapshotOf(t, c.before), snapshotOf(t, "a P DISCONNECTED")
		l.began, l.unit[0].DatabaseState = before.began.Add(c.gap), sqlserver.DatabaseSuspect
		l.carryOverSessions(summarizePoll(before, pollSummary{}), bound, fresh)
		if safe, end := l.all(database.isSynchronous), newExitRecord(summarizePoll(l, pollSummary{}), 0, fresh); safe != c.safe || end.Proven != c.proven {
			t.Errorf("%+v: safe %v, proven %v", c, safe, end.Proven)
		}
	}
}

func TestOutsideAPairNothingIsChecked(t *testing.T) {
	t.Parallel()
	a, _ := startArmedPair(t, "one")
	a.service.deny(errors.New("operation not permitted"))
	a.awaitWarning(t, "fence_unavailable")
	a.engine.SetPaired(false)
	if s := a.observeState(t); s.Role != engine.RolePrimary || len(s.Warnings) != 0 {
		t.Errorf("outside a pair: %+v", s)
	}
	a.engine.SetPaired(true)
	a.awaitWarning(t, "fence_unavailable")
}
