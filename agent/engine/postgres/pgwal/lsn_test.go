package pgwal

import (
	"testing"
)

func TestLSN(t *testing.T) {
	l, err := ParseLSN("1A/3000148\n")
	if err != nil || l != 0x1A<<32|0x3000148 || l.String() != "1A/3000148" {
		t.Errorf("got %v, %v", l, err)
	}
	for _, bad := range []string{"", "1", "1/", "x/1", "1/100000000"} {
		if _, err := ParseLSN(bad); err == nil {
			t.Errorf("%q was accepted", bad)
		}
	}
	if got := SegmentName(3, 0x1_0300_0148, 16<<20); got != "000000030000000100000003" {
		t.Errorf("segment %s", got)
	}
	if got := SegmentName(3, 0x1_0010_0148, 1<<20); got != "000000030000000100000001" {
		t.Errorf("segment %s", got)
	}
}

func TestRecordEnd(t *testing.T) {
	const segment = 16 << 20
	for _, test := range []struct {
		name   string
		at     LSN
		length uint32
		want   LSN
	}{
		{"within a page", 0x3000028, 114, 0x300009A},
		{"to the end of a page", 0x3001FF0, 16, 0x3002000},
		{"over a page's header", 0x3001FF0, 20, 0x3002000 + pageHeader + 4},
		{"over a segment's header", 0x3FFFFF0, 20, 0x4000000 + firstPageHeader + 4},
		{"over two pages", 0x3001FF0, 16 + pageSize - pageHeader + 1, 0x3004000 + pageHeader + 1},
	} {
		if got := RecordEnd(test.at, test.length, segment); got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}

func TestRelate(t *testing.T) {
	const forked = "1\t0/100\tno recovery target specified\n"
	log := func(history string, timeline uint32, end LSN) History {
		l, err := ParseHistory(history, Point{timeline, end})
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	for _, test := range []struct {
		name          string
		own, upstream History
		want          Relation
	}{
		{"behind on one timeline", log("", 1, 0x80), log("", 1, 0x100),
			Relation{Common: Point{1, 0x80}}},
		{"level", log("", 1, 0x100), log("", 1, 0x100),
			Relation{Common: Point{1, 0x100}}},
		{"ahead on one timeline", log("", 1, 0x180), log("", 1, 0x100),
			Relation{Common: Point{1, 0x100}, Discard: 0x80, Diverged: true, SameTimeline: true}},
		{"stopped before the fork", log("", 1, 0x80), log(forked, 2, 0x200),
			Relation{Common: Point{1, 0x80}}},
		{"stopped at the fork", log("", 1, 0x100), log(forked, 2, 0x200),
			Relation{Common: Point{1, 0x100}}},
		{"went past the fork", log("", 1, 0x108), log(forked, 2, 0x200),
			Relation{Common: Point{1, 0x100}, Discard: 8, Diverged: true}},
		{"behind on the new timeline", log(forked, 2, 0x180), log(forked, 2, 0x200),
			Relation{Common: Point{2, 0x180}}},
		{"promoted elsewhere", log("1 0/90 x\n", 2, 0x180), log(forked, 2, 0x200),
			Relation{Common: Point{1, 0x90}, Discard: 0xF0, Diverged: true}},
		{"promoted, and the primary was not", log(forked, 2, 0x180), log("", 1, 0x200),
			Relation{Common: Point{1, 0x100}, Discard: 0x80, Diverged: true}},
		{"promoted without a record since", log(forked, 2, 0x100), log("", 1, 0x200),
			Relation{Common: Point{1, 0x100}, Diverged: true}},
	} {
		if got := Relate(test.own, test.upstream); got != test.want {
			t.Errorf("%s:\n got %+v\nwant %+v", test.name, got, test.want)
		}
	}
	if _, err := ParseHistory("1 here\n", Point{2, 1}); err == nil {
		t.Error("an invalid history was accepted")
	}
	l := log(forked, 2, 0x200)
	if l.Before(0x100).Timeline != 1 || l.Before(0x101).Timeline != 2 {
		t.Errorf("spans of %v", l)
	}
}

func TestIsDirEntry(t *testing.T) {
	const segment = "00000002000000000000000A"
	for name, want := range map[string]bool{
		segment: true, segment + ".partial": true, segment + ".00000028.backup": true, "00000002.history": true,
		"archive_status": true, "summaries": true, segment + ".saved": false, "notes.history": false, "lost+found": false,
	} {
		if got := IsDirEntry(name); got != want {
			t.Errorf("IsDirEntry(%q) = %t", name, got)
		}
	}
}
