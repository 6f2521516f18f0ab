package lab

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
)

const (
	importRowBytes = 1000   // too short to be compressed
	importRows     = 50_000 // in one COPY
	importBatches  = 10     // between two truncations
)

// Import loads rows into the host's PostgreSQL with COPY at full speed, and adds the committed bytes to total. The
// table stays within about 500 MB. Import does not reconnect, and returns only with an error or when ctx is done.
func (h *Host) Import(ctx context.Context, total *atomic.Int64) error {
	c, err := h.Session(ctx)
	if err != nil {
		return fmt.Errorf("log in to %s: %w", h.Name, err)
	}
	defer closePostgres(c)
	batch := strings.Repeat(strings.Repeat("x", importRowBytes-1)+"\n", importRows)
	for {
		const reset = "create table if not exists imported (id bigserial primary key, line text); truncate imported"
		if err := c.Exec(ctx, reset).Close(); err != nil {
			return fmt.Errorf("empty the import table on %s: %w", h.Name, err)
		}
		for range importBatches {
			if _, err := c.CopyFrom(ctx, strings.NewReader(batch), "copy imported (line) from stdin"); err != nil {
				return fmt.Errorf("import into %s: %w", h.Name, err)
			}
			total.Add(int64(len(batch)))
		}
	}
}
