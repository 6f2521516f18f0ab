//go:build linux

package mariadb

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

func TestOverdueTableScanExpires(t *testing.T) {
	now := time.Unix(1e9, 0)
	overdue := now.Add(-scanGraceTimeout - time.Second)
	for name, c := range map[string]struct {
		scan *tableScan
		want string
	}{
		"none":        {nil, "commits_unchecked"},
		"overdue":     {&tableScan{nil, overdue}, "commits_unchecked"},
		"old finding": {&tableScan{[]engine.Warning{{Code: "found"}}, overdue}, "found"},
		"just due":    {&tableScan{nil, now.Add(-scanGraceTimeout)}, ""},
	} {
		var n notices
		n.tables.Store(c.scan)
		got := ""
		for _, w := range n.listTableWarnings(true, now) {
			got += w.Code
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
