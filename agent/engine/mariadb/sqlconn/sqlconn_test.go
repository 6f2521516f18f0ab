//go:build linux

package sqlconn

import (
	"strings"
	"testing"
)

func TestDescribeForeign(t *testing.T) {
	for _, test := range []struct {
		who     BinlogReaders
		clients uint64
		want    string
	}{
		{BinlogReaders{}, 0, ""},
		{BinlogReaders{Own: []string{"b:1"}}, 1, ""},
		{BinlogReaders{Own: []string{"b:1"}, Others: []string{"x at c:1"}}, 1, ""}, // An asynchronous one.
		{BinlogReaders{Own: []string{"b:1"}, Others: []string{"x at c:1"}}, 2, "x at c:1"},
		{BinlogReaders{Others: []string{"x at c:1"}}, 1, "x at c:1"},
		{BinlogReaders{Own: []string{"b:1", "c:2"}}, 2, "b:1 and c:2"},
	} {
		if got := test.who.DescribeForeign(test.clients); (got == "") != (test.want == "") ||
			!strings.Contains(got, test.want) {
			t.Errorf("%+v with %d: %q", test.who, test.clients, got)
		}
	}
}

func TestAllAppliersLocked(t *testing.T) {
	const working, idle, table = "Update_rows_log_event::find_row(-1)", "Waiting for work from SQL thread",
		"Waiting for backup lock"
	for _, test := range []struct {
		states   []string
		rowWaits int
		want     bool
	}{
		{[]string{idle}, 1, false}, {[]string{working, idle}, 0, false}, {[]string{working, idle}, 1, true},
		{[]string{working, working}, 1, false}, {[]string{table, idle}, 0, true}, {[]string{table, working}, 0, false},
	} {
		all := []Row{{"user": "system user", "command": "Slave_IO", "state": "Queueing master event to the relay log"}}
		for _, state := range test.states {
			all = append(all, Row{"user": "system user", "command": "Slave_worker", "state": state})
		}
		if got := AllAppliersLocked(all, test.rowWaits); got != test.want {
			t.Errorf("%+v", test)
		}
	}
}
