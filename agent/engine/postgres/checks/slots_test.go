//go:build linux

package checks

import (
	"strings"
	"testing"
)

func TestSlotWarning(t *testing.T) {
	const gb = 1 << 30
	for _, test := range []struct {
		s    SlotState
		want string
	}{
		{SlotState{Name: "w", Former: true, Held: gb / 2, Bound: 8 * gb}, ""},
		{SlotState{Name: "w", Former: true, Held: 2 * gb, Bound: 8 * gb}, "not this pair's mirror any more"},
		{SlotState{Name: "w", Status: "reserved", Held: 6 * gb, Bound: 8 * gb}, ""},
		{SlotState{Name: "w", Status: "extended", Held: 7 * gb, Bound: 8 * gb},
			"7.5 GB of WAL for the mirror, which is disconnected: 88 %"},
		{SlotState{Name: "w", Status: "unreserved", Active: true, Held: 9 * gb, Bound: 8 * gb}, "exceeds its limit (8.6 GB)"},
		{SlotState{Name: "w", Status: "lost", Bound: 8 * gb}, "cloned again when it comes back"},
		{SlotState{Name: "w", Status: "reserved", Bound: -1}, "max_slot_wal_keep_size is -1"},
		{SlotState{Name: "w", Status: "extended", Held: 3 * gb, Bound: -1, Disk: 10 * gb, Free: gb}, "1.1 GB are free"},
		{SlotState{Name: "w", Status: "extended", Held: 9 * gb, Bound: -1, Disk: 900 * gb, Free: gb}, "keeps 9.7 GB"},
	} {
		if got := test.s.Warning().Text; !strings.Contains(got, test.want) || test.want == "" && got != "" {
			t.Errorf("%+v:\n got %q\nwant %q", test.s, got, test.want)
		}
	}
}

func TestReplicaSlotWarnings(t *testing.T) {
	for _, c := range []struct {
		slot SlotState
		want string
	}{
		{SlotState{Replica: "db3", Held: 1 << 30, Bound: 8 << 30}, ""},
		{SlotState{Replica: "db3", Held: 7 << 30, Bound: 8 << 30}, "replica_slot_retains_wal"},
		{SlotState{Replica: "db3", Held: 7 << 30, Bound: -1}, ""},
		{SlotState{Replica: "db3", Status: "lost", Bound: 8 << 30}, "replica_slot_lost"},
		{SlotState{Keep: true, Held: 7 << 30, Bound: 8 << 30}, ""},
		{SlotState{Keep: true, Bound: -1}, "slot_limit_unsafe"},
		{SlotState{Keep: true, Bound: 8 << 30, Disk: 10 << 30, Free: 1 << 30}, "slot_limit_unsafe"},
	} {
		if got := c.slot.Warning(); got.Code != c.want {
			t.Errorf("%+v: got %+v, want %q", c.slot, got, c.want)
		}
	}
}
