package check

import (
	"fmt"
	"strings"
	"testing"
)

// TestIncident plants results of a run in which b was damaged.
func TestIncident(t *testing.T) {
	var (
		file     = Damage{Target: File, Host: "b", Names: []string{"pg_control"}}
		live     = Damage{Target: File, Host: "b", Running: true}
		page     = Damage{Target: TablePage, Host: "b"}
		setting  = Damage{Target: Setting, Host: "b", Names: []string{"max_connections"}, Reversible: true}
		logs     = Damage{Target: LogDestination, Host: "b"}
		differs  = Warning{Host: "b", Code: "setting_differs", Text: "max_connections is 10", Remedy: "raise it"}
		critical = Warning{Host: "b", Text: differs.Text, Critical: true}
		other    = Warning{Host: "b", Text: "extra_max_connections is 1", Remedy: "raise it", Critical: true}
		reclone  = Warning{Host: "b", Code: cloneNeeded, Text: "it does not start", Remedy: "witnessctl pair reclone"}
		blocked  = Warning{Host: "b", Code: repairBlocked, Text: "max_connections, pg_control", Remedy: "run witness-agent doctor"}
	)
	ready := func(w ...Warning) Wait { return Wait{Ready: true, Warnings: w} }
	cured := func(w ...Warning) Wait { return Wait{Cured: true, Warnings: w} }
	with := func(repair Wait, damage ...Damage) Incident { return Incident{Damage: damage, Repair: repair} }
	stall := func(s *script) { s.Incident.Stalled = "no commit" }
	lose := func(s *script) { s.loseThree(false) }
	change := func(s *script) { s.Incident.Changed = map[string]string{"b": Compare([]string{"a column"}, nil)} }
	clone := func(n int) func(*script) { return func(s *script) { s.Incident.Clones = map[string]int{"b": n} } }
	rejoin := func(w Wait) func(*script) { return func(s *script) { s.Incident.Rejoin = &w } }
	for _, c := range []struct {
		name     string
		incident Incident
		plant    func(*script)
		want     string // a finding; empty: it passes
		ending   Ending
	}{
		{"repaired", with(ready(), file), clone(1), "", FailedOver},
		{"two clones", with(ready(), file), clone(2), "clones of b: 2", FailedOver},
		{"clone for a setting", with(ready(critical), setting), clone(1), "clones of b: 1", Warned},
		{"clone for a log", with(ready(), logs), clone(1), "clones of b: 1", FailedOver},
		{"silent outage", with(ready(), file), stall, "did not go on", FailedOver},
		{"silent loss", with(ready(), file), lose, "lost acknowledged", FailedOver},
		{"silent change", with(ready(), file), change, `lacks 1 lines, such as "a column"`, FailedOver},
		{"unreadable copy", with(ready(), file), func(s *script) { s.Unreadable = "bad page" }, "bad page", FailedOver},

		{"warned", with(ready(differs), setting), stall, "", Warned},
		{"unrelated warning", with(ready(other), setting), stall, "did not go on", FailedOver},
		{"earlier warning", with(ready(differs), setting), func(s *script) { stall(s); s.Incident.Earlier = []Warning{differs} }, "did not go on", FailedOver},
		{"notice", with(ready(Warning{Text: differs.Text, Notice: true}), setting), stall, "did not go on", FailedOver},
		{"loss after a plain warning", with(ready(differs), setting), lose, "lost acknowledged", Warned},
		{"loss after a critical warning", with(ready(critical), setting), lose, "", Warned},
		{"warned too late", with(ready(), setting), rejoin(cured(blocked)), "by itself after the failover", FailedOver},
		{"warned of the rejoin", with(ready(differs), setting), rejoin(cured(blocked)), "", Warned},
		{"warned, but the rejoin loops", with(ready(differs), setting), rejoin(Wait{}), "retry loop", Warned},

		{"last rung", with(cured(reclone), file), clone(1), "", AskedOperator},
		{"blocked by a setting", with(cured(other, blocked), setting), clone(0), "", AskedOperator},
		{"no warning", with(cured(), file), clone(0), "retry loop", AskedOperator},
		{"no cause", with(cured(other), setting), clone(0), "retry loop", AskedOperator},
		{"no remedy", with(cured(critical), setting), clone(0), "retry loop", AskedOperator},
		{"no command", with(cured(Warning{Host: "b", Code: cloneNeeded, Remedy: "fix it"}), file), clone(0), "retry loop", AskedOperator},
		{"other host", with(cured(Warning{Host: "a", Code: cloneNeeded, Remedy: reclone.Remedy}), file), clone(0), "retry loop", AskedOperator},
		{"clone advised for a setting", with(cured(reclone), setting), clone(0), "retry loop", AskedOperator},
		{"clone not advised for a file", with(cured(blocked), file), clone(0), "nothing else can", AskedOperator},
		{"blocked by one of two files", with(cured(blocked), file, Damage{Target: File, Reversible: true}), clone(0), "", AskedOperator},
		{"remedy fails", with(Wait{Warnings: []Warning{reclone}}, file), clone(0), "still not ready", AskedOperator},
		{"remedy leaves damage", with(cured(reclone), file), change, "has changed", AskedOperator},

		{"page", with(ready(), page, logs), change, "", WithinLimit},
		{"file under a running server", with(ready(), live), stall, "", WithinLimit},
		{"unlogged rows", with(ready(), Damage{Target: Rows, Unlogged: true}), lose, "", WithinLimit},
		{"logged rows", with(ready(), Damage{Target: Rows, Running: true}), change, "has changed", FailedOver},
		{"unlogged schema", with(ready(), Damage{Target: Schema, Unlogged: true, Running: true}), change, "has changed", FailedOver},
		{"page and file", with(ready(), page, file), change, "has changed", FailedOver},
		{"limit and loop", with(Wait{}, page), clone(0), "retry loop", WithinLimit},
		{"limit and clones", with(ready(), page), clone(2), "clones of b: 2", WithinLimit},
		{"limit and panic", with(ready(), page), func(s *script) { s.Add(Safety, "panic") }, "panic", WithinLimit},
	} {
		s := newScript()
		s.Incident = &c.incident
		c.plant(s)
		r := Judge(&s.History)
		if got := fmt.Sprint(r.Findings); !strings.Contains(got, c.want) || (r.Err() == nil) != (c.want == "") || r.Ending != c.ending {
			t.Errorf("%s: got %s and %q, want %q and %q", c.name, got, r.Ending, c.want, c.ending)
		}
	}
}
