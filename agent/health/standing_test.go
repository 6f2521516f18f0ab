package health

import (
	"slices"
	"testing"

	"github.com/witnessd/witnessd/agent/lease"
)

func TestIncompleteCheckVouchesForNothing(t *testing.T) {
	const async, damaged, unchecked = "commits_not_synchronous", "standby_damaged", "commits_unchecked"
	const failed, pending = "check_failed", "checks_pending"
	const primary, mirror, none = lease.RolePrimary, lease.RoleMirror, lease.RoleNone
	var s standingWarnings
	for i, step := range []struct {
		run, refused string
		role         lease.Role
		seen, want   []string
	}{
		{"1", "", primary, []string{async, "disk_slow"}, []string{async, "disk_slow"}},
		{"1", "", primary, []string{failed}, []string{failed, async}},
		{"1", "a lock", primary, nil, []string{async}},
		{"1", "", none, nil, []string{async}},
		{"1", "", primary, []string{async, failed}, []string{async, failed}},
		{"1", "", primary, nil, nil},
		{"1", "", primary, []string{failed}, []string{failed}},

		{"2", "", mirror, []string{damaged}, []string{damaged}},
		{"2", "a lock", mirror, nil, []string{damaged}},
		{"2", "", mirror, nil, nil},
		{"2", "", primary, []string{pending}, []string{pending}},
		{"2", "", primary, []string{failed}, []string{failed, unchecked}},
		{"2", "a lock", primary, nil, []string{unchecked}},
		{"2", "", primary, nil, nil},

		{"3", "", mirror, []string{failed}, []string{failed}},
		{"4", "no free connection", primary, nil, []string{unchecked}},
	} {
		e := lease.Observation{Run: step.run, Refused: step.refused, Role: step.role}
		for _, code := range step.seen {
			e.Warnings = append(e.Warnings, lease.Warning{Code: code, NotReady: code == failed || code == pending})
		}
		s.complete(&e)
		if !slices.EqualFunc(e.Warnings, step.want, func(w lease.Warning, code string) bool { return w.Code == code }) {
			t.Errorf("step %d: got %v, want %v", i, e.Warnings, step.want)
		}
	}
}
