package background_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/background"
)

func TestTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tasks background.Tasks
		gone, ended := make(chan struct{}), make(chan error, 2)
		work := func(ctx context.Context) { <-ctx.Done(); ended <- ctx.Err() }
		ctx, cancel := context.WithCancel(t.Context())
		tasks.Go(ctx, gone, work)
		tasks.Go(ctx, nil, work)
		for want, event := range []func(){cancel, func() { close(gone) }, func() { tasks.Close() }} {
			event()
			if synctest.Wait(); len(ended) != want {
				t.Errorf("%d tasks have ended, want %d", len(ended), want)
			}
		}
		if tasks.Go(t.Context(), nil, work) || tasks.Close() {
			t.Error("Close did not last")
		}
	})
}

func TestJobsDoNotOverlap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tasks background.Tasks
		var job background.Job
		began := time.Now()
		for range 3 {
			job.Start(t.Context(), tasks.Until(nil), func(ctx context.Context) { <-ctx.Done(); time.Sleep(time.Second) })
		}
		if !job.Stop(t.Context()) || time.Since(began) != 3*time.Second {
			t.Errorf("three jobs of a second ended after %v", time.Since(began))
		}
	})
}

func TestPoller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tasks background.Tasks
		var p background.Poller[int]
		results := make(chan int)
		defer close(results)
		expect := func(subject string, want int, wantStatus background.Status) {
			t.Helper()
			synctest.Wait()
			got, status := p.Latest(t.Context(), background.Check[int]{
				Subject: subject, Interval: time.Hour, Timeout: time.Second, StaleTimeout: time.Second,
				Start: tasks.Until(nil), Run: func(context.Context) int { return <-results },
			})
			if got != want || status != wantStatus {
				t.Fatalf("got %d with status %d, want %d with %d", got, status, want, wantStatus)
			}
		}
		expect("a", 0, background.Pending)
		p.Expire() // during a round
		results <- 1
		expect("a", 1, background.Current)
		time.Sleep(2 * time.Second)
		expect("a", 1, background.Stale)
		expect("b", 0, background.Stale)
		results <- 2 // too late, although the subject returns
		expect("a", 0, background.Pending)
		results <- 3
		expect("a", 3, background.Current)
		time.Sleep(time.Minute) // No round was due, so none hangs.
		expect("a", 3, background.Current)
	})
}
