package agentcmd

import (
	"errors"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/internal/agentfile"
)

// TestEveryState checks the promises of the command for every combination of facts.
func TestEveryState(t *testing.T) {
	jargon := regexp.MustCompile(`\b(right|sole|release|promise|epoch)`)
	texts := map[string]bool{}
	for _, role := range []agentfile.StatusRole{agentfile.StatusPrimary, agentfile.StatusMirror, agentfile.StatusReplica} {
		s := agentfile.StatusInstance{Name: "main", Pair: "sales", Role: role, Partner: "db2", HostsOff: []string{"db2", "db3"}}
		facts := []*bool{&s.WitnessReachable, &s.PartnerReachable, &s.Responsive, &s.Running, &s.MayWrite, &s.Writable,
			&s.CommitsWait, &s.HandingOver, &s.Replicating, &s.Armed, &s.BreakGlassAllowed, &s.BreakGlassActive}
		for bits := range 1 << len(facts) {
			for i, fact := range facts {
				*fact = bits>>i&1 == 1
			}
			if s.Writable && (!s.MayWrite || s.CommitsWait) {
				continue // the agent never reports this
			}
			d := host{name: "db1"}.diagnoseInstance(s)
			text := section{Diagnosis: d}.render(0)
			texts[text] = true
			healthy := s.WitnessReachable && s.PartnerReachable && s.Responsive && s.Running && s.Replicating &&
				!s.HandingOver && !s.BreakGlassActive && (s.Armed || role == "replica") && (s.Writable || role != "primary")
			if d.Healthy() != healthy || !healthy && (len(d.Steps) == 0 || d.Steps[0].Loses) {
				t.Fatalf("%+v: want healthy = %t, or else a safe first step:\n%s", s, healthy, text)
			}
			applies := s.BreakGlassAllowed && !s.BreakGlassActive && !s.WitnessReachable && !s.PartnerReachable &&
				(!s.MayWrite || s.CommitsWait)
			if strings.Contains(text, "witness-agent break-glass main") != applies ||
				applies && !strings.Contains(text, "only if you have powered off db2 and db3") {
				t.Fatalf("%+v: want break glass = %t, with its precondition:\n%s", s, applies, text)
			}
		}
	}
	for text := range texts {
		if jargon.MatchString(text) {
			t.Errorf("a word of the protocol:\n%s", text)
		}
	}
}

// A host that has lost its disk knows no pair until the witness admits its new agent.
func TestOnlyTheWitnessTellsThatThereIsNoPair(t *testing.T) {
	for _, answered := range []bool{false, true} {
		text := section{Diagnosis: host{}.diagnoseInstance(agentfile.StatusInstance{WitnessReachable: answered})}.render(0)
		if strings.Contains(text, "pair create") != answered {
			t.Errorf("the witness has answered: %t\n%s", answered, text)
		}
	}
}

func TestBreakGlassShowsTheError(t *testing.T) {
	s := agentfile.StatusInstance{Role: agentfile.StatusPrimary, BreakGlassAllowed: true, Error: "this copy is outdated"}
	if why := (host{}).diagnoseInstance(s).Why; !strings.Contains(why, s.Error) {
		t.Errorf("got %q, want %q in it", why, s.Error)
	}
}

func TestOwnErrorComesFirst(t *testing.T) {
	for _, witness := range []bool{true, false} {
		s := agentfile.StatusInstance{Role: agentfile.StatusPrimary, Partner: "db2", MayWrite: true, WitnessReachable: witness,
			Error: "a typo"}
		if d := (host{name: "db1"}).diagnoseInstance(s); !strings.HasPrefix(d.Why, s.Error) || d.Steps[0].Host != "db1" {
			t.Errorf("%+v: got %+v", s, d)
		}
	}
}

func TestWarningIsNotHealthy(t *testing.T) {
	s := agentfile.StatusInstance{Role: agentfile.StatusMirror, WitnessReachable: true, PartnerReachable: true, Responsive: true,
		Running: true, Replicating: true, Armed: true, Warning: "replay was paused by hand"}
	if d := (host{}).diagnoseInstance(s); d.Healthy() || d.Why != s.Warning {
		t.Errorf("got %+v", d)
	}
}

func TestAgentWithoutReport(t *testing.T) {
	t.Chdir(t.TempDir()) // keeps the socket's path short
	t.Setenv("COLUMNS", "0")
	expect := func(timeout time.Duration, want string) {
		t.Helper()
		var out strings.Builder
		err := printSections(&out, host{name: "db1"}.examine(t.Context(), config.Config{RunDir: "."}, timeout))
		if got := out.String(); !errors.Is(err, errUnhealthy) || !strings.Contains(got, want) ||
			!strings.Contains(got, "clients  unknown") || strings.Contains(got, "break-glass") {
			t.Errorf("want %q and a failure, got %v:\n%s", want, err, got)
		}
	}
	expect(time.Minute, "the agent is not running")

	listener, err := net.Listen("unix", agentfile.StatusSocket("."))
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	expect(10*time.Millisecond, "the agent hangs")
}
