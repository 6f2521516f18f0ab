package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/action"
	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
)

// The kinds of events that reveal a decision, and the figure that most rows limit.
const promoted, reinstated, exposed, downtime = "PROMOTED", "REINSTATED", "EXPOSED", "downtime"

// trial is one run of a row.
type trial struct {
	*action.Run
	row
	primary, mirror *lab.Host            // before the plan
	copies          map[*lab.Host]string // each host's CopyID before the plan
	began           time.Time            // of the plan
	mark, reached   time.Time            // the start of a figure, and the end of the last wait
	resumes         time.Time            // when writes must resume; zero: at the repair
	atEnd           []func()             // assertions for when the pair has settled
}

// listSteps returns the waits and assertions that only rows use.
func (t *trial) listSteps() (list []action.Action) {
	for _, steps := range []map[string]func(*action.Call){t.generalSteps(), t.pairSteps(), t.siteSteps()} {
		for name, start := range steps {
			list = append(list, action.Action{Name: name, Kind: action.Control, Start: start})
		}
	}
	return list
}

func (t *trial) configure(o options) (action.Config, error) {
	steps, err := action.Parse(strings.Join([]string{o.with, t.setup, t.plan, t.after}, " "), t.listSteps()...)
	if err != nil {
		return o.config, err
	}
	o.config.Drawn, o.config.ListClients = t.drawn, t.clients
	return o.config.Configure(steps)
}

func (t *trial) do(plan string) { t.Play(plan, t.listSteps()...) }

// expect records a deviation from the manual.
func (t *trial) expect(ok bool, format string, args ...any) {
	t.Expect(check.Progress, ok, format, args...)
}

func (t *trial) addFigure(name string, value time.Duration) {
	if t.Ctx.Err() == nil {
		t.Figures[strings.ReplaceAll(name, "_", " ")] = value
	}
}

// begin records the state before the plan.
func (t *trial) begin() {
	t.primary, t.mirror = t.Lab.Host(t.Seen().GetPrimary()), t.Lab.Host(t.Seen().GetMirror())
	t.copies = map[*lab.Host]string{}
	for _, h := range t.Lab.Pair.AllHosts() {
		t.copies[h], _ = h.CopyID() // the fake of SQL Server has none
	}
	t.began, t.mark = time.Now(), time.Now()
}

func (t *trial) play(ctx context.Context) check.Result {
	t.do(t.setup)
	known := len(t.ReadEvents())
	t.begin()
	t.do(t.plan + " settle")
	until := time.Now()
	t.do(t.after)
	for _, assert := range t.atEnd {
		assert()
	}
	if events := t.ReadEvents(); t.decision.text != "" && t.Ctx.Err() == nil {
		o := observation{t.primary.Name, t.began, cmp.Or(t.resumes, t.Repaired), until, t.ListCommits(), events[known:]}
		for _, problem := range t.decision.judge(o, t.Figures) {
			t.expect(false, "%s", problem)
		}
	}
	result := t.Check(ctx)
	if t.Ctx.Err() == nil && !t.drawn {
		t.Clients.Record(func(h *check.History) {
			result.Findings = append(result.Findings, t.loss.judge(result, h.Saves)...)
		})
	}
	return result
}

func (t *trial) generalSteps() map[string]func(*action.Call) {
	expectCloned := func(want bool) func(*action.Call) {
		return func(c *action.Call) {
			for _, h := range c.Hosts {
				id, err := h.CopyID()
				t.Must(err)
				t.Expect(check.Inconclusive, t.copies[h] != "", "the first copy of %s is unknown", h.Name)
				t.expect((id != t.copies[h]) == want, "%s was cloned: %t, want %t", h.Name, !want, want)
			}
		}
	}
	return map[string]func(*action.Call){
		"mark":       func(*action.Call) { t.mark = time.Now() },
		"downtime":   func(c *action.Call) { t.addFigure(c.Arg, t.Clients.Gap(t.mark, time.Now())) },
		"elapsed":    func(c *action.Call) { t.addFigure(c.Arg, t.reached.Sub(t.mark)) },
		"resumes":    func(*action.Call) { t.resumes = time.Now() },
		"commit":     func(c *action.Call) { t.reached = t.AwaitCommit(c.Host, time.Now()) },
		"lead":       func(c *action.Call) { t.Must(c.Nodes[0].Lead(t.Ctx)) },
		"cloned":     expectCloned(true),
		"not-cloned": expectCloned(false),
		"paused":     func(*action.Call) { t.expect(t.Seen().GetPause() != nil, "the pair is no longer paused") },
		"healthy": func(*action.Call) {
			t.AwaitPair("all hosts are healthy", func(p *witnessv1.Pair) bool { return lab.CheckHealth(p) == nil })
		},
		"armed": func(c *action.Call) { // The targets are the primary and the mirror.
			t.AwaitPair(c.Text, func(p *witnessv1.Pair) bool {
				return lab.Armed(p) && p.GetPrimary() == c.Host.Name && p.GetMirror() == c.Hosts[1].Name
			})
			t.reached = time.Now()
		},
		"answered": func(*action.Call) {
			t.Await("every client of the primary is answered", func() bool {
				had := map[*lab.Client]bool{}
				for _, a := range t.Clients.Answers() {
					had[a.Client] = true
				}
				return !slices.ContainsFunc(t.List, func(c *lab.Client) bool {
					return !had[c] && (!c.Direct() || c.Name == t.Seen().GetPrimary())
				})
			})
		},
		"watchdog-fired": func(c *action.Call) {
			_, hung := c.Host.Starts()
			t.expect(hung > 0, "the watchdog did not kill the agent")
		},
	}
}

// decision is the documented response to a fault.
type decision struct {
	text                              string
	moves, isReinstated, becomesAlone expectation
	// servesWithin and stopsWithin are the deadlines, from the fault, for writes to resume or to stop; 0: none. They
	// are far above the row's limit.
	servesWithin, stopsWithin time.Duration
}

type expectation int

const (
	maybe expectation = iota
	yes
	no
)

// observation is plain data, so that judging can be tested without a fault.
type observation struct {
	primary                string // before
	began, repaired, until time.Time
	commits                []lab.Answer
	events                 []*witnessv1.Event
}

// judge returns the deviations from the decision, and adds the downtimes to figures.
func (d decision) judge(o observation, figures map[string]time.Duration) (problems []string) {
	report := func(wrong bool, format string, args ...any) {
		if wrong {
			problems = append(problems, fmt.Sprintf(format, args...))
		}
	}
	count := map[string]int{}
	for _, e := range o.events {
		if e.GetKind() != promoted || e.GetHost() != o.primary {
			count[e.GetKind()]++
		}
		if e.GetKind() == promoted {
			o.primary = e.GetHost()
		}
	}
	report(d.moves == yes && count[promoted] == 0, "the mirror did not take over")
	report(d.moves == yes && count[promoted] > 1, "the primary changed %d times", count[promoted])
	report(d.moves == no && count[promoted] > 0, "the mirror took over")
	report(d.isReinstated == no && count[reinstated] > 0, "the primary stepped down and was re-promoted")
	report(d.becomesAlone == yes && count[exposed] == 0, "the primary was not exposed")
	report(d.becomesAlone == no && count[exposed] > 0, "the primary was exposed")

	isOutside := func(c *lab.Client) bool { return c.Place.On == nil }
	report(o.listTimes(o.repaired, time.Now(), isOutside) == nil, "nothing was acknowledged after the repair")
	late := o.listTimes(o.began.Add(d.stopsWithin), o.repaired, func(*lab.Client) bool { return true })
	report(d.stopsWithin > 0 && late != nil, "%d commits were acknowledged later than %v after the fault began", len(late),
		d.stopsWithin)
	due := o.began.Add(d.servesWithin)
	report(d.servesWithin > 0 && o.repaired.Sub(due) > time.Second && o.listTimes(due, o.repaired, isOutside) == nil,
		"nothing was acknowledged from %v after the fault until the repair", d.servesWithin)

	for name, counts := range map[string]func(*lab.Client) bool{
		downtime: isOutside, "multi-host downtime": func(c *lab.Client) bool { return !c.Direct() },
	} {
		last, times := o.began, append(o.listTimes(o.began, o.until, counts), o.until)
		if d.stopsWithin > 0 {
			last, times = o.repaired, append(o.listTimes(o.repaired, o.until, counts), o.until)[:1]
		}
		for _, at := range times {
			figures[name], last = max(figures[name], at.Sub(last)), at
		}
	}
	return problems
}

// listTimes returns when the commits of some clients were acknowledged within a period.
func (o observation) listTimes(from, until time.Time, counts func(*lab.Client) bool) (times []time.Time) {
	for _, a := range o.commits {
		if counts(a.Client) && a.At.After(from) && a.At.Before(until) {
			times = append(times, a.At)
		}
	}
	return times
}

// lossRule is what a row expects of a loss, beyond the checker's rules. The zero value allows none.
type lossRule struct {
	from     string        // the host that may lose commits, and must report them when it rejoins
	required bool          // the plan has made sure of a loss
	exact    bool          // no commit was in flight, so the report must equal the clients' count
	limit    time.Duration // from the first lost commit to the last; 0: none
}

// maxInFlight bounds the commits that one host has made but not acknowledged: three clients with six sessions each.
const maxInFlight = 18

func (rule lossRule) judge(r check.Result, saves []check.Save) []check.Finding {
	var h check.History
	reported := 0
	for _, s := range saves {
		if s.Host == rule.from {
			reported = max(reported, s.Commits)
		}
	}
	switch extra := reported - r.Lost; {
	case r.Lost == 0 && rule.required:
		h.Add(check.Inconclusive, "nothing was lost, so the report of the loss was not tested")
	case r.Lost == 0:
	case extra < 0 || extra > maxInFlight || extra > 0 && rule.exact:
		h.Add(check.Safety, "the clients lost %d commits, but the row allows only the %d reported ones", r.Lost, reported)
	case rule.limit > 0 && r.LostSpan > rule.limit:
		h.Add(check.Safety, "the lost commits span %v, but the limit is %v", r.LostSpan, rule.limit)
	}
	return h.Findings
}
