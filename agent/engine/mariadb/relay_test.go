//go:build linux

package mariadb

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
)

// checksum returns the result of CHECKSUM TABLE.
func (h *host) checksum(tables string) string {
	h.t.Helper()
	c := h.openClient("")
	defer c.Close()
	rows, err := c.Query(timeoutContext(h.t, eventTimeout), "checksum table "+tables)
	check(h.t, err)
	var sums []string
	for _, found := range rows {
		sums = append(sums, found["table"]+"="+found["checksum"])
	}
	return strings.Join(sums, " ")
}

// TestRelayLogSpansFiles checks that transactions which span files of the relay log survive a crash of the mirror,
// whether it follows again or is promoted.
func TestRelayLogSpansFiles(t *testing.T) {
	t.Parallel()
	a, b := newPair(t, func(c *Config) {
		c.Settings["max_relay_log_size"], c.Settings["log_bin_compress"] = "4096", "ON"
		c.Settings["log_bin_compress_min_len"] = "10"
	})
	a.mustExec("create table shop.item (n int primary key, body text)")
	const rows = "insert into shop.item select seq, repeat(sha2(seq, 512), 8) from shop."

	b.mustExec("stop slave sql_thread")
	a.mustExec(rows+"seq_1_to_500", "insert into shop.t values (1, 'after')")
	b.crash()
	if steps := b.becomeMirror(a); strings.Contains(steps, "clone") {
		t.Errorf("rejoined by %q", steps)
	}
	a.holdFor(b)
	awaitSameRows(t, a, b)
	if got := b.queryValue("select count(*) from shop.item"); got != "500" {
		t.Fatalf("the restarted mirror has %s of 500 rows", got)
	}

	// The local statement takes the number of the primary's next transaction, under a server id that ends with the crash.
	b.mustExec("stop slave sql_thread", "analyze table shop.t")
	a.mustExec("insert into shop.t values (2, 'same number')", "create table shop.compressed (n int primary key)",
		"set session gtid_domain_id = 7", rows+"seq_501_to_600", "set session gtid_domain_id = 0", rows+"seq_601_to_1000")
	const tables = "shop.item, shop.t, shop.compressed"
	want := a.checksum(tables)
	a.crash()
	b.crash()
	b.becomePrimary(a)
	if got := b.checksum(tables); got != want {
		t.Errorf("the promoted mirror has %s, the primary had %s", got, want)
	}
}

// TestReplayedGTIDs checks that a mirror which has received an old GTID is cloned, and is not promoted without its rows.
func TestReplayedGTIDs(t *testing.T) {
	t.Parallel()
	replay := []string{"set global gtid_strict_mode = off", "set session gtid_seq_no = 3",
		"insert into shop.t values (1, 'replayed')", "set global gtid_strict_mode = on"}
	t.Run("the applier stops", func(t *testing.T) {
		t.Parallel()
		a, b := newPair(t)
		a.mustExec(append(replay, "insert into shop.t values (2, 'later')")...)
		b.awaitState("cannot be promoted", func(s engine.State) bool { return !s.Promotable })
		b.mustNeedClone(a)
	})
	t.Run("the applier lags", func(t *testing.T) {
		t.Parallel()
		a, b := newPair(t)
		awaitSameRows(t, a, b)
		check(t, b.openClient("").ExecAll(t.Context(), "begin", "insert into shop.t values (2, 'blocks')"))
		a.mustExec(append([]string{"insert into shop.t values (2, 'earlier')"}, replay...)...)
		a.crash()
		if err := b.Promote(timeoutContext(t, eventTimeout), a.asPeer()); !errors.Is(err, binlog.ErrOutOfOrder) {
			t.Fatalf("the promotion: %v", err)
		}
		check(t, os.Remove(b.inst.Path(instance.MetaFile)))
		if b.becomePrimary(a); len(b.missingRows([]int64{2})) > 0 {
			t.Error("accepting the loss has dropped the transactions that are in order")
		}
	})
}
