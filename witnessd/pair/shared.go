package pair

import (
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/witnessd/witnessd/internal/protocol"
)

// Setting is one database setting, in the engine's own syntax.
type Setting struct{ Name, Value string }

// Shared is the configuration that an operator has set for both hosts of a pair. It is never changed in place.
// The witness only stores the text and limits its size; the hosts validate it against their engine.
type Shared struct {
	// Revision is the record's revision at which this configuration was set. Hosts report which revision they have.
	Revision protocol.Revision
	Settings []Setting // sorted by name
	Logins   []string  // pg_hba.conf rules, in order
}

// SharedState is a host's progress in applying the shared configuration.
type SharedState struct {
	Revision       protocol.Revision // the revision that the host has applied or rejected
	Refused        []string          // rejected entries; if there are any, nothing of that revision is applied
	WithoutEffect  []string          // entries that are in the host's files but overridden
	RestartPending []string          // settings that await a restart, including those changed locally
}

// Limits on the shared configuration, which each node keeps in memory and sends to hosts in full.
const (
	MaximumSettings = 64
	MaximumLogins   = 32
	maximumShared   = 16 << 10 // bytes of text
	// maximumAdded bounds the work of With, which is quadratic and open to viewers. A request may repeat an entry.
	maximumAdded = 2 * (MaximumSettings + MaximumLogins)
)

// trialTimeout is how long hosts have to apply a change. They normally need one or two heartbeats.
const trialTimeout = 10 * time.Second

func (r *Record) applyShare(b Share) (Fact, *Refusal) {
	switch {
	case r.Stage != StageReady:
		return Fact{}, refuse(ReasonForming, "", "pair %s is %v", r.Name, r.Stage)
	case r.Former != nil:
		return Fact{}, r.onTrial()
	}
	if bad := checkShared(b); bad != nil {
		return Fact{}, bad
	}
	former := Shared{}
	if r.Shared != nil {
		former = *r.Shared
	}
	// Apply adds one to the revision, as for every command.
	next := Shared{Revision: r.Revision + 1, Settings: b.Settings, Logins: b.Logins}
	r.Former = &former
	r.Shared = &next
	f := r.newFact(FactShared, r.Primary, "for both hosts: %s", describeChanges(former, next))
	f.By = b.By
	return f, nil
}

func (r *Record) settleShared(b SettleShared) (Fact, *Refusal) {
	if r.Former == nil {
		return Fact{}, refuse(ReasonBadSpec, "", "pair %s has no pending change to its shared configuration", r.Name)
	}
	former := *r.Former
	r.Former = nil
	if b.Keep {
		return r.newFact(FactSharedKept, r.Primary, "kept: %s", b.Cause), nil
	}
	r.Shared = &Shared{Revision: r.Revision + 1, Settings: former.Settings, Logins: former.Logins}
	return r.newFact(FactSharedTakenBack, r.Primary, "both hosts keep what they had: %s", b.Cause), nil
}

func (r *Record) onTrial() *Refusal {
	return refuse(ReasonChangeUndecided, "try again", "the hosts of pair %s are still applying an earlier change", r.Name)
}

// checkShared enforces the size limits, and that each entry fits on one line of a configuration file.
func checkShared(b Share) *Refusal {
	size := 0
	if len(b.Settings) > MaximumSettings || len(b.Logins) > MaximumLogins {
		return tooManyShared(len(b.Settings), len(b.Logins))
	}
	for i, s := range b.Settings {
		size += len(s.Name) + len(s.Value)
		switch {
		case !validName(s.Name):
			return refuse(ReasonBadSpec, "write NAME=VALUE", "%q is not a valid setting name", s.Name)
		case !isPrintable(s.Value):
			return refuse(ReasonBadSpec, "", "the value of %s is not one line of text", s.Name)
		case i > 0 && b.Settings[i-1].Name >= s.Name:
			return refuse(ReasonBadSpec, "name each setting once", "setting %s is given twice", s.Name)
		}
	}
	for i, rule := range b.Logins {
		size += len(rule)
		switch {
		case rule == "" || !isPrintable(rule):
			return refuse(ReasonBadSpec, "", "pg_hba.conf rule %q is not one line of text", rule)
		case slices.Contains(b.Logins[:i], rule):
			return refuse(ReasonBadSpec, "", "pg_hba.conf rule %q is given twice", rule)
		}
	}
	if size > maximumShared {
		return refuse(ReasonBadSpec, "keep long values in the hosts' own files",
			"%d bytes of settings and pg_hba.conf rules exceed the limit of %d per pair", size, maximumShared)
	}
	return nil
}

func tooManyShared(settings, rules int) *Refusal {
	return refuse(ReasonBadSpec, "keep the rest in the hosts' own files",
		"%d settings and %d pg_hba.conf rules exceed the limits of %d and %d per pair", settings, rules,
		MaximumSettings, MaximumLogins)
}

func isPrintable(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, func(c rune) bool { return !unicode.IsPrint(c) })
}

// describeChanges lists the differences between two configurations. Its wording is stored; see [Record.Apply].
func describeChanges(from, to Shared) string {
	var list []string
	for _, s := range to.Settings {
		if !slices.Contains(from.Settings, s) {
			list = append(list, s.Name+" = "+s.Value)
		}
	}
	for _, s := range from.Settings {
		if _, found := slices.BinarySearchFunc(to.Settings, s.Name, byName); !found {
			list = append(list, s.Name+" as each host has it")
		}
	}
	for _, rule := range to.Logins {
		if !slices.Contains(from.Logins, rule) {
			list = append(list, "with login rule "+rule)
		}
	}
	for _, rule := range from.Logins {
		if !slices.Contains(to.Logins, rule) {
			list = append(list, "without login rule "+rule)
		}
	}
	if len(list) == 0 {
		return "nothing new; the configuration is read anew"
	}
	return strings.Join(list, ", ")
}

func byName(s Setting, name string) int { return strings.Compare(s.Name, name) }

// With returns the command that adds and removes the given settings and rules. The database ignores the case of
// a name, so a name replaces all its spellings, of which earlier releases may have stored several.
func (s *Shared) With(set []Setting, unset []string, allow, disallow []string) (Share, *Refusal) {
	var b Share
	if len(set)+len(allow) > maximumAdded {
		return b, tooManyShared(len(set), len(allow))
	}
	if s != nil {
		b.Settings = slices.Clone(s.Settings)
		b.Logins = slices.Clone(s.Logins)
	}
	remove := func(name string) (found bool) {
		before := len(b.Settings)
		b.Settings = slices.DeleteFunc(b.Settings, func(s Setting) bool { return strings.EqualFold(s.Name, name) })
		return len(b.Settings) < before
	}
	for _, name := range unset {
		if !remove(name) {
			return b, refuse(ReasonBadSpec, "see witnessctl pair show", "%s is not set for both hosts", name)
		}
	}
	for _, one := range set {
		// The stored spelling stays, or the event would report that one as unset.
		if i := slices.IndexFunc(b.Settings, func(s Setting) bool { return strings.EqualFold(s.Name, one.Name) }); i >= 0 {
			one.Name = b.Settings[i].Name
		}
		remove(one.Name)
		i, _ := slices.BinarySearchFunc(b.Settings, one.Name, byName)
		b.Settings = slices.Insert(b.Settings, i, one)
	}
	for _, rule := range disallow {
		i := slices.Index(b.Logins, rule)
		if i < 0 {
			return b, refuse(ReasonBadSpec, "see witnessctl pair show", "no pg_hba.conf rule %q is set for both hosts", rule)
		}
		b.Logins = slices.Delete(b.Logins, i, i+1)
	}
	for _, rule := range allow {
		if !slices.Contains(b.Logins, rule) {
			b.Logins = append(b.Logins, rule)
		}
	}
	return b, nil
}

// trackTrial starts the timer of a configuration change that this leader sees for the first time.
func trackTrial(r Record, w Watch, now Instant) Watch {
	if r.Former != nil && w.trial != r.Shared.Revision {
		w.trial = r.Shared.Revision
		w.trialSince = now
	}
	return w
}

// decideTrial returns the command that ends a trial. If either host rejects the change, both roll it back. An
// unreachable host gets the change when it returns.
func decideTrial(r Record, w Watch, now Instant) (SettleShared, bool) {
	if r.Former == nil {
		return SettleShared{}, false
	}
	var have, lack []string
	for _, host := range []HostID{r.Primary, r.Mirror} {
		s := w.lastKnown(r, host)
		switch taken := s.Report.Shared; {
		case !s.Heard || taken.Revision != r.Shared.Revision:
			lack = append(lack, string(host))
		case len(taken.Refused) > 0:
			return SettleShared{Cause: fmt.Sprintf("%s refuses %s", host, strings.Join(taken.Refused, "; "))}, true
		default:
			have = append(have, string(host))
		}
	}
	late := now.Sub(w.trialSince) >= trialTimeout
	switch {
	case len(lack) == 0:
		return SettleShared{Keep: true, Cause: strings.Join(have, " and ") + " have applied it"}, true
	case !late:
		return SettleShared{}, false
	case len(have) == 0:
		const why = "neither host has applied it; check that the engine and the agents' release support shared configuration"
		return SettleShared{Cause: why}, true
	default:
		why := fmt.Sprintf("%s has applied it, and %s gets it when it is back", have[0], lack[0])
		return SettleShared{Keep: true, Cause: why}, true
	}
}
