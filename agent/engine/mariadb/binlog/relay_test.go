package binlog

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var commit, rotate, rows = encode(eventXID, nil), encode(eventRotate, nil), encode(23, []byte("rows"))

// encode returns an event of server 1.
func encode(kind byte, body []byte) string {
	head := [eventHeader]byte{4: kind, 5: 1}
	binary.LittleEndian.PutUint32(head[9:], uint32(eventHeader+len(body)))
	return string(head[:]) + string(body)
}

func beginAt(domain, sequence byte) string {
	return encode(eventGTID, []byte{0: sequence, 8: domain, 12: flagTransactional})
}

// writeRelay writes the numbered files of a relay log, but omits the empty ones.
func writeRelay(t *testing.T, events ...string) (files []string) {
	t.Helper()
	dir := t.TempDir()
	for i, text := range events {
		if text == "" {
			continue
		}
		files = append(files, filepath.Join(dir, fmt.Sprintf("relay.%06d", i+1)))
		if err := os.WriteFile(files[len(files)-1], []byte(magic+text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return files
}

// TestHoles checks that a missing or shortened file fails a replay, unless the hole provably held nothing unapplied.
func TestHoles(t *testing.T) {
	whole := func(sequence byte) string { return beginAt(0, sequence) + rows + commit }
	const refused = -1
	for name, c := range map[string]struct {
		files   []string
		pending int
	}{
		"intact":                      {[]string{whole(10) + beginAt(0, 11) + rotate, rows + rotate, commit}, 1},
		"numbers were skipped":        {[]string{whole(11) + rotate, whole(99)}, 2},
		"a crash, and then a start":   {[]string{whole(11) + whole(12)[:40], encode(eventFormat, nil)}, 1},
		"the hole is applied":         {[]string{whole(7) + rotate, "", commit + whole(10) + whole(11)}, 1},
		"the torn part is sent again": {[]string{whole(11) + whole(12)[:40], whole(12)}, 2},
		"a file is missing":           {[]string{whole(11) + rotate, "", whole(14)}, refused},
		"a file is torn":              {[]string{whole(11) + whole(12)[:40], whole(14)}, refused},
		"a file ends early":           {[]string{whole(11), whole(14)}, refused},
		"the last one lacks its rows": {[]string{whole(10) + beginAt(0, 11) + rotate, "", rows + commit}, refused},
		"it may hide another domain":  {[]string{beginAt(7, 1) + commit + whole(10) + rotate, "", whole(11)}, refused},
	} {
		files := writeRelay(t, c.files...)
		l, err := ReadRelay(files, Position{0: {0, 1, 10}})
		if (err != nil) != (c.pending == refused) || err == nil && len(l.Pending) != c.pending {
			t.Errorf("%s: got %d pending transactions and %v, want %d", name, len(l.Pending), err, c.pending)
		}
		if _, err := FindReceived(files, History{}); err == nil && c.pending == refused {
			t.Errorf("%s: the search for unique transactions counts as complete", name)
		}
	}
}

// TestFragmentedRows checks a transaction whose row event MariaDB 12.3 has split, with a rotation between the parts.
func TestFragmentedRows(t *testing.T) {
	const eventPartialRows = 172
	// Each part has their count, its own number and flags, and the first also the whole size. Its data is arbitrary.
	first := encode(eventPartialRows, append([]byte{0: 2, 4: 1, 8: 1, 9: 40, 16: 0}, commit...))
	second := encode(eventPartialRows, append([]byte{0: 2, 4: 2, 8: 0}, "\x00COMMIT"...))
	start := beginAt(0, 11) + encode(eventTableMap, append([]byte{8: 4}, "shop\x00"...)) + first
	files := writeRelay(t, start+rotate, second+commit)
	l, err := ReadRelay(files, Position{0: {0, 1, 10}})
	end := Location{File: 1, Offset: int64(len(magic + second + commit))}
	if err != nil || len(l.Pending) != 1 || l.Pending[0].End != end {
		t.Fatalf("got %+v and %v, want one transaction that ends at %+v", l.Pending, err, end)
	}
	m := Missing{Files: files, Transactions: l.Pending}
	var saved bytes.Buffer
	if err := Extract(&saved, m); err != nil || saved.String() != magic+start+second+commit {
		t.Errorf("extracted %q, %v", saved.String(), err)
	}
	if what, err := m.FirstWrite(); err != nil || !strings.Contains(what, "shop") {
		t.Errorf("its first write is %q, %v", what, err)
	}
}
