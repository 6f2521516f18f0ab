package direct

import (
	"reflect"
	"testing"

	"github.com/witnessd/witnessd/agent/lease"
)

// notCarried lists the fields of the leader's report that Report leaves at zero, and what stands in for each.
var notCarried = map[string]string{
	"Interval":                "test/sim/protocol sets it from its schedule",
	"Address":                 "test/sim/protocol sets it",
	"Shared":                  "test/sim/protocol sets the revision; no setting is refused",
	"Drill":                   "test/sim/protocol sets it",
	"Drained":                 "the leader sets it",
	"Engine.OnlyTimedOut":     "it only lifts the refusal of a switchover; unit tests of pair cover that",
	"Engine.Risk":             "only the condition depends on it",
	"Engine.RejoinBlocked":    "it only refuses drills and reclones; unit tests of pair cover that",
	"Engine.ReconnectBlocked": "it only refuses a restart in place; a unit test of pair covers that",
	"Engine.TablesLeft":       "no simulated database has any; unit tests of pair cover the refusals",
	"Engine.SlotsLeft":        "likewise",
	"Engine.SlotsMissing":     "likewise",

	"Engine.Durability.OnlyUnlogged": "it only words a switchover's loss; unit tests of pair cover that",

	"Shown": "package pair never reads it",
}

// TestReportCarriesEveryField fails for a new field of pair.Report, which the simulations would otherwise leave at
// zero without anyone noticing.
func TestReportCarriesEveryField(t *testing.T) {
	var from Sender
	var full lease.Report
	fill(reflect.ValueOf(&from).Elem())
	fill(reflect.ValueOf(&full).Elem())
	for _, code := range []string{"commits_unchecked", "replication_filter", "binlog_filter", "checks_stale"} {
		full.Engine.Warnings = append(full.Engine.Warnings, lease.Warning{Code: code, Text: code, Severity: lease.SeverityCritical})
	}
	full.Engine.Role, full.Engine.Commits = lease.RolePrimary, lease.CommitsHeld
	detached := full
	detached.Engine.MirrorAttached = false

	carried := map[string]bool{}
	for _, r := range []lease.Report{full, detached, {}} {
		collectFields(reflect.ValueOf(Report(from, r)), "", carried)
	}
	for field, isSet := range carried {
		if _, listed := notCarried[field]; isSet == listed {
			t.Errorf("%s: carried %t, listed as not carried %t; exactly one must hold", field, isSet, listed)
		}
	}
	for field := range notCarried {
		if _, exists := carried[field]; !exists {
			t.Errorf("%s is listed, but a report has no such field", field)
		}
	}
}

// fill sets everything that is exported to a value other than zero.
func fill(v reflect.Value) {
	switch {
	case !v.CanSet():
	case v.CanInt():
		v.SetInt(1)
	case v.CanUint():
		v.SetUint(1)
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.Kind() == reflect.String:
		v.SetString("x")
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem())
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0))
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			fill(field)
		}
	}
}

// collectFields notes for each field whether it is set. It descends into the structs that are not listed as a whole.
func collectFields(v reflect.Value, prefix string, isSet map[string]bool) {
	for i := range v.NumField() {
		name, field := prefix+v.Type().Field(i).Name, v.Field(i)
		if _, listed := notCarried[name]; field.Kind() == reflect.Struct && !listed {
			collectFields(field, name+".", isSet)
		} else {
			isSet[name] = isSet[name] || !field.IsZero()
		}
	}
}
