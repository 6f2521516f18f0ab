package action

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/test/check"
)

// The argument of a damage is HOW:PICK. PICK is a number, which draws from what the host has when the step runs, or the
// name of a file, statement or setting. In a file's name, a colon stands for a slash. In a Form, # is a random number.

func damages() []Action {
	sql := func(target check.Target) Action {
		return Action{
			Name: "damage-" + string(target), Form: "%={logged|unlogged}:#@b", Weight: 1,
			Start: func(c *Call) { damageBySQL(c, target) },
		}
	}
	list := []Action{
		{
			Name: "damage-file", Weight: 13, Start: damageFile,
			Form: "%={delete|delete|empty|truncate|zero-head|garble-head|owner|mode}:#@b",
		},
		{Name: "damage-page", Form: "%=garble-page:#@b", Start: damageFile},
		sql(check.Rows), sql(check.Schema), sql(check.Accounts),
		{Name: "change-setting", Form: "%={live:#@a|live:#@b|file:#@b|file:#@b|file:#@a}", Weight: 11, Start: changeSetting},
		{Name: "log-to", Form: "%={csvlog|jsonlog|syslog|none}@b", Weight: 1, Start: redirectLog},
	}
	for i := range list {
		list[i].Can = func(c *Call) bool { return c.incident != nil }
	}
	return list
}

// drawIncident draws one damage or two, and the state in which they find the server. No damage is paired with one that
// could excuse it: a setting, whose warning would count for both, or one that only a full read can find.
func (g *generator) drawIncident(pool []Action) string {
	const stopForm = "{shut-down|power-cut}@b"
	drawStep := func(a Action) string {
		number := strconv.Itoa(g.IntN(1e6))
		return g.expand(strings.NewReplacer("%", a.Name, "#", number).Replace(a.Form))
	}
	isLog := func(a Action) bool { return a.Name == "log-to" }
	first := g.pick(pool, 1)[0]
	plan, step := "+light cold-data ", drawStep(first)
	if i := slices.IndexFunc(pool, isLog); i >= 0 && !isLog(first) && g.IntN(4) == 0 {
		plan += drawStep(pool[i]) + " shut-down@b repair rearmed "
	}
	switch isFile := first.Name == "damage-file"; {
	case isLog(first), strings.Contains(step, "=file:") && strings.HasSuffix(step, "@b"):
		plan += step + " shut-down@b"
	case first.Name == "change-setting": // The primary reads its file again when it returns.
		plan += step
	case isFile && g.IntN(5) == 0:
		plan += step
	case isFile && g.IntN(3) == 0:
		plan += stopForm + " " + step + " " + drawStep(first)
	case isFile, first.Name == "damage-page":
		plan += stopForm + " " + step
	case g.engine == "postgres": // Its standby takes no writes while it runs.
		plan += stopForm + " " + strings.Replace(step, "unlogged", "logged", 1)
	case first.Name == "damage-schema": // On a running standby, the agent compares definitions at a limited rate.
		plan += step + " {15s|" + stopForm + "|" + stopForm + "}"
	default:
		plan += step + " {|" + stopForm + "|" + stopForm + "}"
	}
	return strings.Join(strings.Fields(g.expand(plan+" prove-standby")), " ")
}

// orderBy returns the candidates that a pick selects, the best first. For a number that is all of them, in an order
// that stays the same when others come or go, as a server's files do between two runs of a seed.
func orderBy(pick string, candidates []string) []string {
	if _, err := strconv.Atoi(pick); err != nil {
		return slices.DeleteFunc(slices.Clone(candidates), func(name string) bool { return name != pick })
	}
	ranks := map[string]string{}
	for _, name := range candidates {
		ranks[name] = fmt.Sprintf("%x", sha256.Sum256([]byte(pick+" "+name)))
	}
	return slices.SortedFunc(slices.Values(candidates), func(a, b string) int { return cmp.Compare(ranks[a], ranks[b]) })
}

// recordDamage notes what the step has done. cure undoes it, or is nil if only a clone can.
func (c *Call) recordDamage(d check.Damage, cure func(*Call)) {
	d.Host, d.Running, d.Reversible = c.Host.Name, !c.Host.IsOff(), cure != nil
	c.damage, c.cure = &d, cure
	c.Logf("%s: %s", d.Host, d.Text)
}

// listDamage returns the damage of the steps so far.
func (r *Run) listDamage() (list []check.Damage) {
	for _, c := range r.calls {
		if c.damage != nil {
			list = append(list, *c.damage)
		}
		if c.Name != "shut-down" && c.Name != "power-cut" && c.Name != "crash" && c.Name != "stop-server" {
			continue
		}
		for i, d := range list {
			list[i].Running = d.Running && !slices.Contains(listNames(c.Site), d.Host)
		}
	}
	return list
}

// ListDamage describes what the steps have drawn, and what the operator had to do.
func (r *Run) ListDamage() (lines []string) {
	for _, d := range r.listDamage() {
		lines = append(lines, d.Host+": "+d.Text)
	}
	if r.incident != nil {
		lines = append(lines, r.incident.notes...)
	}
	return lines
}
