package check

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// Incident is what a run has done to one host, and what the pair has said and done about it.
type Incident struct {
	Damage []Damage `json:"damage"`
	// Earlier holds the warnings from before the damage, which say nothing about it.
	Earlier []Warning `json:"earlier,omitempty"`
	// Repair follows the damage. If it ended ready, the primary was lost, and Rejoin followed its return.
	Repair Wait  `json:"repair"`
	Rejoin *Wait `json:"rejoin,omitempty"`
	// Clones counts, by host, the clones that no operator has ordered.
	Clones map[string]int `json:"clones,omitempty"`
	// Stalled is why the workload did not go on; empty if it did.
	Stalled string `json:"stalled,omitempty"`
	// Changed holds, by host, how the definitions, accounts and cold rows differ in the end from those before the damage.
	Changed map[string]string `json:"changed,omitempty"`
}

// Target is what a [Damage] affects.
type Target string

// The targets. The last two leave the copy as it is.
const (
	File           Target = "file"
	TablePage      Target = "page" // one in the middle of a table's file
	Rows           Target = "rows"
	Schema         Target = "schema"
	Accounts       Target = "accounts"
	Setting        Target = "setting"
	LogDestination Target = "log destination"
)

// Damage is one change to a host, as it was drawn. Nothing in it depends on what followed.
type Damage struct {
	Target Target `json:"target"`
	Host   string `json:"host"`
	Text   string `json:"text"`
	// Names are the words by which a warning can name it.
	Names []string `json:"names,omitempty"`
	// Unlogged is set for SQL that ran with the binlog off, and Running if the server ran and was not stopped afterwards.
	Unlogged bool `json:"unlogged,omitempty"`
	Running  bool `json:"running,omitempty"`
	// Reversible is set if an operator can undo it without a clone.
	Reversible bool `json:"reversible,omitempty"`
}

func (d Damage) affectsCopy() bool { return d.Target != Setting && d.Target != LogDestination }

// needsFullRead reports whether the damage is within the stated limit.
func (d Damage) needsFullRead() bool {
	return d.Target == Rows && d.Unlogged || d.Target == TablePage || d.Target == File && d.Running
}

// Wait is how a wait for a ready pair has ended.
type Wait struct {
	Ready    bool      `json:"ready,omitempty"`
	Warnings []Warning `json:"warnings,omitempty"`
	Reasons  string    `json:"reasons,omitempty"` // all that the pair reported, for the reader of a finding
	// Remedy is what the operator then did, and Cured is set if the pair became ready after that.
	Remedy string `json:"remedy,omitempty"`
	Cured  bool   `json:"cured,omitempty"`
}

// Warning is a warning of an agent.
type Warning struct {
	Host string `json:"host"`
	Code string `json:"code"`
	Text string `json:"text"`
	// Remedy is its command, or else its remedy in words.
	Remedy string `json:"remedy,omitempty"`
	// Notice is set if it is only information, and Critical if it says that a failover would fail or lose commits.
	Notice   bool `json:"notice,omitempty"`
	Critical bool `json:"critical,omitempty"`
}

// The codes of the last rung of the repair ladder.
const cloneNeeded, repairBlocked = "clone_needed", "repair_blocked"

var ourCommand = regexp.MustCompile(`\bwitness(ctl|-agent) \w`)

// IsLastRung reports whether the agent has given up repairing its standby.
func (w Warning) IsLastRung() bool { return w.Code == cloneNeeded || w.Code == repairBlocked }

// listCauses returns the new warnings that name the damage. That a copy needs a clone names any damage to that copy.
func (in *Incident) listCauses(warnings []Warning) []Warning {
	return slices.DeleteFunc(slices.Clone(warnings), func(w Warning) bool {
		return w.Notice || slices.Contains(in.Earlier, w) || !slices.ContainsFunc(in.Damage, func(d Damage) bool {
			return w.Code == cloneNeeded && w.Host == d.Host && d.affectsCopy() || mentions(w.Text, d.Names)
		})
	})
}

func mentions(text string, names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool {
		return regexp.MustCompile(`(?i)(^|\W)` + regexp.QuoteMeta(name) + `($|\W)`).MatchString(text)
	})
}

// FindAdvice returns the warning on which an operator can act: it names the cause and says what to do. After a
// failover, damage to the new primary may have stopped its partner, whose last rung therefore counts too.
func (in *Incident) FindAdvice(warnings []Warning, failedOver bool) (advice Warning, found bool) {
	causes := in.listCauses(warnings)
	for _, w := range warnings {
		isCause := slices.Contains(causes, w)
		switch {
		case w.IsLastRung() && ourCommand.MatchString(w.Remedy) && (isCause || failedOver && in.AffectsCopy()):
			return w, true
		case !w.IsLastRung() && isCause && w.Remedy != "" && !found:
			advice, found = w, true
		}
	}
	return advice, found
}

// AffectsCopy reports whether any damage is more than a setting.
func (in *Incident) AffectsCopy() bool { return slices.ContainsFunc(in.Damage, Damage.affectsCopy) }

// isWithinLimit reports whether only a full read can find any of the damage. Other damage must not hide behind it.
func (in *Incident) isWithinLimit() bool {
	return in.AffectsCopy() && !slices.ContainsFunc(in.Damage, func(d Damage) bool {
		return d.Target != LogDestination && !d.needsFullRead()
	})
}

// Ending is how an incident has ended.
type Ending string

// The endings.
const (
	FailedOver    Ending = "the pair was ready, without a warning"
	Warned        Ending = "the pair was ready, with a warning that names the cause"
	AskedOperator Ending = "the pair was not ready"
	WithinLimit   Ending = "only a full read can find the damage"
)

// checkIncident requires service, unless the pair had said why not or the damage is within the stated limit. Nothing
// excuses a retry loop, a needless clone, or what the lab itself has found.
func (j *judge) checkIncident(in *Incident) {
	j.checkClones(in)
	j.checkWait(in, in.Repair, false)
	if in.Rejoin != nil {
		j.checkWait(in, *in.Rejoin, true)
	}

	firm := len(j.result.Findings)
	j.checkService()
	if in.Stalled != "" {
		j.add(Progress, "the workload did not go on: %s", in.Stalled)
	}
	if in.Rejoin != nil && !in.Rejoin.Ready {
		j.add(Progress, "the pair did not become ready by itself after the failover: %s", in.Rejoin.Reasons)
	}
	for _, host := range slices.Sorted(maps.Keys(in.Changed)) {
		j.add(Safety, "the copy on %s has changed: %s", host, in.Changed[host])
	}

	causes := in.listCauses(in.Repair.Warnings)
	switch {
	case in.isWithinLimit():
		j.result.Ending = WithinLimit
	case !in.Repair.Ready:
		j.result.Ending = AskedOperator
		return
	case len(causes) == 0:
		j.result.Ending = FailedOver
		return
	default:
		j.result.Ending = Warned
		if j.result.Lost > 0 && !slices.ContainsFunc(causes, func(w Warning) bool { return w.Critical }) {
			return // A plain warning says that a failover would lose nothing.
		}
	}
	j.result.Excused, j.result.Findings = slices.Clone(j.result.Findings[firm:]), j.result.Findings[:firm]
}

func (j *judge) checkClones(in *Incident) {
	allowed := 0
	if in.AffectsCopy() {
		allowed = 1
	}
	for _, host := range slices.Sorted(maps.Keys(in.Clones)) {
		if in.Clones[host] > allowed {
			j.add(Progress, "automatic clones of %s: %d, want at most %d", host, in.Clones[host], allowed)
		}
	}
}

// checkWait requires that a pair which stays not ready tells the operator what helps.
func (j *judge) checkWait(in *Incident, w Wait, failedOver bool) {
	if w.Ready {
		return
	}
	advice, found := in.FindAdvice(w.Warnings, failedOver)
	switch {
	case !found:
		j.add(Progress, "retry loop: the pair stays not ready, and no warning has both the cause and a remedy: %s", w.Reasons)
	case failedOver && in.AffectsCopy():
		// The damaged copy is now the primary, so no remedy is known to help.
	case advice.Code == repairBlocked && !slices.ContainsFunc(in.Damage, func(d Damage) bool { return d.Reversible }):
		j.add(Progress, "%s says that a clone would not help, but nothing else can: %s", advice.Host, advice.Text)
	case !w.Cured:
		j.add(Progress, "the pair is still not ready after %s; it had said: %s", w.Remedy, advice.Text)
	}
}

// Compare describes how two lists of lines differ, or returns "".
func Compare(want, got []string) string {
	var parts []string
	add := func(verb string, lines, others []string) {
		only := slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return slices.Contains(others, line) })
		if len(only) > 0 {
			parts = append(parts, fmt.Sprintf("it %s %d lines, such as %q", verb, len(only), only[0]))
		}
	}
	add("lacks", want, got)
	add("adds", got, want)
	return strings.Join(parts, ", and ")
}
