package check

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestDoubleLoss plants results of a run in which w2 was impaired.
func TestDoubleLoss(t *testing.T) {
	impair := func(of Dependency, amount time.Duration, restarted ...string) Impairment {
		return Impairment{Of: of, Machines: []string{"w2"}, Amount: amount, Restarted: restarted}
	}
	warn := func(line string) Statement { return Statement{Ready: true, Lines: []string{line}} }
	var (
		healthy  = Statement{MayFail: true, Ready: true, Lines: []string{"w2 has no slow disk"}}
		slow     = impair(Disk, time.Second)
		slowDisk = warn("w2 has a slow disk")
	)
	resume := func(pause int) func(*script) { return func(s *script) { s.now += pause; s.commit("b") } }
	prompt, never := resume(0), resume(60000) // the lab repairs everything after 45 s
	const outage = "no write succeeded"
	for _, c := range []struct {
		name       string
		impairment Impairment
		said       Statement
		plant      func(*script)
		want       string // a finding; empty: it passes
		ending     Ending
	}{
		{"survived", impair(Log, 0), healthy, prompt, "", MustSurvive},
		{"survived after a warning", impair(Clock, time.Hour), warn("w2 has a wrong clock"), prompt, "", MustSurvive},
		{"late", impair(NameServer, 0), healthy, resume(20000), "timing", MustSurvive},
		{"no wait", impair(Log, 0), healthy, func(s *script) { s.DoubleLoss.Failover = Claim{} }, "not waited", MustSurvive},
		{"not rearmed", impair(Log, 0), healthy, func(s *script) { prompt(s); s.DoubleLoss.NotRearmed = "x" }, "ready again", MustSurvive},
		{"never promised", impair(Log, 0), healthy, func(s *script) { prompt(s); s.DoubleLoss.Healthy.MayFail = false }, "even before", MustSurvive},

		{"name server", impair(NameServer, 0, "w2"), warn("w2 is unreachable: name server"), never, outage, MustSurvive},
		{"log", impair(Log, 0, "w2"), warn("w2 is down: its log is blocked"), never, outage, MustSurvive},
		{"fsync of 250 ms", impair(Disk, 250*time.Millisecond), slowDisk, never, outage, MustSurvive},
		{"clock hours behind", impair(Clock, -9*time.Hour), warn("w2 has a wrong clock"), never, outage, MustSurvive},
		{"renewal to ignore", impair(Certificate, 0), warn("w2 has a bad certificate"), never, outage, MustSurvive},

		{"slower disk", slow, slowDisk, never, "", Announced},
		{"pair not ready", slow, Statement{MayFail: true, Lines: slowDisk.Lines}, never, "", Announced},
		{"clock days behind", impair(Clock, -72*time.Hour), warn("w2 has a wrong clock"), never, "", Announced},
		{"no start", impair(Certificate, 0, "w2"), warn("w2 unreachable"), never, "", Announced},
		{"announced loss", slow, slowDisk, func(s *script) { s.loseThree(false) }, "lost acknowledged", Announced},

		{"silent success", slow, healthy, prompt, "", Unannounced},
		{"silent outage", slow, healthy, never, "may fail and the pair was ready", Unannounced},
		{"warned, but promised", slow, Statement{true, true, slowDisk.Lines}, never, outage, Unannounced},
		{"no cause", slow, warn("w2 unreachable"), never, "named no cause", Unannounced},
		{"other cause", slow, warn("w2 has a wrong clock"), never, outage, Unannounced},
		{"other machine", slow, warn("w3 has a slow disk"), never, outage, Unannounced},
		{"earlier line", slow, warn(healthy.Lines[0]), never, outage, Unannounced},
	} {
		s := newScript()
		s.DoubleLoss = &DoubleLoss{
			Impairment: c.impairment, Healthy: healthy, Impaired: c.said,
			Failover: Claim{From: at(s.now + 5), Until: at(s.now + 45000), Limit: 8 * time.Second},
		}
		c.plant(s)
		r := Judge(&s.History)
		if got := fmt.Sprint(r.Findings); !strings.Contains(got, c.want) || (r.Err() == nil) != (c.want == "") || r.Ending != c.ending {
			t.Errorf("%s: got %s and %q, want %q and %q", c.name, got, r.Ending, c.want, c.ending)
		}
	}
}
