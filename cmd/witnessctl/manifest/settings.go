package manifest

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Only settings of extensions and applications have a dot, so password_encryption is no secret.
var (
	secretName  = regexp.MustCompile(`(?i)\..*(secret|pass|pwd|token|key|credential)`)
	secretValue = regexp.MustCompile(`(?i)(password|passwd|secrets?)\s*=|://[^/\s]*:[^/\s]*@`)
)

const hidden = "(hidden)"

func isSecret(name, value string) bool {
	return secretName.MatchString(name) || secretValue.MatchString(value)
}

// displayValue keeps secrets out of the diff, which ends up in CI logs.
func displayValue(name, value string) string {
	if isSecret(name, value) {
		return hidden
	}
	return quote(value)
}

// HideSecrets removes the pair's secret values from a host's error message.
func (p *Pair) HideSecrets(text string) string {
	for _, name := range slices.Sorted(maps.Keys(p.Settings)) {
		if value := *p.Settings[name]; value != "" && isSecret(name, value) {
			text = strings.ReplaceAll(text, value, hidden)
		}
	}
	for _, rule := range p.Rules {
		if isSecret("", rule) {
			text = strings.ReplaceAll(text, rule, hidden)
		}
	}
	return text
}

func isOneLine(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, func(c rune) bool { return !unicode.IsPrint(c) })
}

func (p *Pair) ignores(setting string) bool {
	return slices.ContainsFunc(p.IgnoreSettings, func(name string) bool { return strings.EqualFold(name, setting) })
}

func (p *Pair) checkSettings(problems *Problems) {
	seen := map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(p.Settings)) {
		key := "settings." + name
		problems.addError(p.source, key, protocol.CheckName("the setting's name", name))
		switch value := p.Settings[name]; {
		case value == nil:
			problems.addf(p.source, key, `%s has no value: write "" for an empty one, or delete the line to reset it`, name)
		case !isOneLine(*value):
			problems.addf(p.source, key, "the value of %s must be one line, without tabs or invisible characters", name)
		case seen[strings.ToLower(name)]:
			problems.addf(p.source, key, "%s is set twice: the case of a name does not matter", name)
		case p.ignores(name):
			problems.addf(p.source, key, "%s is also in ignore_settings: remove one of the two", name)
		}
		seen[strings.ToLower(name)] = true
	}
	for i, rule := range p.Rules {
		rule = strings.ReplaceAll(rule, "\t", " ") // as copied from pg_hba.conf
		p.Rules[i] = rule
		if key := fmt.Sprintf("pg_hba[%d]", i); rule == "" || !isOneLine(rule) {
			problems.addf(p.source, key, "a rule must be one line of text")
		} else if slices.Contains(p.Rules[:i], rule) {
			problems.addf(p.source, key, "this rule is given twice")
		}
	}
}

// planShared changes settings and rules in one call, so that the hosts accept all or nothing.
func (p *planner) planShared() {
	if p.Pair.Settings == nil && p.Pair.Rules == nil {
		return
	}
	if p.live.GetShared().GetTrial() { // It may be rolled back, so the present values prove nothing.
		p.refusef("settings", "its hosts are still applying an earlier change; try again")
	}
	q := &witnessv1.ConfigureRequest{Pair: p.live.GetId(), ExpectedRevision: p.live.GetRevision(), By: p.By}
	settings := p.diffSettings(q)
	rules := p.diffRules(q)
	switch {
	case len(settings) > 0:
		p.addStep("settings", q, append(settings, rules...)...)
	case len(rules) > 0:
		p.addStep("pg_hba", q, rules...)
	default:
		p.noteHostResults()
		return
	}
	p.checkSharedSize(q)
}

func (p *planner) noteHostResults() {
	for _, h := range view.AllHosts(p.live) {
		state := h.GetReport().GetShared()
		if names := state.GetRestartPending(); len(names) > 0 {
			p.notef("%s needs a restart for %s: witnessctl pair restart %s", h.GetHost(), strings.Join(names, ", "), p.Name)
		}
		if len(state.GetRefused())+len(state.GetWithoutEffect()) > 0 {
			p.notef("not every setting is in effect on %s: see witnessctl pair show %s --verbose", h.GetHost(), p.Name)
		}
	}
}

// diffSettings adds the differences to q, and describes them.
func (p *planner) diffSettings(q *witnessv1.ConfigureRequest) (changes []Change) {
	if p.Pair.Settings == nil {
		return nil
	}
	present := indexSettings(p.live)
	for _, name := range slices.Sorted(maps.Keys(p.Pair.Settings)) {
		value := *p.Pair.Settings[name]
		old, exists := present[strings.ToLower(name)]
		delete(present, strings.ToLower(name))
		if exists && old == value {
			continue
		}
		c := Change{Key: "settings." + name, To: displayValue(name, value)}
		if exists {
			c.From = displayValue(name, old)
		}
		if isSecret(name, value) {
			p.notef("%s looks like a secret; every viewer of the pair can read it, also in the history", name)
		}
		changes = append(changes, c)
		q.Set = append(q.Set, &witnessv1.Setting{Name: name, Value: value})
	}
	for _, name := range slices.Sorted(maps.Keys(present)) {
		if !p.Pair.ignores(name) {
			q.Unset = append(q.Unset, name)
			changes = append(changes, Change{Key: "settings." + name, From: displayValue(name, present[name])})
		}
	}
	return changes
}

// indexSettings returns a pair's settings by their names in lower case.
func indexSettings(live *witnessv1.Pair) map[string]string {
	values := map[string]string{}
	for _, s := range live.GetShared().GetSettings() {
		values[strings.ToLower(s.GetName())] = s.GetValue()
	}
	return values
}

// diffRules adds the differences to q, and describes them. The first matching rule wins and the API only appends, so
// a rule that must move down is removed and added again.
func (p *planner) diffRules(q *witnessv1.ConfigureRequest) (changes []Change) {
	if p.Pair.Rules == nil {
		return nil
	}
	missing := p.Pair.Rules
	for _, rule := range p.live.GetShared().GetLogins() {
		if len(missing) > 0 && missing[0] == rule {
			missing = missing[1:]
			continue
		}
		changes = append(changes, Change{Key: "pg_hba", From: displayValue("", rule)})
		q.Disallow = append(q.Disallow, rule)
	}
	for _, rule := range missing {
		changes = append(changes, Change{Key: "pg_hba", To: displayValue("", rule)})
		q.Allow = append(q.Allow, rule)
	}
	return changes
}

// checkSharedSize checks the result of q, which includes what the file does not manage.
func (p *planner) checkSharedSize(q *witnessv1.ConfigureRequest) {
	settings := indexSettings(p.live)
	rules := p.Pair.Rules
	if rules == nil {
		rules = p.live.GetShared().GetLogins()
	}
	for _, name := range q.GetUnset() {
		delete(settings, name)
	}
	for _, s := range q.GetSet() {
		settings[strings.ToLower(s.GetName())] = s.GetValue()
	}
	size := len(strings.Join(rules, ""))
	for name, value := range settings {
		size += len(name) + len(value)
	}
	if len(settings) > maxSettings || len(rules) > maxRules || size > maxSharedBytes {
		p.refusef("settings", "%d settings and %d rules of %d bytes exceed the limit of %d, %d or %d; keep the rest in the "+
			"hosts' own files", len(settings), len(rules), size, maxSettings, maxRules, maxSharedBytes)
	}
}
