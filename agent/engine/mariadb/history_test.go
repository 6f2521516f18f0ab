//go:build linux

package mariadb

import (
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/binlog"
	"github.com/witnessd/witnessd/internal/lineage"
)

// awaitExact waits until the host knows exactly what it holds.
func (h *host) awaitExact() *lineage.History {
	h.t.Helper()
	return h.awaitState("an exact history", func(s engine.State) bool { return s.History != nil && s.History.Exact }).History
}

func (h *host) promoteWith(partner *host, mark lineage.Point) error {
	peer := partner.asPeer()
	peer.Mark = mark
	return h.Promote(timeoutContext(h.t, eventTimeout), peer)
}

// TestSyncedHistory: a GTID counts only when its group commit must have completed.
func TestSyncedHistory(t *testing.T) {
	t.Parallel()
	var s syncedHistory
	for _, poll := range []struct{ logged, groups, want uint64 }{
		{10, 5, 0}, {12, 7, 0}, {13, 8, 10}, {50, 40, 13}, {51, 0, 13}, {60, 3, 51},
	} {
		s.advance(binlog.History{{Server: 1}: poll.logged}, poll.groups)
		if got := s.synced.End()[0].Sequence; got != poll.want {
			t.Errorf("%+v: synced up to %d", poll, got)
		}
	}
}
