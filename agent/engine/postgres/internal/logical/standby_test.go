//go:build linux

package logical

import (
	"context"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/sqlconn"
)

func TestUnreadSlotsAreCritical(t *testing.T) {
	ask := func(context.Context, string, ...string) ([]sqlconn.Row, error) { return nil, context.DeadlineExceeded }
	got, err := Checker{}.compareSlots(t.Context(), ask)
	if err != nil || len(got) != 1 || got[0].Severity != engine.SeverityCritical {
		t.Errorf("got %+v, %v, want a critical warning", got, err)
	}
}
