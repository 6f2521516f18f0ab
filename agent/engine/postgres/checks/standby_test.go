//go:build linux

package checks

import (
	"context"
	"os"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

func TestUnreadSlotsAreCritical(t *testing.T) {
	ask := func(context.Context, string, ...string) ([]sqlconn.Row, error) { return nil, context.DeadlineExceeded }
	got, err := LogicalChecker{}.compareSlots(t.Context(), ask)
	if err != nil || len(got) != 1 || got[0].Severity != engine.SeverityCritical {
		t.Errorf("got %+v, %v, want a critical warning", got, err)
	}
}

// Earlier checks may have used up the round's time, so that the first query fails.
func TestUnknownRoleIsCritical(t *testing.T) {
	ask := func(context.Context, string, ...string) ([]sqlconn.Row, error) { return nil, context.DeadlineExceeded }
	for major, want := range map[string]bool{"16": false, "17": true} {
		c := LogicalChecker{Instance: &instance.Instance{Cfg: instance.Config{DataDir: t.TempDir()}}}
		if err := os.WriteFile(c.Path("PG_VERSION"), []byte(major), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := c.Warnings(t.Context(), &postmaster.Run{Managed: true}, ask)
		if critical := len(got) == 1 && got[0].Severity == engine.SeverityCritical; critical != want || want != (err == nil) {
			t.Errorf("version %s: got %+v, %v", major, got, err)
		}
	}
}
