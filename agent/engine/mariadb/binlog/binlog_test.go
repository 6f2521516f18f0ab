package binlog

import (
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/witnessd/witnessd/internal/protocol/lineage"
)

func TestGTID(t *testing.T) {
	parse := func(text string) Position {
		p, err := ParsePosition(text)
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	if got := parse("0-7-12,0-9-15, 3-1-99").String(); got != "0-9-15,3-1-99" {
		t.Errorf("position: %v", got)
	}
	for _, test := range []struct {
		here, there string
		covers      bool
		beyond      int64
	}{
		{"0-1-5", "", true, 5}, {"", "0-1-5", false, 0}, {"0-1-5,3-1-2", "0-2-4,3-1-2", true, 1},
		{"0-1-5", "0-1-1,3-1-1", false, 4},
	} {
		here, there := parse(test.here), parse(test.there)
		if here.Covers(there) != test.covers || here.AheadOf(there) != test.beyond {
			t.Errorf("%v and %v: %v, %d", here, there, here.Covers(there), here.AheadOf(there))
		}
	}
	for _, text := range []string{"0-1", "a-1-1", "0-1-x"} {
		if _, err := parseGTIDs(text); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
	h, err := ParseHistory("0-7-12,0-9-15")
	if err != nil {
		t.Fatal(err)
	}
	for g, want := range map[GTID]bool{{0, 7, 12}: true, {0, 7, 13}: false, {0, 9, 15}: true, {0, 8, 1}: false,
		{1, 7, 1}: false} {
		if h.Has(g) != want {
			t.Errorf("has %v: %v", g, !want)
		}
	}
}

// writeLog writes a log that begins with a list of earlier GTIDs, and then has the transactions.
func writeLog(t *testing.T, before []GTID, logged ...GTID) string {
	t.Helper()
	le, text := binary.LittleEndian, []byte("\xfebin")
	add := func(kind byte, server uint32, body []byte) {
		text = le.AppendUint32(le.AppendUint32(append(text, 0, 0, 0, 0, kind), server), uint32(eventHeader+len(body)))
		text = append(append(text, make([]byte, 6)...), body...)
	}
	list := le.AppendUint32(nil, uint32(len(before)))
	for _, g := range before {
		list = le.AppendUint64(le.AppendUint32(le.AppendUint32(list, g.Domain), g.Server), g.Sequence)
	}
	add(eventGTIDList, 1, list)
	for _, g := range logged {
		add(eventGTID, g.Server, append(le.AppendUint32(le.AppendUint64(nil, g.Sequence), g.Domain), 0))
		add(eventXID, g.Server, nil)
	}
	name := filepath.Join(t.TempDir(), "log")
	if err := os.WriteFile(name, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

// TestPurgedDomain checks that a replay notices a domain whose last transaction was purged before it was applied.
func TestPurgedDomain(t *testing.T) {
	files := []string{writeLog(t, []GTID{{0, 1, 10}, {1, 1, 5}}, GTID{0, 1, 11}),
		writeLog(t, []GTID{{0, 1, 11}, {1, 1, 5}})}
	if l, err := ReadRelay(files, Position{0: {0, 1, 10}, 1: {1, 1, 5}}); err != nil || len(l.Pending) != 1 {
		t.Errorf("a complete log: %+v, %v", l, err)
	}
	if _, err := ReadRelay(files, Position{0: {0, 1, 10}, 1: {1, 1, 4}}); err == nil {
		t.Error("the loss of 1-1-5 is not noticed")
	}
}

// TestOutOfOrder checks that a low sequence number alone does not prove that a transaction is applied.
func TestOutOfOrder(t *testing.T) {
	for name, c := range map[string]struct {
		before  []GTID
		numbers []uint64
		want    error
	}{
		"in order":                     {[]GTID{{0, 1, 8}}, []uint64{9, 10, 11}, nil},
		"numbers were skipped":         {nil, []uint64{10, 1000}, nil},
		"replayed after the position":  {nil, []uint64{9, 10, 4, 11}, ErrOutOfOrder},
		"replayed among pending ones":  {nil, []uint64{11, 12, 11, 13}, ErrOutOfOrder},
		"the last one again":           {nil, []uint64{10, 10}, ErrOutOfOrder},
		"first after a reconnect":      {[]GTID{{0, 1, 10}}, []uint64{9, 10, 11}, ErrOutOfOrder},
		"first after a purge":          {nil, []uint64{4, 5, 11}, ErrOutOfOrder},
		"nothing else is left to read": {nil, []uint64{4, 5}, ErrOutOfOrder},
	} {
		var logged []GTID
		for _, n := range c.numbers {
			logged = append(logged, GTID{0, 1, n})
		}
		if _, err := ReadRelay([]string{writeLog(t, c.before, logged...)}, Position{0: {0, 1, 10}}); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

// writeEvent writes a log with one short event of server 1.
func writeEvent(t *testing.T, kind byte, body []byte) string {
	t.Helper()
	head := [eventHeader]byte{4: kind, 5: 1, 9: byte(eventHeader + len(body))}
	name := filepath.Join(t.TempDir(), "log")
	if err := os.WriteFile(name, slices.Concat([]byte(magic), head[:], body), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

// TestSplitStatement checks that DDL which spans files counts as unexecuted only if the binlog ends just before it.
func TestSplitStatement(t *testing.T) {
	files := writeRelay(t, encode(eventGTID, []byte{0: 10, 12: flagStandalone})+rotate, encode(eventQuery, nil)+rotate,
		beginAt(0, 11)+commit)
	for _, c := range []struct{ applied, logged, want uint64 }{{10, 9, 9}, {10, 10, 10}, {10, 3, 10}, {11, 10, 11}} {
		applied := Position{0: {0, 1, c.applied}}
		l, err := ReadRelay(files, applied)
		if got := l.Executed(applied, Position{0: {0, 1, c.logged}}); err != nil || got[0].Sequence != c.want {
			t.Errorf("%+v: got %v, %v", c, got, err)
		}
	}
}

// TestLoneGTIDEvent checks the first statement of a domain, of which the mirror has received only the GTID event.
func TestLoneGTIDEvent(t *testing.T) {
	applied := Position{7: {7, 1, 1}}
	l, err := ReadRelay([]string{writeEvent(t, eventGTID, []byte{0: 1, 8: 7, 12: flagStandalone})}, applied)
	if got := l.Executed(applied, nil); err != nil || len(got) != 0 {
		t.Errorf("executed %v: %v", got, err)
	}
	if l.CheckExecuted(applied, nil, false) == nil || l.CheckExecuted(applied, applied, true) != nil {
		t.Error("the check does not depend on the binlog")
	}
}

// TestExecutedAfterPowerLoss checks what proves a serial applier's last transaction if the binlog lacks it.
func TestExecutedAfterPowerLoss(t *testing.T) {
	applied, logged := Position{0: {0, 1, 10}}, Position{0: {0, 1, 5}}
	for name, c := range map[string]struct {
		file   string
		proved bool
	}{
		"it is in the relay log": {writeLog(t, nil, GTID{0, 1, 10}), true},
		"the end is lost":        {writeLog(t, nil, GTID{0, 1, 7}), true},
		"the start is purged":    {writeLog(t, nil, GTID{0, 1, 11}), false},
		"encrypted":              {writeEvent(t, eventEncrypted, nil), false},
	} {
		l, _ := ReadRelay([]string{c.file}, applied)
		if err := l.CheckExecuted(applied, logged, true); (err == nil) != c.proved {
			t.Errorf("%s: %v", name, err)
		}
		if err := l.CheckExecuted(applied, logged, false); err != nil {
			t.Errorf("%s, with parallel apply: %v", name, err)
		}
	}
}

// TestPurgedStart checks that a log may begin with the query of DDL whose GTID is purged, but only if that is applied.
func TestPurgedStart(t *testing.T) {
	tail := writeEvent(t, eventQuery, nil)
	for name, next := range map[string]string{
		"transaction": writeLog(t, nil, GTID{0, 1, 11}),
		"binlog file": writeLog(t, []GTID{{0, 1, 10}}),
	} {
		for applied, lost := range map[uint64]bool{9: true, 10: false} {
			if _, err := ReadRelay([]string{tail, next}, Position{0: {0, 1, applied}}); (err != nil) != lost {
				t.Errorf("a %s follows, and %d is applied: %v", name, applied, err)
			}
		}
	}
}

func TestMissingSkipsSharedFiles(t *testing.T) {
	files := []string{writeLog(t, nil, GTID{0, 1, 1}), writeLog(t, []GTID{{0, 1, 1}}, GTID{0, 1, 2}, GTID{0, 2, 3})}
	m, err := FindMissing(files, History{{0, 1}: 2})
	if err != nil || len(m.Transactions) != 1 || !slices.Equal(m.Files, files[1:]) {
		t.Errorf("%+v: %v", m, err)
	}
}

func TestFindLast(t *testing.T) {
	files := []string{writeLog(t, nil, GTID{0, 1, 1}), writeLog(t, nil, GTID{0, 1, 2}, GTID{0, 1, 3}),
		writeLog(t, nil, GTID{0, 1, 4}, GTID{0, 1, 5})}
	for count, want := range map[int][]uint64{2: {4}, 3: {3, 4}, 9: {2, 3, 4}} {
		m, err := FindLast(files, count, History{{0, 1}: 4})
		var got []uint64
		for _, found := range m.Transactions {
			got = append(got, found.Sequence)
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("among the last %d: got %v, %v, want %v", count, got, err, want)
		}
	}
}

// TestStartOfMissing: domain 0 is shared, 7 is shared up to its second transaction, and 8 has an errant one.
func TestStartOfMissing(t *testing.T) {
	file := writeLog(t, nil, GTID{8, 1, 1}, GTID{8, 2, 2}, GTID{7, 1, 1}, GTID{7, 1, 2}, GTID{0, 1, 1}, GTID{8, 1, 3})
	m, err := FindMissing([]string{file}, History{{0, 1}: 1, {7, 1}: 1, {8, 1}: 3})
	if got := m.Start().String(); err != nil || got != "0-1-1,7-1-1,8-1-1" {
		t.Errorf("starts after %s: %v", got, err)
	}
}

// TestDivergedFromClone checks that terms which precede a clone's binlog do not count as lost.
func TestDivergedFromClone(t *testing.T) {
	files := []string{writeLog(t, nil, GTID{0, 1, 1}, GTID{0, 2, 2}, GTID{0, 2, 3})}
	m, err := FindDiverged(files, History{{0, 3}: 9, {0, 2}: 2})
	if err != nil || len(m.Transactions) != 1 || m.Before.String() != "0-2-2" {
		t.Errorf("%+v: %v", m, err)
	}
}

// TestLineage checks that a copy never appears to lack a point that it holds.
func TestLineage(t *testing.T) {
	applied := History{{0, 1}: 10, {0, 2}: 20, {7, 2}: 99}
	for name, test := range map[string]struct {
		history     *lineage.History
		end, inside GTID
		exact       bool
	}{
		"backlog":                    {applied.StandbyLineage(Position{0: {0, 2, 30}}, 2), GTID{0, 2, 30}, GTID{0, 1, 10}, true},
		"backlog across a promotion": {applied.StandbyLineage(Position{0: {0, 3, 30}}, 3), GTID{0, 3, 30}, GTID{0, 2, 25}, true},
		"older session on a standby": {applied.StandbyLineage(Position{0: {0, 2, 30}}, 1), GTID{0, 2, 30}, GTID{0, 1, 25}, true},
		"older session on a primary": {applied.PrimaryLineage(1, true), GTID{0, 1, 10}, GTID{0, 2, 20}, false},
		"deleted binlog":             {applied.Lineage(true), GTID{0, 2, 20}, GTID{0, 9, 5}, true},
		"clone":                      {applied.UpTo(Position{0: {0, 2, 15}}).Lineage(true), GTID{0, 2, 15}, GTID{0, 1, 10}, true},
	} {
		if h := test.history; h.End() != test.end.Point() || h.Lacks(test.inside.Point()) || h.Exact != test.exact {
			t.Errorf("%s: %+v", name, h)
		}
	}
}
