//go:build long

package main

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine/postgres"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/test/testenv"
)

var binaries = flag.String("binaries", "", "`directory` with this module's binaries (default: build them)")

// maxPause is the longest time without a commit that the manual allows.
const maxPause = 500 * time.Millisecond

// testLab is a lab whose failures end a test.
type testLab struct {
	*moveLab
	t *testing.T
}

func newTestLab(t *testing.T, members int) testLab {
	t.Helper()
	need.Root(t, "network namespaces")
	l, err := newLab(t.Context(), *binaries, members)
	must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(l.readLogs(t.Context()))
		}
		must(t, l.Finish())
	})
	return testLab{l, t}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (l testLab) mustRun(script string) string {
	l.t.Helper()
	out, err := l.output(l.t.Context(), script)
	must(l.t, err)
	return out
}

func (l testLab) mustFollow(heading string) {
	l.t.Helper()
	out, err := l.runManual(l.t.Context(), heading)
	must(l.t, err)
	l.t.Log(out)
}

func (l testLab) mustWrite() *lab.Clients {
	l.t.Helper()
	w, err := l.startWriter(l.t.Context())
	must(l.t, err)
	l.t.Cleanup(w.Stop)
	return w
}

// awaitOutput repeats a script until its output has want, however that is wrapped.
func (l testLab) awaitOutput(script, want string) {
	l.t.Helper()
	must(l.t, testenv.Poll(l.t.Context(), stepTimeout, func() error {
		if out, _ := l.output(l.t.Context(), script); !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
			return fmt.Errorf("%s: got %s, want %q", script, out, want)
		}
		return nil
	}))
}

// checkUndisturbed fails if work restarts one of the servers, replaces any host's data or interrupts the writer.
func (l testLab) checkUndisturbed(w *lab.Clients, servers []*lab.Host, work func()) {
	l.t.Helper()
	var lines []string
	for _, h := range l.hosts {
		lines = append(lines, "stat -c '%i %w' "+dataDir(h)+"/PG_VERSION")
		if slices.Contains(servers, h) {
			lines = append(lines, "head -n 3 "+dataDir(h)+"/postmaster.pid")
		}
	}
	identify := strings.Join(lines, "\n")
	before, losses, began := l.mustRun(identify), len(w.Losses()), time.Now()
	work()
	pause := w.Gap(began, time.Now())
	l.t.Logf("longest time without a commit: %v", pause)
	if lost := w.Losses()[losses:]; pause >= maxPause || len(lost) > 0 {
		l.t.Errorf("commits paused for %v (%v) and lost the sessions %v; want less than %v and none", pause, w.Silences(began), lost, maxPause)
	}
	if after := l.mustRun(identify); after != before {
		l.t.Errorf("a server was restarted or cloned: got\n%swant\n%s", after, before)
	}
}

// mustSurvive injects the faults, beginning with db1 as the primary.
func (l testLab) mustSurvive(p product, w *lab.Clients, list ...fault) {
	l.t.Helper()
	primary := l.hosts[0]
	for _, f := range list {
		var err error
		_, primary, err = l.injectFault(l.t.Context(), p, w, f, primary)
		must(l.t, err)
	}
}

func TestMoveInAndBack(t *testing.T) {
	for _, c := range []struct {
		name    string
		members int
		outside bool    // the configuration is outside the data directory, as on Debian
		between []fault // after these, the primary is a server that the agent has started
	}{
		{name: "two", members: 2},
		{name: "three", members: 3, outside: true, between: []fault{lostHost, switchover}},
	} {
		t.Run(c.name, func(t *testing.T) {
			l, ctx := newTestLab(t, c.members), t.Context()
			for _, h := range l.hosts {
				if h.Made.Outside = c.outside; c.outside {
					must(t, l.configureAgent(h))
					l.mustRun("cd " + h.Name + "; mkdir etc; touch etc/{postgresql,pg_hba,pg_ident}.conf; chown -R postgres etc")
				}
			}
			must(t, l.startPatroni(ctx))
			l.checkDiscovery()
			w := l.mustWrite()
			l.checkUndisturbed(w, l.hosts, func() {
				out, err := l.moveIn(ctx)
				must(t, err)
				t.Log(out, l.mustRun("witnessctl pair show sales"))
				must(t, l.awaitArmed(ctx))
			})
			must(t, l.hosts[0].CheckSQL(ctx, "select count(*) from pg_replication_slots where slot_name like 'db%'", "0"))

			l.mustSurvive(l.witnessd(), w, c.between...)
			streaming := func() error {
				return l.hosts[0].CheckSQL(ctx, "select count(*) from pg_stat_replication where state = 'streaming'", fmt.Sprint(c.members-1))
			}
			must(t, testenv.Poll(ctx, stepTimeout, streaming))

			l.checkUndisturbed(w, l.hosts[:1], func() {
				l.mustFollow("Go back to Patroni")
				_, err := l.cluster.AwaitMembers(ctx, append(slices.Repeat([]string{"replica stopped"}, c.members-1), "leader running")...)
				must(t, err)
				l.mustFollow("Resume Patroni")
				must(t, l.awaitPatroni(ctx))
				must(t, testenv.Poll(ctx, stepTimeout, streaming))
				must(t, checkSynchronous(ctx, l.hosts[0]))
			})
			if c.members == 2 { // With three, Patroni may choose a host that the writer does not know.
				l.mustSurvive(l.patroni(), w, switchover)
			}
			must(t, w.Check(ctx).Err())
		})
	}
}

// checkDiscovery checks that setup would find the values of the lab's configuration by itself.
func (l testLab) checkDiscovery() {
	l.t.Helper()
	found, err := postgres.FindAlsoIn("")
	must(l.t, err)
	for _, h := range l.hosts {
		config := ""
		if h.Made.Outside {
			config = h.Path(lab.ConfigDir) + "/postgresql.conf"
		}
		if !slices.ContainsFunc(found, func(c postgres.Config) bool {
			return c.DataDir == dataDir(h) && c.ConfigFile == config && c.Listen == "0.0.0.0:5432" && c.SocketDir == h.Path(lab.SocketDir)
		}) {
			l.t.Errorf("the server of %s is not among %+v", h.Name, found)
		}
	}
}

func TestFormatSpread(t *testing.T) {
	if got, want := formatSpread([]float64{4, 1, 9, 2}), "3.00 s (1.00 to 9.00)"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
