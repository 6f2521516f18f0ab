package action

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
)

// The forms of a lab.
const (
	hostsForm = "{{||+vip} {|+watchdog} {|||+profile=fast|+profile=lan} {|||+lines}|{|+watchdog} {|+mixed}|" +
		"{+spare|+spare|+replica|+spare +replica} {|+watchdog} {|+spare-after=5s}|" +
		"{|+sites {|+near|+near} {|+site-failover=15s}}}"
	labForm = hostsForm + " {+power|+power|+power|+power|+power|+power|{+small-disks|+small-disks|+clocks}} " +
		"{||||+gates} {|||||+strict} {|||+timeouts} "
	postgresForm = "+small-wal {||+debian} {||||||subscribe|subscribe|subscribe|+next-major}"
	mariadbForm  = "{|+sync-memory|+small-relay|+sync-memory +small-relay}"
	// demoForm lacks what needs a SQL server: routes, disks of its own and sites.
	demoForm = "+light {|+watchdog} {|||+profile=fast|+profile=lan} {|||+lines} {|||+spare} {|+power} {|||||+strict}"
)

const (
	rounds = 2
	// incidentForm is what brings the pending settings of a combination into effect.
	incidentForm = "{power-cut@mirror/1s 1s|power-cut@mirror/12s 12s|2s wipe@mirror|reuse-pid@mirror|crash@primary|" +
		"restart-agent@a 1s restart-agent@b|switchover=accept-warnings wait|power-cut@primary/8s 8s} 1s ready/40s"
)

// generator draws one plan.
type generator struct {
	*rand.Rand
	engine, lab string
}

// Draw returns the plan of a seed, which depends on nothing but its arguments. only restricts the subset of actions to
// some names or kinds; the steps that lead up to them are still added.
func Draw(engine string, seed uint64, only []string) (string, error) {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0)), engine: engine}
	pool := slices.DeleteFunc(All(), func(a Action) bool {
		return a.Form == "" || only != nil && !slices.Contains(only, a.Name) && !slices.Contains(only, string(a.Kind))
	})
	for _, name := range only {
		if !slices.ContainsFunc(pool, func(a Action) bool { return a.Name == name || string(a.Kind) == name }) {
			return "", fmt.Errorf("%q is no action or kind that can be drawn", name)
		}
	}
	for _, kind := range []Kind{Damage, Surroundings, Load, Sick} { // Each has a form of plan and a rule of its own.
		switch n := len(filterKind(pool, kind)); {
		case only == nil || n == 0:
		case n < len(pool):
			return "", fmt.Errorf("%s cannot be drawn together with other kinds of actions", kind)
		case kind == Damage:
			return g.drawIncident(pool), nil
		case kind == Load:
			return g.drawLoads(pool), nil
		case kind == Sick:
			return g.drawSickness(pool), nil
		default:
			return g.drawImpairment(pool), nil
		}
	}
	states := filterKind(pool, State)
	if len(states) > 0 && engine == "postgres" && (len(states) == len(pool) || g.IntN(12) == 0) {
		return g.drawCombination(states), nil
	}
	pool = g.drawLab(pool, only != nil)
	subset := append(g.pick(filterKind(pool, Fault), 2+g.IntN(3)), g.pick(filterKind(pool, Command), 1+g.IntN(3))...)
	if len(subset) == 0 {
		return "", fmt.Errorf("none of %q applies to %s", only, engine)
	}
	var plan []string
	for range rounds {
		plan = append(plan, g.drawRound(subset))
	}
	return strings.Join(strings.Fields(g.lab+" "+strings.Join(plan, " settle/2s ")), " "), nil
}

func filterKind(list []Action, kind Kind) []Action {
	return slices.DeleteFunc(slices.Clone(list), func(a Action) bool { return a.Kind != kind })
}

// drawLab sets the lab, and returns the actions that fit it. For chosen actions it takes the best of many labs.
func (g *generator) drawLab(pool []Action, chosen bool) (best []Action) {
	form := map[string]string{
		"postgres": labForm + postgresForm, "mariadb": labForm + mariadbForm, "demo": demoForm,
	}[g.engine]
	for try := 0; try == 0 || chosen && try < 200 && len(best) < len(pool); try++ {
		lab := g.expand(form)
		config, _ := g.configure(lab) // features always fit
		fitting := slices.DeleteFunc(slices.Clone(pool), func(a Action) bool { return !config.fits(a) })
		if len(fitting) > len(best) {
			g.lab, best = lab, fitting
		}
	}
	return best
}

func (g *generator) configure(plan string) (config Config, err error) {
	steps, err := Parse(plan)
	if err != nil {
		panic(err) // a form is wrong
	}
	config.Engine = g.engine
	return config.Configure(steps)
}

// pick draws up to n different actions by their weights.
func (g *generator) pick(from []Action, n int) (picked []Action) {
	var tickets []int
	for i, a := range from {
		tickets = append(tickets, slices.Repeat([]int{i}, 1+a.Weight)...)
	}
	for ; n > 0 && len(tickets) > 0; n-- {
		i := tickets[g.IntN(len(tickets))]
		picked, tickets = append(picked, from[i]), without(tickets, i)
	}
	return picked
}

// drawRound overlaps some actions. A command mostly comes first, because it is refused after most faults.
func (g *generator) drawRound(subset []Action) string {
	list := g.pick(subset, 2+g.IntN(2))
	if g.IntN(4) > 0 {
		list = append(g.pick(filterKind(subset, Command), 1), list...)
	} else {
		list = append(list, g.pick(subset, 1)...)
	}
	list = slices.CompactFunc(list, func(a, b Action) bool { return a.Name == b.Name && a.Kind == Command })
	if i := slices.IndexFunc(list, func(a Action) bool { return a.Calm }); i >= 0 {
		first := list[i]
		list = slices.Insert(slices.DeleteFunc(list, func(a Action) bool { return a.Calm }), 0, first)
	}
	var before, steps []string
	if list[0].Name == "power-cut" { // It puts "ready" to the test.
		steps, list = []string{g.expand("ready power-cut@{primary|primary|mirror} served")}, list[1:]
	}
	for i, a := range list {
		if !slices.ContainsFunc(list[:i], func(b Action) bool { return b.Before == a.Before }) {
			before = append(before, g.drawSteps(a.Before))
		}
		gap := "{0s|100ms|300ms|1s|2s|4s}"
		if i == len(list)-1 {
			gap = "{1s|4s|6s}"
		} else if a.Aims != "" && g.IntN(3) > 0 {
			gap = "at={" + a.Aims + "}"
		}
		steps = append(steps, g.drawSteps(strings.ReplaceAll(a.Form, "%", a.Name)), g.expand(gap))
	}
	return strings.Join(append(before, steps...), " ")
}

// drawSteps expands a form until the lab has its targets.
func (g *generator) drawSteps(form string) string {
	for {
		steps := g.expand(form)
		config, err := g.configure(g.lab + " " + steps)
		if err == nil && (hasReplicas(&config) || !strings.Contains(steps, "=replicas")) {
			return steps
		}
	}
}

var innermostChoice = regexp.MustCompile(`\{[^{}]*\}`)

// expand makes the choices of a form. The durations lie on both sides of the lease.
func (g *generator) expand(form string) string {
	form = strings.ReplaceAll(form, "/*", "{/200ms|/1s|/2500ms|/3500ms|/6s||}")
	for innermostChoice.MatchString(form) {
		form = innermostChoice.ReplaceAllStringFunc(form, func(choice string) string {
			options := strings.Split(choice[1:len(choice)-1], "|")
			return options[g.IntN(len(options))]
		})
	}
	return form
}

// drawCombination draws settings, earlier incidents and live states, after which the primary is lost.
func (g *generator) drawCombination(pool []Action) string {
	var plan []string
	used := map[string]bool{}
	add := func(from []Action, n int) {
		from = slices.DeleteFunc(from, func(a Action) bool {
			return !slices.ContainsFunc(pool, func(b Action) bool { return a.Name == b.Name })
		})
		for _, a := range g.pick(from, n) {
			if group := cmp.Or(a.Uses, a.Name); !used[group] {
				plan, used[group] = append(plan, strings.ReplaceAll(a.Form, "%", a.Name)), true
			}
		}
	}
	add(setupStates(), g.IntN(3))
	add(append(fileStates(), leftoverStates()...), 1+g.IntN(3))
	plan = append(plan, slices.Repeat([]string{incidentForm}, 1+g.IntN(2))...)
	add(liveStates(), g.IntN(3))
	return g.expand(strings.Join(plan, " ") + " lose-if-ready")
}
