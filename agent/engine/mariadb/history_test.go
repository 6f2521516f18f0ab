//go:build linux

package mariadb

import (
	"errors"
	"os"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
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

// TestSyncedHistoryOfIdleServer: the last GTID counts at once only if the file ends with its commit.
func TestSyncedHistoryOfIdleServer(t *testing.T) {
	t.Parallel()
	for after, want := range map[int64]uint64{-16222: 0, 0: 17, 32516: 0} {
		var s syncedHistory
		s.update(binlog.History{{Server: 1}: 17}, 5, after, false)
		if got := s.synced.End()[0].Sequence; got != want {
			t.Errorf("with %d bytes after the last commit, synced up to %d; want %d", after, got, want)
		}
	}
}

// TestRepeatedFailedWritesAreNotSynced: a client retries a commit, and each attempt fails and is counted.
func TestRepeatedFailedWritesAreNotSynced(t *testing.T) {
	t.Parallel()
	for _, after := range []int64{-16222, 32516} {
		var s syncedHistory
		for attempt := range uint64(2 * groupsInFlight) {
			logged := binlog.History{{Server: 1}: 17 + attempt}
			s.update(logged, attempt, 100, true)
			s.update(logged, attempt+1, after, false)
		}
		if got := s.synced.End()[0].Sequence; got != 0 {
			t.Errorf("with %d bytes after the last commit, synced up to %d; want nothing", after, got)
		}
	}
}

// TestLossAcceptedNeedsDeletion: data from before the pairing accepts no loss, even if it was once a replica's.
func TestLossAcceptedNeedsDeletion(t *testing.T) {
	t.Parallel()
	_, h := newHosts(t)
	check(t, os.WriteFile(h.inst.Path("master.info"), []byte("33\n"), 0o600))
	check(t, h.inst.UpdateMeta(func(n *instance.Meta) { n.SystemID = "no role yet" }))
	check(t, h.inst.ReserveMeta())
	if h.inst.LossAccepted(h.inst.ReadMeta()) {
		t.Error("a loss is accepted without an operator")
	}
	check(t, h.inst.UpdateMeta(func(n *instance.Meta) { n.Role = instance.WasMirror }))
	check(t, os.Remove(h.inst.Path(instance.MetaFile)))
	if !h.inst.LossAccepted(h.inst.ReadMeta()) {
		t.Error("deleting the metadata accepts no loss")
	}
}

// TestHistoryWithoutMetadata: a new pair compares the histories of servers of which the agent has recorded nothing.
func TestHistoryWithoutMetadata(t *testing.T) {
	t.Parallel()
	a, _ := newLonePrimary(t)
	a.mustRelease()
	a.mustExec("create database shop")
	check(t, a.Engine.Close())
	check(t, os.Remove(a.inst.Path(instance.MetaFile)))
	a.openEngine()
	a.awaitExact()
}

// TestIdleDomain: a primary has what it applied in a domain that its binlog lacks.
func TestIdleDomain(t *testing.T) {
	t.Parallel()
	applied, err := binlog.ParsePosition("0-9-900,5-1-7")
	check(t, err)
	up := upstream{history: binlog.History{{Server: 2}: 30}, applied: applied}
	if got := up.tables().String(); got != "0-2-30,5-1-7" {
		t.Errorf("the primary has %s", got)
	}
}

// TestResetMasterWithoutAgent: the next agent moves the sequence numbers past the pair's mark.
func TestResetMasterWithoutAgent(t *testing.T) {
	t.Parallel()
	a, _ := newLonePrimary(t)
	a.mustRelease()
	a.mustExec("set gtid_seq_no = 5000", "create database shop")
	a.awaitState("records its position", func(engine.State) bool { return a.inst.ReadMeta().Logged != "" })
	mark := a.awaitExact().End()
	check(t, a.Close())
	a.mustExec("reset master")
	a.openEngine()
	a.awaitState("has the mark again", func(s engine.State) bool { return s.History.Contains(mark) })
}

// TestServerIDIsRestored: configuration management cannot start another branch.
func TestServerIDIsRestored(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	term := a.mustObserve().Position.Timeline
	a.restartAgent()
	for _, h := range []*host{a, b} {
		h.mustObserve()
		want := h.queryValue("select @@global.server_id")
		h.mustExec("set global server_id = 1")
		if got := h.mustObserve().Position.Timeline; got != term {
			t.Errorf("timeline %d, want %d", got, term)
		}
		if got := h.queryValue("select @@global.server_id"); got != want {
			t.Errorf("server_id %s, want %s", got, want)
		}
	}
}

// TestOtherDatabase: an unrelated database does not pass the mark by having higher sequence numbers.
func TestOtherDatabase(t *testing.T) {
	t.Parallel()
	a, b := newLonePrimary(t)
	a.mustRelease()
	a.awaitDeferred()
	a.mustExec("set gtid_seq_no = 5000", "create database other")
	peer := b.asPeer()
	peer.Mark = lineage.Point{Branch: 7, Offset: 100}
	promote := func(partnerID string) error {
		check(t, a.Stop(timeoutContext(t, eventTimeout)))
		peer.SystemID = partnerID
		return a.Promote(timeoutContext(t, eventTimeout), peer)
	}
	check(t, promote(a.mustObserve().SystemID)) // The pair's own binlog may begin after the mark.
	a.mustRelease()
	if err := promote("another"); !errors.Is(err, engine.ErrOlder) {
		t.Errorf("another pair's data: %v", err)
	}
	check(t, a.inst.RemoveMeta())
	if err := promote(""); !errors.Is(err, engine.ErrOlder) {
		t.Errorf("data that was never paired: %v", err)
	}
}
