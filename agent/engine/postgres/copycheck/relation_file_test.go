//go:build linux

package copycheck

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"
)

func TestFits(t *testing.T) {
	const page = 8192
	head := func(pages int64, root uint32) fileHead {
		b := make([]byte, 12, headSize)
		for _, field := range []uint16{72, 8176, 8176, page | 4, 0, 0} {
			b = binary.NativeEndian.AppendUint16(b, field)
		}
		for _, field := range []uint32{0x053162, 4, root} {
			b = binary.NativeEndian.AppendUint32(b, field)
		}
		return fileHead{exists: true, size: pages * page, bytes: b}
	}
	filled := func(b byte) fileHead {
		return fileHead{exists: true, size: page, bytes: bytes.Repeat([]byte{b}, headSize)}
	}
	empty := fileHead{exists: true}
	table, index := relation{isSettled: true}, relation{isSettled: true, isBTree: true}
	for name, c := range map[string]struct {
		relation
		file fileHead
		want bool
	}{
		"a table":                             {table, head(1, 9), true},
		"a missing file":                      {relation{}, fileHead{}, false},
		"an empty table":                      {table, empty, true},
		"a page that is not written yet":      {table, filled(0), true},
		"a garbled table":                     {table, filled(0x5a), false},
		"an index":                            {index, head(2, 1), true},
		"an index whose root is in segment 2": {index, head(1<<17, 1<<17+5), true},
		"an index without its root":           {index, head(1, 1), false},
		"an emptied index":                    {relation{isBTree: true}, empty, false},
		"a zeroed index":                      {index, filled(0), false},
		"an index that is not written yet":    {relation{isBTree: true}, filled(0), true},
	} {
		c.pageSize = page
		if got := c.fits(c.file); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestFindGaps(t *testing.T) {
	const page, segment = 8192, 4 * 8192
	before := &Inventory{files: map[string][]listedFile{"base/5": {
		{1, 0, 2*page + 1}, {2, 0, segment}, {2, 1, page}, {3, 0, segment}, {3, 2, segment},
	}}}
	table := relation{pageSize: page, segmentPages: 4} // Its catalog entry is new, which excuses nothing.
	locked := table
	locked.isLocked = true
	for name, c := range map[string]struct {
		relation
		path string
		head []byte
		want []gap
	}{
		"a partial page":        {table, "base/5/1", []byte{1}, []gap{{"base/5/1", 2, 3, ""}}},
		"a zeroed first page":   {table, "base/5/1", []byte{0}, []gap{{"base/5/1", 2, 3, ""}, {"base/5/1", 0, 0, ""}}},
		"a second segment":      {table, "base/5/2", nil, []gap{{"base/5/2.1", 1, 3, ""}}},
		"a missing segment":     {table, "base/5/3", nil, []gap{{"base/5/3.1", 0, 3, ""}}},
		"an unlisted directory": {table, "base/6/1", nil, nil},
		"a missing file":        {table, "base/5/4", nil, []gap{{"base/5/4", 0, 3, ""}}},
		"a truncation":          {locked, "base/5/1", nil, nil},
	} {
		if got := c.findGaps(c.path, fileHead{bytes: c.head}, before); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
