// Package hostdiff compares the two hosts of a pair, for every engine. Each host describes itself as named facts, and
// every fact is compared unless the engine's [Policy] says that it may differ. A setting that this release has never
// heard of is therefore reported too. The package is pure.
//
// It does not decide whether a pair is ready, and it reports nothing about a fact that either host has not described.
package hostdiff

import (
	"maps"
	"slices"
)

// Host is what one host knows about itself. It is sent to the partner, so it contains no secrets.
type Host struct {
	Name    string `json:"-"`
	Version string `json:"version"`
	// Series is the part of Version that changes in a major upgrade.
	Series string `json:"series"`
	// Settings are the values in effect. A name that one host lacks belongs to another version or to a plugin.
	Settings map[string]Setting `json:"settings"`
	// Installed is what the server can load from its own host, by name. It is nil if that is unknown.
	Installed map[string]Item `json:"installed"`
	// Needs maps the name of an item without which clients fail to what uses it.
	Needs map[string]string `json:"needs,omitempty"`
	// Accepted has the patterns of the names whose differences the operator has accepted.
	Accepted []string `json:"accepted,omitempty"`
}

// Setting is the value of a setting.
type Setting struct {
	Value string `json:"value"`
	Unit  string `json:"unit,omitempty"`
	// Alias is a second form of the value. Two settings are also equal if they have the same alias.
	Alias string `json:"alias,omitempty"`
	// Hidden means that Value is a fingerprint.
	Hidden bool `json:"hidden,omitempty"`
}

func (s Setting) equal(other Setting) bool {
	return s.Value == other.Value || (s.Alias != "" && s.Alias == other.Alias)
}

// Item is a library, plugin, key or other file.
type Item struct {
	Kind string `json:"kind"`
	// Content is a fingerprint, or empty if only the item's presence matters.
	Content string `json:"content,omitempty"`
}

// Difference is one fact in which the hosts differ.
type Difference struct {
	Name string
	Text string
}

// Result lists the differences, each by name.
type Result struct {
	// Missing are the items in use that the mirror lacks, or has with other content.
	Missing []Difference
	// Critical are the settings whose difference would fail clients or a rejoin.
	Critical []Difference
	// Other is the rest, without what the operator has accepted on either host.
	Other []Difference
}

// Compare returns the differences between a primary and its standby.
func Compare(primary, mirror Host, policy Policy) Result {
	c := comparison{primary: primary, mirror: mirror}
	for _, name := range slices.Sorted(maps.Keys(primary.Settings)) {
		c.compareSetting(name, policy.ruleFor(name))
	}
	if primary.Installed != nil && mirror.Installed != nil {
		all := maps.Clone(mirror.Installed)
		maps.Copy(all, primary.Installed)
		for _, name := range slices.Sorted(maps.Keys(all)) {
			c.compareItem(name)
		}
	}
	c.Other = slices.DeleteFunc(c.Other, func(d Difference) bool {
		return Matches(primary.Accepted, d.Name) || Matches(mirror.Accepted, d.Name)
	})
	return c.Result
}

type comparison struct {
	Result
	primary, mirror Host
}

func (c *comparison) compareSetting(name string, rule Rule) {
	want := c.primary.Settings[name]
	have, known := c.mirror.Settings[name]
	if !known || want.equal(have) || rule.permits(have.Value) {
		return
	}
	d := Difference{Name: name, Text: describeValues(name, c.primary.Name, want, c.mirror.Name, have)}
	// A major upgrade changes defaults, and its switchover must not need a confirmation for that.
	if rule.fails == nil || c.primary.Series != c.mirror.Series || !rule.fails(want.Value, have.Value) {
		c.Other = append(c.Other, d)
		return
	}
	d.Text += ", so " + rule.consequence
	c.Critical = append(c.Critical, d)
}

func (c *comparison) compareItem(name string) {
	want, onPrimary := c.primary.Installed[name]
	have, onMirror := c.mirror.Installed[name]
	d := Difference{Name: name}
	switch {
	case !onMirror:
		d.Text = c.mirror.Name + " has no " + want.Kind + " " + name
	case !onPrimary:
		d.Text = c.primary.Name + " has no " + have.Kind + " " + name
	case want.Content != have.Content && want.Content != "" && have.Content != "":
		d.Text = c.mirror.Name + " has another " + want.Kind + " " + name + " than " + c.primary.Name
	default:
		return
	}
	user, needed := c.primary.Needs[name]
	if !needed { // The standby has the same databases, and may have scanned them later.
		user, needed = c.mirror.Needs[name]
	}
	switch {
	case needed && onPrimary && (!onMirror || want.Kind == KindKey):
		d.Text += ", which " + user + " needs"
		c.Missing = append(c.Missing, d)
	case needed || c.primary.Version == c.mirror.Version: // Each version comes with its own files.
		c.Other = append(c.Other, d)
	}
}
