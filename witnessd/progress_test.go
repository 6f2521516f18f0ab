package witnessd

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestMonitor(t *testing.T) {
	every := func(d, elapsed time.Duration) uint64 { return uint64(elapsed / d) }
	stalled := func(cause error) []string { return []string{"5s " + cause.Error(), "10s fault " + cause.Error()} }
	for _, tt := range []struct {
		name   string
		sample func(elapsed time.Duration) progressSample
		paused bool // every check is late
		want   []string
	}{
		{name: "idle follower", sample: func(time.Duration) progressSample { return progressSample{} }},
		{name: "slow leader with a backlog", sample: func(d time.Duration) progressSample {
			return progressSample{Steps: every(3*time.Second, d), MustDecide: true, Applied: every(4*time.Second, d), MustApply: true}
		}},
		{name: "stuck loop", want: stalled(errLeaderStalled), sample: func(d time.Duration) progressSample {
			return progressSample{MustDecide: true, Applied: every(time.Second, d)}
		}},
		{name: "stuck ledger", want: stalled(ErrLedger), sample: func(d time.Duration) progressSample {
			return progressSample{Steps: every(time.Second, d), MustDecide: true, MustApply: true}
		}},
		{name: "Raft on a slow disk", sample: func(d time.Duration) progressSample {
			return progressSample{RaftBusy: true, Last: every(4*time.Second, d)}
		}},
		{name: "stuck Raft", want: stalled(ErrRaft), sample: func(d time.Duration) progressSample {
			return progressSample{Steps: every(time.Second, d), MustDecide: true, RaftBusy: true}
		}},
		{name: "blocked sample", want: stalled(ErrSample), sample: func(time.Duration) progressSample {
			time.Sleep(time.Minute)
			return progressSample{}
		}},
		{name: "recovery", want: []string{"5s " + ErrLedger.Error(), "7s <nil>"}, sample: func(d time.Duration) progressSample {
			return progressSample{MustApply: d < 7*time.Second}
		}},
		{name: "paused process", paused: true, sample: func(time.Duration) progressSample { return progressSample{MustDecide: true} }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				began, fed := time.Now(), 0
				var got []string
				note := func(what any) { got = append(got, fmt.Sprint(time.Since(began).Truncate(time.Second), " ", what)) }
				m := progressMonitor{
					Sample: func() progressSample { return tt.sample(time.Since(began)) }, OnProgress: func() { fed++ },
					OnChange: func(err error) { note(err) }, OnFault: func(err error) { note("fault " + err.Error()) },
				}
				if tt.paused {
					m.now = func() time.Time { return began.Add(100 * time.Since(began)) }
				}
				m.Run(ctx)
				if !slices.Equal(got, tt.want) {
					t.Errorf("got %q, want %q", got, tt.want)
				}
				if works := !tt.paused && !slices.Contains(tt.want, "10s fault "+errLeaderStalled.Error()); !works && fed > 0 {
					t.Errorf("progress was reported %d times", fed)
				} else if tt.want == nil && works && fed < 10 {
					t.Errorf("progress was reported only %d times", fed)
				}
			})
		})
	}
}
