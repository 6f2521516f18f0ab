//go:build linux

package copycheck

import (
	"bytes"
	"encoding/binary"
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
	table, index := relation{isOld: true, hadRows: true}, relation{isOld: true, isBTree: true}
	for name, c := range map[string]struct {
		relation
		file fileHead
		want bool
	}{
		"a table":                              {table, head(1, 9), true},
		"a missing file":                       {relation{}, fileHead{}, false},
		"a table that never had rows":          {relation{isOld: true}, empty, true},
		"a table that replay is still filling": {relation{hadRows: true}, empty, true},
		"an emptied table":                     {table, empty, false},
		"a page that is not written yet":       {table, filled(0), true},
		"a garbled table":                      {table, filled(0x5a), false},
		"an index":                             {index, head(2, 1), true},
		"an index whose root is in segment 2":  {index, head(1<<17, 1<<17+5), true},
		"an index without its root":            {index, head(1, 1), false},
		"an emptied index":                     {relation{isBTree: true}, empty, false},
		"a zeroed index":                       {index, filled(0), false},
		"an index that is not written yet":     {relation{isBTree: true}, filled(0), true},
	} {
		c.pageSize = page
		if got := c.fits(c.file); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
