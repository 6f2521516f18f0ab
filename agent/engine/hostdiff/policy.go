package hostdiff

import (
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
)

// Policy lists the exceptions to the rule that every difference is reported. The first rule that matches a name
// applies.
type Policy []Rule

// Rule is an exception for some settings. The zero value makes none.
type Rule struct {
	patterns    []string
	free        bool
	least, most float64 // the standby's values that may differ; none if most is 0
	zero        bool    // 0 may differ too
	fails       func(primary, mirror string) bool
	consequence string
}

// MayDiffer exempts settings, whatever their values. Each argument has names or patterns, separated by white space.
func MayDiffer(names ...string) Rule {
	return Rule{patterns: strings.Fields(strings.Join(names, " ")), free: true}
}

// Unlimited is the upper bound of a size that cannot be too large.
const Unlimited = math.MaxFloat64

// Size exempts settings that follow the size of the host, as long as the standby's value is within bounds. Outside
// them, statements could fail that work on the primary.
func Size(names string, least, most float64) Rule {
	return Rule{patterns: strings.Fields(names), least: least, most: most}
}

// OrZero also exempts the value 0, for a size whose 0 means no limit.
func (r Rule) OrZero() Rule {
	r.zero = true
	return r
}

// Critical makes a difference critical if fails returns true. consequence completes "so ...".
func Critical(names string, fails func(primary, mirror string) bool, consequence string) Rule {
	return Rule{patterns: strings.Fields(names), fails: fails, consequence: consequence}
}

// Always is the condition of a setting whose every difference is critical.
func Always(_, _ string) bool { return true }

// PrimaryIs is the condition of a setting that is critical if only the primary has the value.
func PrimaryIs(value string) func(primary, mirror string) bool {
	return func(primary, _ string) bool { return primary == value }
}

// Ignores reports whether a setting is never compared, so that a host need not describe it.
func (p Policy) Ignores(name string) bool { return p.ruleFor(name).free }

func (p Policy) ruleFor(name string) Rule {
	for _, rule := range p {
		if Matches(rule.patterns, name) {
			return rule
		}
	}
	return Rule{}
}

func (r Rule) permits(mirror string) bool {
	n, err := strconv.ParseFloat(mirror, 64)
	withinBounds := r.most > 0 && err == nil && r.least <= n && n <= r.most
	return r.free || withinBounds || (r.zero && mirror == "0")
}

// Matches reports whether a name is among the patterns, in which * stands for any text. Case does not matter.
func Matches(patterns []string, name string) bool {
	name = strings.ToLower(name)
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		if !strings.Contains(pattern, "*") {
			return strings.EqualFold(pattern, name)
		}
		matched, _ := path.Match(strings.ToLower(pattern), name) // An invalid pattern matches nothing.
		return matched
	})
}
