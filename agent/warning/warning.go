// Package warning is the catalog of the agent's warnings. It declares each kind once, with its code, severity and
// effects; the check that finds a problem adds the text and the remedy. Codes are released and never change.
// docs/reference/warnings.md is generated from the catalog.
package warning

import "github.com/witnessd/witnessd/agent/lease"

// effects is one severity and what a warning prevents; see [lease.Warning].
type effects uint8

const (
	notice effects = 1 << iota
	warning
	critical
	notReady
	noSwitchover
	noRestart
)

// section is a heading of the reference page.
type section string

// Kind is one kind of warning. It does not change after initialization.
type Kind struct {
	Code string

	section section
	cause   string
	effects effects
	// variant, unless nil, applies instead under condition.
	variant   *Kind
	condition string
}

var catalog []*Kind

func (s section) declare(code string, e effects, cause string) *Kind {
	k := &Kind{Code: code, section: s, cause: cause, effects: e}
	catalog = append(catalog, k)
	return k
}

// vary declares the effects that [Kind.If] selects.
func (k *Kind) vary(condition string, e effects) *Kind {
	k.condition = condition
	k.variant = &Kind{Code: k.Code, effects: e}
	return k
}

// Find returns the first kind with a code. An unknown code, from a partner of a later release, is a plain warning.
func Find(code string) *Kind {
	for _, k := range catalog {
		if k.Code == code {
			return k
		}
	}
	return &Kind{Code: code, effects: warning}
}

// If returns the kind's variant if it has one and the declared condition holds, and otherwise the kind itself.
func (k *Kind) If(condition bool) *Kind {
	if condition && k.variant != nil {
		return k.variant
	}
	return k
}

// With returns a warning of this kind. remedy may be empty.
func (k *Kind) With(text, remedy string) lease.Warning {
	return k.Fill(lease.Warning{Text: text, Remedy: remedy})
}

// Fill returns w with this kind's code, severity and effects.
func (k *Kind) Fill(w lease.Warning) lease.Warning {
	has := func(e effects) bool { return k.effects&e != 0 }
	w.Code, w.NotReady, w.BlocksSwitchover, w.BlocksRestart = k.Code, has(notReady), has(noSwitchover), has(noRestart)
	switch {
	case has(critical):
		w.Severity = lease.SeverityCritical
	case has(notice):
		w.Severity = lease.SeverityNotice
	default:
		w.Severity = lease.SeverityWarning
	}
	return w
}
