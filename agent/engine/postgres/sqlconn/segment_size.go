//go:build linux

package sqlconn

import (
	"context"
	"fmt"
)

// SegmentSize returns the size of the upstream's WAL segments in bytes.
func (u *Upstream) SegmentSize(ctx context.Context) (uint64, error) {
	var size uint64
	var unit string
	row, err := Command(ctx, u.Conn, "SHOW wal_segment_size", 1)
	if err == nil {
		_, err = fmt.Sscanf(row.Text(0), "%d%s", &size, &unit)
	}
	if err != nil {
		return 0, fmt.Errorf("read the primary's wal_segment_size: %w", err)
	}
	if unit == "GB" { // It is between 1 MB and 1 GB.
		return size << 30, nil
	}
	return size << 20, nil
}
