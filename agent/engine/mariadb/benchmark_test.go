//go:build linux

package mariadb

import (
	"context"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

// BenchmarkCommits measures what it costs to hold commits, on the disk of the directory WITNESSD_DISK:
//
//	WITNESSD_DISK=/var/tmp go test -run - -bench Commits -benchtime 10s ./agent/engine/mariadb
func BenchmarkCommits(b *testing.B) {
	disk := os.Getenv("WITNESSD_DISK")
	if disk == "" {
		b.Skip("set WITNESSD_DISK to a directory on the disk to measure")
	}
	before := testbed.dir
	dir, err := os.MkdirTemp(disk, "mdt") //nolint:usetesting // On the disk to measure.
	if err != nil {
		b.Fatal(err)
	}
	if err := os.Chmod(dir, 0o755); err != nil {
		b.Fatal(err)
	}
	testbed.dir = dir
	defer func() { testbed.dir = before; _ = os.RemoveAll(dir) }()
	for _, level := range []struct {
		name string
		sync MirrorSync
		held bool
	}{
		{"asynchronous", SyncMemory, false}, {"memory", SyncMemory, true}, {"disk", SyncDisk, true},
	} {
		for _, writers := range []int{1, 16} {
			b.Run(fmt.Sprintf("%s/writers=%d", level.name, writers), func(b *testing.B) {
				measureCommits(b, level.sync, level.held, writers)
			})
		}
	}
}

func measureCommits(b *testing.B, sync MirrorSync, held bool, writers int) {
	b.Helper()
	primary, mirror := newPair(b, func(c *Config) { c.MirrorSync = sync })
	defer func() { // Clean up now, because the next benchmark needs the disk.
		_ = primary.killAll(time.Now().Add(time.Second))
		_ = mirror.killAll(time.Now().Add(time.Second))
	}()
	if !held {
		check(b, primary.ReleaseCommits(timeoutContext(b, eventTimeout)))
	}
	b.ResetTimer()
	began := time.Now()
	runCommits(b, primary, writers, b.N)
	took := time.Since(began)
	b.StopTimer()
	behind := primary.mustObserve().Position.Offset - mirror.mustObserve().Replayed.Offset
	caught := time.Now()
	end := primary.mustObserve().Position.Offset
	mirror.awaitState("applied everything", func(s engine.State) bool { return s.Replayed.Offset >= end })
	b.ReportMetric(float64(b.N)/took.Seconds(), "commits/s")
	b.ReportMetric(float64(behind), "behind")
	b.ReportMetric(time.Since(caught).Seconds(), "s-to-apply")
}

// runCommits runs the given number of writers, which commit rows of about 100 bytes one by one.
func runCommits(b *testing.B, h *host, writers, total int) {
	b.Helper()
	h.mustExec("create table if not exists shop.load_ (n bigint primary key auto_increment, text " +
		"varchar(100)) engine=InnoDB")
	var left atomic.Int64
	left.Store(int64(total))
	var all sync.WaitGroup
	for range writers {
		c := h.openClient("")
		all.Go(func() {
			for left.Add(-1) >= 0 {
				if err := c.Exec(context.Background(), "insert into shop.load_ (text) values (repeat('x', 90))"); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
}
