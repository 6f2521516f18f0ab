//go:build linux

package checks

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// ListLeftBehind returns the primary's valid slots that its mirror would not have after a promotion. mirror is that
// server's address. If it is empty, every failover slot is assumed to have a usable copy.
func (c LogicalChecker) ListLeftBehind(ctx context.Context, ask sqlconn.QueryFunc, mirror string) ([]string, error) {
	dirs, err := os.ReadDir(c.Path("pg_replslot"))
	isForeign := func(dir os.DirEntry) bool { return !strings.HasPrefix(dir.Name(), "witness_") }
	if err != nil || !slices.ContainsFunc(dirs, isForeign) {
		return nil, err
	}
	own, err := listSlots(ctx, ask)
	if err != nil || len(own.failover) == 0 || mirror == "" {
		return own.ordinary, err
	}
	copies, err := c.listPartnerSlots(ctx, mirror)
	if err != nil {
		return own.ordinary, fmt.Errorf("read the mirror's logical slots: %w", err)
	}
	hasCopy := func(name string) bool { return slices.Contains(copies.failover, name) }
	return append(own.ordinary, slices.DeleteFunc(own.failover, hasCopy)...), nil
}
