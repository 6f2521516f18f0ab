package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/workload"
)

const busySessions = 400

// runBusy measures how a healthy PostgreSQL primary fares under sessions that do nothing but compute.
func runBusy(ctx context.Context, args []string) error {
	o, flags := newFlags("bench busy")
	_ = flags.Parse(args) // exits on error
	overload := sickFault{text: fmt.Sprint(busySessions, " sessions compute"), apply: compute, pooled: true}
	overload.prepare = func(s *lab.Spec) {
		s.Cgroups = true
		s.Setup.Settings = map[string]string{"max_connections": strconv.Itoa(busySessions + 100), "jit": "off"}
	}
	return sickCompareSubjects(ctx, *o, []string{postgres, underPatroni}, []sickFault{overload}, layout{
		header: []string{"primary's load", "subject", "longest pause", "runs that cut sessions"},
		format: func(samples []sickSample) []string {
			cut := slices.DeleteFunc(slices.Clone(samples), func(s sickSample) bool { return !s.disconnected })
			pause := median(samples, func(s sickSample) time.Duration { return s.pause })
			return []string{formatRecovery(pause), strconv.Itoa(len(cut))}
		},
	})
}

// compute opens all sessions first, as a pool has. A session ends with its first error, such as a failover.
func compute(ctx context.Context, h *lab.Host, length time.Duration) (began time.Time, err error) {
	const query = "select count(*) from generate_series(1, 100) a, generate_series(1, 1500) b where (a + b) % 7 = 0"
	sessions := make([]workload.Session, busySessions)
	for i := range sessions {
		if sessions[i], err = h.Connect(ctx); err != nil {
			return began, fmt.Errorf("open session %d: %w", i+1, err)
		}
		defer sessions[i].Close()
		if _, err := sessions[i].Query(ctx, query+" limit 0"); err != nil {
			return began, fmt.Errorf("plan the query in session %d: %w", i+1, err)
		}
	}
	began = time.Now()
	running, stop := context.WithCancel(ctx)
	var loops sync.WaitGroup
	for _, s := range sessions {
		loops.Go(func() {
			for err := running.Err(); err == nil; {
				_, err = s.Query(running, query)
			}
		})
	}
	err = clock.Sleep(ctx, length)
	stop()
	loops.Wait()
	return began, err
}
