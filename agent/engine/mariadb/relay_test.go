//go:build linux

package mariadb

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// checksum returns the result of CHECKSUM TABLE.
func (h *host) checksum(tables string) string {
	h.t.Helper()
	c := h.client("")
	defer c.close()
	rows, err := c.query(within(h.t, ample), "checksum table "+tables)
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
	a.must("create table shop.item (n int primary key, body text)")
	const rows = "insert into shop.item select seq, repeat(sha2(seq, 512), 8) from shop."

	b.must("stop slave sql_thread")
	a.must(rows+"seq_1_to_500", "insert into shop.t values (1, 'after')")
	b.crash()
	if steps := b.follows(a); strings.Contains(steps, "clone") {
		t.Errorf("came back by %q", steps)
	}
	a.holds(b)
	same(t, a, b)
	if got := b.one("select count(*) from shop.item"); got != "500" {
		t.Fatalf("the restarted mirror has %s of 500 rows", got)
	}

	// The local statement takes the number of the primary's next transaction, under a server id that ends with the crash.
	b.must("stop slave sql_thread", "analyze table shop.t")
	a.must("insert into shop.t values (2, 'same number')", "create table shop.compressed (n int primary key)",
		"set session gtid_domain_id = 7", rows+"seq_501_to_600", "set session gtid_domain_id = 0", rows+"seq_601_to_1000")
	const tables = "shop.item, shop.t, shop.compressed"
	want := a.checksum(tables)
	a.crash()
	b.crash()
	b.serve(a)
	if got := b.checksum(tables); got != want {
		t.Errorf("the promoted mirror has %s, the primary had %s", got, want)
	}
}

// logFile writes a log that begins with a list of earlier GTIDs, and then has the transactions.
func logFile(t *testing.T, before []gtid, logged ...gtid) string {
	t.Helper()
	le, text := binary.LittleEndian, []byte("\xfebin")
	add := func(kind byte, server uint32, body []byte) {
		text = le.AppendUint32(le.AppendUint32(append(text, 0, 0, 0, 0, kind), server), uint32(eventHeader+len(body)))
		text = append(append(text, make([]byte, 6)...), body...)
	}
	list := le.AppendUint32(nil, uint32(len(before)))
	for _, g := range before {
		list = le.AppendUint64(le.AppendUint32(le.AppendUint32(list, g.domain), g.server), g.number)
	}
	add(eventGTIDList, 1, list)
	for _, g := range logged {
		add(eventGTID, g.server, append(le.AppendUint32(le.AppendUint64(nil, g.number), g.domain), 0))
		add(eventXID, g.server, nil)
	}
	name := filepath.Join(t.TempDir(), "log")
	check(t, os.WriteFile(name, text, 0o600))
	return name
}

// TestPurgedDomain checks that a replay notices a domain whose last transaction was purged before it was applied.
func TestPurgedDomain(t *testing.T) {
	files := []string{logFile(t, []gtid{{0, 1, 10}, {1, 1, 5}}, gtid{0, 1, 11}), logFile(t, []gtid{{0, 1, 11}, {1, 1, 5}})}
	if l, err := pendingIn(files, position{0: {0, 1, 10}, 1: {1, 1, 5}}); err != nil || len(l.pending) != 1 {
		t.Errorf("a complete log: %+v, %v", l, err)
	}
	if _, err := pendingIn(files, position{0: {0, 1, 10}, 1: {1, 1, 4}}); err == nil {
		t.Error("the loss of 1-1-5 is not noticed")
	}
}

func TestMissingSkipsSharedFiles(t *testing.T) {
	files := []string{logFile(t, nil, gtid{0, 1, 1}), logFile(t, []gtid{{0, 1, 1}}, gtid{0, 1, 2}, gtid{0, 2, 3})}
	_, found, rest, err := missing(files, history{{0, 1}: 2})
	if err != nil || len(found) != 1 || !slices.Equal(rest, files[1:]) {
		t.Errorf("%v in %v: %v", found, rest, err)
	}
}
