//go:build linux

package main

import (
	"fmt"
	"slices"
	"strings"
)

// A fault is one thing that a trial does to a pair, written KIND:NAME=VALUE. Settings leave out the kind.
type fault string

type faultKind string

const (
	kindSetting   faultKind = ""
	kindDirectory faultKind = "dir"
	kindRequired  faultKind = "required" // a step of an emergency path
	kindDeferred  faultKind = "deferred"
)

// What can be wrong with a directory.
const (
	dirFull       = "full"
	dirReadOnly   = "read-only"
	dirUnreadable = "unreadable"
)

// How a step can fail. These are the file suffixes of agent/engine/supervisor/faults.go.
const (
	stepFail = "fail"
	stepOnce = "once"
	stepHang = "hang"
)

func newFault(kind faultKind, name, value string) fault {
	if kind != kindSetting {
		name = string(kind) + ":" + name
	}
	return fault(name + "=" + value)
}

func (f fault) parts() (kind faultKind, name, value string) {
	name, value, _ = strings.Cut(string(f), "=")
	if before, after, found := strings.Cut(name, ":"); found {
		return faultKind(before), after, value
	}
	return kindSetting, name, value
}

func (f fault) kind() faultKind { kind, _, _ := f.parts(); return kind }
func (f fault) name() string    { _, name, _ := f.parts(); return name }
func (f fault) value() string   { _, _, value := f.parts(); return value }

// path returns the emergency path of a step: promote, release or handover.
func (f fault) path() string {
	path, _, _ := strings.Cut(f.name(), "_")
	return path
}

// placement says which hosts get a trial's faults, by the roles with which the pair begins.
type placement string

const (
	onPrimary placement = "primary"
	onMirror  placement = "mirror"
	onBoth    placement = "both"
	onLone    placement = "lone" // a server without an agent
)

// includes reports whether host 0 (the first primary) or host 1 gets the faults.
func (p placement) includes(host int) bool {
	return p == onBoth || p == []placement{onPrimary, onMirror}[host]
}

// trial is a set of faults of one kind that are tried together.
type trial struct {
	Faults []fault
	On     placement
}

func (t trial) kind() faultKind {
	if len(t.Faults) == 0 {
		return kindSetting
	}
	return t.Faults[0].kind()
}

func (t trial) with(faults ...fault) trial { return trial{Faults: faults, On: t.On} }

// key identifies the trial in the results.
func (t trial) key() string { return string(t.On) + " " + t.list() }

// list returns the faults as -only takes them.
func (t trial) list() string {
	var list []string
	for _, f := range slices.Sorted(slices.Values(t.Faults)) {
		list = append(list, string(f))
	}
	return strings.Join(list, ";")
}

// title returns a description that is short enough for a progress line.
func (t trial) title() string {
	if len(t.Faults) > 3 {
		return fmt.Sprintf("%s and %d more on %s", t.Faults[0], len(t.Faults)-1, t.On)
	}
	return t.list() + " on " + string(t.On)
}

// parseTrial reads the flags -only and -on.
func parseTrial(list, on string) (trial, error) {
	t := trial{On: placement(on)}
	if !slices.Contains([]placement{onPrimary, onMirror, onBoth, onLone}, t.On) {
		return t, fmt.Errorf("-on %q must be primary, mirror, both or lone", on)
	}
	for text := range strings.SplitSeq(list, ";") {
		f := fault(text)
		t.Faults = append(t.Faults, f)
		known := slices.Contains([]faultKind{kindSetting, kindDirectory, kindRequired, kindDeferred}, f.kind())
		if !strings.Contains(text, "=") || !known || f.kind() != t.kind() {
			return t, fmt.Errorf("-only: %q must be [dir:|required:|deferred:]NAME=VALUE, and all of one kind", text)
		}
	}
	return t, nil
}

func without(faults, remove []fault) []fault {
	return slices.DeleteFunc(slices.Clone(faults), func(f fault) bool { return slices.Contains(remove, f) })
}
