package witnessd

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

const diskFreeInterval = 2 * time.Second

// freeSpace holds the last measurement of the data directory's free bytes. Measuring can hang, which must not hold up
// the node's status: the checks before a switchover wait for that.
type freeSpace struct{ atomic.Uint64 }

func (f *freeSpace) track(ctx context.Context, dir string) {
	for ctx.Err() == nil {
		f.Store(diskFree(dir))
		_ = clock.Sleep(ctx, diskFreeInterval)
	}
}
