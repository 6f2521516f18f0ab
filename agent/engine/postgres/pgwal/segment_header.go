package pgwal

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"strconv"
)

// FindSystemID returns the system identifier in the first intact segment header of a WAL directory, or "". It
// identifies a database whose pg_control is lost.
func FindSystemID(dir string) string {
	entries, _ := os.ReadDir(dir)
	for _, entry := range entries {
		info, err := entry.Info()
		if err != nil || !info.Mode().IsRegular() || info.Size() == 0 {
			continue
		}
		start, isSegment := SegmentStart(entry.Name(), uint64(info.Size()))
		f, err := os.Open(filepath.Join(dir, entry.Name()))
		if err != nil {
			continue
		}
		var header struct { // XLogLongPageHeaderData
			_, Address, _, SystemID uint64
			SegmentSize             uint32
		}
		err = binary.Read(f, binary.NativeEndian, &header)
		_ = f.Close()
		if err == nil && isSegment && LSN(header.Address) == start && int64(header.SegmentSize) == info.Size() {
			return strconv.FormatUint(header.SystemID, 10)
		}
	}
	return ""
}
