package rescue

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
)

const (
	preferred = "TCP://witness:7022"
	spare1    = "TCP://spare1:7022"
	spare2    = "TCP://spare2:7022"
)

// world simulates an instance with mirrored databases whose witnesses fail and recover. Time is in seconds.
type world struct {
	rows     []sqlserver.MirroringRow
	alive    map[string]bool
	fail     map[string]error // by statement
	now      time.Time
	m        *tracker
	reported []string
	did      []string
}

func newWorld(cfg sqlserver.RescueConfig, databases ...string) *world {
	w := &world{
		alive: map[string]bool{preferred: true, spare1: true, spare2: true}, fail: map[string]error{},
		now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC), m: newTracker(cfg),
	}
	for i, database := range databases {
		w.rows = append(w.rows, sqlserver.MirroringRow{
			Database: database, GUID: fmt.Sprint("G", i), Role: sqlserver.RolePrincipal, Safety: sqlserver.SafetyIsFull,
			State: sqlserver.StateSynchronized, DatabaseState: sqlserver.DatabaseOnline, Witness: preferred, RoleSequence: 1,
		})
	}
	return w
}

// runFor advances time with one poll per second, and an extra poll after each step.
func (w *world) runFor(seconds int) {
	for range seconds {
		for range 4 {
			if !w.pollOnce() {
				break
			}
		}
		w.now = w.now.Add(time.Second)
	}
}

func (w *world) pollOnce() bool {
	for i := range w.rows {
		w.rows[i].WitnessState = sqlserver.WitnessDisconnected
		if w.alive[w.rows[i].Witness] {
			w.rows[i].WitnessState = sqlserver.WitnessConnected
		}
		if w.rows[i].Witness == "" {
			w.rows[i].WitnessState = "UNKNOWN"
		}
	}
	for _, address := range w.m.witnessAddresses() {
		w.m.recordDial(address, w.alive[address], w.now)
	}
	for _, n := range w.m.recordPoll(w.rows, w.now) {
		w.reported = append(w.reported, n.database+": "+n.text)
	}
	steps, _ := decide(w.rows, w.m, w.now)
	for _, one := range steps {
		text := one.statement().Text()
		err := w.fail[text]
		w.did = append(w.did, strings.TrimPrefix(text, "ALTER DATABASE "))
		if err == nil {
			i := slices.IndexFunc(w.rows, func(r sqlserver.MirroringRow) bool { return r.GUID == one.guid })
			w.rows[i].Witness = one.want
		}
		w.m.recordResult(one, err, w.now)
	}
	return len(steps) > 0
}

func (w *world) expect(t *testing.T, when string, want ...string) {
	t.Helper()
	if !slices.Equal(w.did, want) {
		t.Errorf("%s: did\n  %s\nwant\n  %s", when, strings.Join(w.did, "\n  "), strings.Join(want, "\n  "))
	}
	w.did = nil
}

func rescueConfig(spares ...string) sqlserver.RescueConfig {
	cfg := sqlserver.Default().Rescue
	cfg.Spares = spares
	return cfg
}

func witnessOff(database string) string { return "[" + database + "] SET WITNESS OFF" }
func witnessSet(database, address string) string {
	return "[" + database + "] SET WITNESS = '" + address + "'"
}

func TestWitnessDiesAndReturns(t *testing.T) {
	w := newWorld(rescueConfig(spare1, spare2), "a", "b")
	w.runFor(60)
	w.expect(t, "all is well")
	w.alive[preferred] = false
	w.runFor(10)
	w.expect(t, "within the timeout")
	w.runFor(2)
	w.expect(t, "after the timeout", witnessOff("a"), witnessOff("b"), witnessSet("a", spare1), witnessSet("b", spare1))
	w.runFor(600)
	w.expect(t, "on the spare")
	w.alive[preferred] = true
	w.runFor(599)
	w.expect(t, "the first witness has not answered for long enough")
	w.runFor(5)
	w.expect(t, "return", witnessOff("a"), witnessOff("b"), witnessSet("a", preferred), witnessSet("b", preferred))
	w.runFor(60)
	w.expect(t, "preferred witness restored")
	if len(w.reported) != 0 {
		t.Errorf("reported %q without an external change", w.reported)
	}
}

func TestFlappingWitnessIsKept(t *testing.T) {
	w := newWorld(rescueConfig(spare1), "a")
	for range 20 {
		w.alive[preferred] = false
		w.runFor(9)
		w.alive[preferred] = true
		w.runFor(1)
	}
	w.expect(t, "gone for 9 s again and again")
}

func TestNoSpare(t *testing.T) {
	w := newWorld(rescueConfig(), "a")
	w.alive[preferred] = false
	w.runFor(20)
	w.expect(t, "gone", witnessOff("a"))
	w.alive[preferred] = true
	w.runFor(300)
	w.alive[preferred] = false
	w.runFor(10)
	w.alive[preferred] = true
	w.runFor(500)
	w.expect(t, "it has not answered for ten minutes in a row")
	w.runFor(110)
	w.expect(t, "back", witnessSet("a", preferred))
}

func TestSpareThatDoesNotWork(t *testing.T) {
	w := newWorld(rescueConfig(spare1, spare2), "a", "b")
	w.fail["ALTER DATABASE [a] SET WITNESS = '"+spare1+"'"] = errNotDone
	w.alive[preferred] = false
	w.runFor(12)
	w.expect(t, "the second spare is taken", witnessOff("a"), witnessOff("b"), witnessSet("a", spare1), witnessSet("b", spare1))
	w.runFor(20)
	w.expect(t, "after the backoff", witnessSet("a", spare2))
}

func TestSpareDies(t *testing.T) {
	w := newWorld(rescueConfig(spare1, spare2), "a")
	w.alive[preferred] = false
	w.runFor(12)
	w.did = nil
	w.alive[spare1] = false
	w.runFor(12)
	w.expect(t, "the spare is gone too", witnessOff("a"), witnessSet("a", spare2))
	w.alive[spare2] = false
	w.runFor(12)
	w.expect(t, "no witness is left", witnessOff("a"))
	w.alive[spare2] = true
	w.runFor(600)
	w.expect(t, "a failed spare is used again after a while", witnessSet("a", spare2))
}

// A port may answer although the sessions cannot use the witness behind it.
func TestWitnessThatAnswersAndIsNotConnected(t *testing.T) {
	w := newWorld(rescueConfig(spare1), "a")
	w.runFor(700)
	for range 60 {
		for i := range w.rows {
			w.rows[i].WitnessState = sqlserver.WitnessDisconnected
		}
		w.m.recordDial(preferred, true, w.now)
		w.m.recordDial(spare1, true, w.now)
		w.m.recordPoll(w.rows, w.now)
		steps, _ := decide(w.rows, w.m, w.now)
		for _, one := range steps {
			w.did = append(w.did, strings.TrimPrefix(one.statement().Text(), "ALTER DATABASE "))
			w.rows[0].Witness = one.want
			w.m.recordResult(one, nil, w.now)
		}
		w.now = w.now.Add(time.Second)
	}
	// 10 s for the first witness; 1 s later the spare, which fails too; then no candidate is left for ten minutes.
	w.expect(t, "no witness connects", witnessOff("a"), witnessSet("a", spare1), witnessOff("a"))
}

func TestNothingWhileNotSynchronized(t *testing.T) {
	for _, c := range []struct {
		what   string
		change func(*sqlserver.MirroringRow)
		wait   string
	}{
		{"synchronizing", func(r *sqlserver.MirroringRow) { r.State = sqlserver.StateSynchronizing }, "b is SYNCHRONIZING"},
		{"suspended", func(r *sqlserver.MirroringRow) { r.State = sqlserver.StateSuspended }, "b is SUSPENDED"},
		{"disconnected", func(r *sqlserver.MirroringRow) { r.State = sqlserver.StateDisconnected }, "b is DISCONNECTED"},
		{"safety off", func(r *sqlserver.MirroringRow) { r.Safety = sqlserver.SafetyIsOff }, "b has SAFETY OFF"},
	} {
		w := newWorld(rescueConfig(spare1), "a", "b")
		c.change(&w.rows[1])
		w.alive[preferred] = false
		w.runFor(60)
		w.expect(t, c.what)
		if _, wait := decide(w.rows, w.m, w.now); !strings.HasPrefix(wait, c.wait) {
			t.Errorf("%s: waits because %q, want %q", c.what, wait, c.wait)
		}
		w.rows[1].State, w.rows[1].Safety = sqlserver.StateSynchronized, sqlserver.SafetyIsFull
		w.runFor(1)
		w.expect(t, "synchronized again", witnessOff("a"), witnessOff("b"), witnessSet("a", spare1), witnessSet("b", spare1))
	}
}

func TestOnlyOnThePrincipal(t *testing.T) {
	w := newWorld(rescueConfig(spare1), "a", "b")
	w.rows[0].Role = sqlserver.RoleMirror
	w.alive[preferred] = false
	w.runFor(12)
	w.expect(t, "a is principal at the partner", witnessOff("b"), witnessSet("b", spare1))
	w.rows[0].Role = sqlserver.RolePrincipal
	w.runFor(2)
	w.expect(t, "a has failed over to this host", witnessOff("a"), witnessSet("a", spare1))
}

// The mirror's agent tracks the changes of the principal's agent, and continues after a role switch.
func TestPartnerActsThenWeDo(t *testing.T) {
	w := newWorld(rescueConfig(spare1), "a")
	w.rows[0].Role = sqlserver.RoleMirror
	w.alive[preferred] = false
	w.runFor(11)
	w.rows[0].Witness = ""
	w.runFor(3)
	w.rows[0].Witness = spare1
	w.runFor(3)
	w.rows[0].Role = sqlserver.RolePrincipal
	w.alive[preferred] = true
	w.runFor(300)
	w.expect(t, "the first witness has not answered for long enough")
	w.runFor(310)
	w.expect(t, "return", witnessOff("a"), witnessSet("a", preferred))
	if want := "a: its witness " + preferred + " was removed because it was unreachable"; !slices.Contains(w.reported, want) {
		t.Errorf("reported %q, want %q among it", w.reported, want)
	}
}

func TestOperatorRemovesWitness(t *testing.T) {
	w := newWorld(rescueConfig(spare1), "a", "b")
	w.runFor(5)
	w.rows[0].Witness = ""
	w.runFor(1200)
	w.expect(t, "left alone")
	if len(w.reported) != 1 || !strings.Contains(w.reported[0], "a: it has no witness, removed by hand: it is left alone") {
		t.Errorf("reported %q", w.reported)
	}
	w.rows[0].Witness = "TCP://other:7022"
	w.runFor(5)
	w.alive[preferred] = false
	w.runFor(12)
	w.expect(t, "the other database is managed", witnessOff("b"), witnessSet("b", spare1))
	if len(w.reported) != 2 || !strings.Contains(w.reported[1], "a: its witness is TCP://other:7022, set by hand") {
		t.Errorf("reported %q", w.reported)
	}
	w.alive[preferred] = true
	w.rows[0].Witness = preferred
	w.runFor(5)
	w.alive[preferred] = false
	w.runFor(12)
	w.expect(t, "its own witness again", witnessOff("a"), witnessSet("a", spare1))
}

// A poll between two statements of an operator is ignored.
func TestOneUnexpectedPoll(t *testing.T) {
	w := newWorld(rescueConfig(spare1), "a")
	w.runFor(5)
	w.rows[0].Witness = ""
	w.pollOnce()
	w.rows[0].Witness = preferred
	w.runFor(60)
	w.expect(t, "nothing")
	if len(w.reported) != 0 {
		t.Errorf("reported %q", w.reported)
	}
}

// A changed witness is left alone until the origin of the change is known.
func TestNoStepAfterUnexpectedPoll(t *testing.T) {
	w := newWorld(rescueConfig(spare1), "a", "b")
	w.rows[1].State = sqlserver.StateSuspended
	w.alive[preferred] = false
	w.runFor(20)
	w.rows[1].State = sqlserver.StateSynchronized
	w.rows[0].Witness = "TCP://other:7022"
	w.runFor(2)
	w.expect(t, "a has another witness", witnessOff("b"), witnessSet("b", spare1))
}

// An operator may remove a failed witness before the agent does. The role and the timing tell the two apart.
func TestOperatorIsFaster(t *testing.T) {
	for _, c := range []struct {
		what    string
		role    string
		seconds int // how long the witness was unreachable
		kind    WitnessKind
	}{
		{"on the principal, where only this agent acts", sqlserver.RolePrincipal, 9, WitnessManual},
		{"on the mirror, too soon for the partner's agent", sqlserver.RoleMirror, 3, WitnessManual},
		{"on the mirror, when the partner's agent may have", sqlserver.RoleMirror, 9, WitnessRemoved},
	} {
		w := newWorld(rescueConfig(spare1), "a")
		w.rows[0].Role = c.role
		w.runFor(2)
		w.alive[preferred] = false
		w.runFor(c.seconds)
		w.rows[0].Witness = ""
		w.runFor(3)
		if s := w.m.sessions["G0"]; s.Stand != c.kind {
			t.Errorf("%s: witness kind %s, want %s", c.what, s.Stand, c.kind)
		}
	}
}

// An agent that exits between sending a statement and saving the result recognizes its own change afterwards.
func TestIntentSurvives(t *testing.T) {
	for _, c := range []struct {
		what    string
		intent  *string
		witness string
		want    []string
	}{
		{"the statement was carried out", new(string), "", []string{witnessSet("a", spare1)}},
		{"the statement was not sent", new(string), preferred, nil},
		{"there was no statement", nil, "", nil},
	} {
		w := newWorld(rescueConfig(spare1), "a")
		w.m.sessions["G0"] = &Session{Database: "a", Home: preferred, Stand: WitnessPreferred, Witness: preferred, Intent: c.intent}
		w.rows[0].Witness = c.witness
		w.runFor(5)
		w.expect(t, c.what, c.want...)
	}
}

// A manual removal is not attributed to an agent that planned the same step but did not run it.
func TestStaleIntent(t *testing.T) {
	w := newWorld(rescueConfig(spare1), "a")
	w.m.sessions["G0"] = &Session{Database: "a", Home: preferred, Stand: WitnessPreferred, Witness: preferred, Intent: new(string)}
	w.runFor(5)
	w.rows[0].Witness = ""
	w.runFor(30)
	w.expect(t, "left alone")
}

func TestInitialSessionState(t *testing.T) {
	for _, c := range []struct {
		what, configured, witness string
		kind                      WitnessKind
		preferred                 string
	}{
		{"as configured", preferred, preferred, WitnessPreferred, preferred},
		{"different case", strings.ToLower(preferred), preferred, WitnessPreferred, strings.ToLower(preferred)},
		{"not configured", "", preferred, WitnessPreferred, preferred},
		{"on a spare already", preferred, spare1, WitnessSpare, preferred},
		{"another one", preferred, "TCP://x:1", WitnessManual, preferred},
		{"none", preferred, "", WitnessManual, preferred},
		{"none, and none configured", "", "", WitnessManual, ""},
	} {
		cfg := rescueConfig(spare1)
		cfg.Witness = c.configured
		w := newWorld(cfg, "a")
		w.rows[0].Witness = c.witness
		w.runFor(1)
		if s := w.m.sessions["G0"]; s.Stand != c.kind || s.Home != c.preferred {
			t.Errorf("%s: kind %s with preferred witness %q, want %s with %q", c.what, s.Stand, s.Home, c.kind, c.preferred)
		}
	}
}

func TestSessionGetsAWitness(t *testing.T) {
	w := newWorld(rescueConfig(spare1), "a")
	w.rows[0].Witness = ""
	w.runFor(5)
	w.rows[0].Witness = preferred
	w.runFor(5)
	w.alive[preferred] = false
	w.runFor(12)
	w.expect(t, "it is managed from then on", witnessOff("a"), witnessSet("a", spare1))
}

// A database that cannot be opened shows no session for a while; its first witness is not forgotten.
func TestSessionsThatAreNotSeen(t *testing.T) {
	w := newWorld(rescueConfig(spare1), "a")
	w.runFor(5)
	rows := w.rows
	w.rows = nil
	w.runFor(1800)
	if w.m.sessions["G0"] == nil {
		t.Error("forgotten after half an hour")
	}
	w.runFor(1900)
	if w.m.sessions["G0"] != nil {
		t.Error("remembered forever")
	}
	w.rows = rows
	w.runFor(1)
}

// A paused agent has observed nothing: the witness was seen disconnected twice, not for an hour.
func TestAgentPauseDoesNotCountAsTimeout(t *testing.T) {
	w := newWorld(rescueConfig(spare1), "a")
	w.alive[preferred] = false
	w.runFor(2)
	w.now = w.now.Add(time.Hour)
	w.runFor(5)
	w.expect(t, "too soon")
	w.runFor(10)
	w.expect(t, "ten seconds in a row", witnessOff("a"), witnessSet("a", spare1))
	w.alive[preferred] = true
	w.runFor(5)
	w.now = w.now.Add(time.Hour)
	w.runFor(5)
	w.expect(t, "the first witness was reached twice, not for an hour")
}

func TestFailedStepsBackOff(t *testing.T) {
	server := func(class sqlserver.Class) error { return &sqlserver.Error{What: "x", Class: class} }
	for _, c := range []struct {
		class sqlserver.Class
		tries int // in the first five minutes after the timeout
	}{
		{sqlserver.ClassRetry, 8},        // at 0, 2, 6, 14, 30, 62, 126, 254
		{sqlserver.ClassPrecondition, 5}, // at 0, 10, 30, 70, 150
		{sqlserver.ClassHuman, 1},
		{sqlserver.ClassUnreachable, 5},
	} {
		w := newWorld(rescueConfig(spare1), "a")
		w.fail["ALTER DATABASE [a] SET WITNESS OFF"] = server(c.class)
		w.alive[preferred] = false
		w.runFor(10 + 300)
		if len(w.did) != c.tries {
			t.Errorf("%v: tried %d times in five minutes, want %d", c.class, len(w.did), c.tries)
		}
	}
}

// The engine rejects calls that would change an instance, and never blocks the agent's exit.
func TestWatchedOnly(t *testing.T) {
	cfg := sqlserver.Default()
	cfg.Listen, cfg.User, cfg.PasswordEnv, cfg.Encrypt = "127.0.0.1:1", "sa", "NOT_SET", "disable"
	e, err := New(cfg, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	for what, do := range map[string]func() error{
		"Fence": func() error { return e.Fence(ctx) }, "Stop": func() error { return e.Stop(ctx) },
		"ReleaseCommits": func() error { return e.ReleaseCommits(ctx) }, "LetGo": func() error { return e.LetGo(ctx) },
	} {
		if err := do(); err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
}
