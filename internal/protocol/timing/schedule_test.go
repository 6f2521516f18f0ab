package timing_test

import (
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/protocol/timing"
)

const ms = time.Millisecond

func defaultPolicy() timing.ReportPolicy {
	return timing.ReportPolicy{Heartbeat: 500 * ms, Lease: 3000 * ms, Guard: 300 * ms}
}

func TestCadence(t *testing.T) {
	fast := timing.ReportPolicy{Heartbeat: 200 * ms, Lease: 1000 * ms, Guard: 250 * ms}
	for _, test := range []struct {
		policy          timing.ReportPolicy
		hosts           int
		healthy, urgent time.Duration
	}{
		{defaultPolicy(), 500, 500 * ms, 500 * ms},
		{defaultPolicy(), 600, 900 * ms, 900 * ms},
		{defaultPolicy(), 4000, 6000 * ms, 900 * ms},
		{defaultPolicy(), 50_000, 15_000 * ms, 900 * ms},
		{fast, 500, 200 * ms, 200 * ms},
		{fast, 4000, 250 * ms, 250 * ms},
		{timing.ReportPolicy{Heartbeat: 100 * ms, Lease: 800 * ms, Guard: 230 * ms}, 4000, 190 * ms, 190 * ms},
	} {
		interval := timing.ReportInterval(test.hosts)
		healthy, urgent := test.policy.Cadence(interval, false), test.policy.Cadence(interval, true)
		if healthy.Interval != test.healthy || urgent.Interval != test.urgent || urgent.Relaxed ||
			healthy.Merge(urgent).Interval != test.urgent {
			t.Errorf("%+v: got %+v and %+v", test, healthy, urgent)
		}
	}
}

// TestRetries: a host that turns urgent reports at once and twice more within a lease, then backs off.
func TestRetries(t *testing.T) {
	relaxed, urgent := defaultPolicy().Cadence(10*time.Second, false), defaultPolicy().Cadence(10*time.Second, true)
	var s timing.Schedule[time.Duration]
	if announce, overdue := s.Send(0, relaxed, 0.5); announce != 10*time.Second || overdue {
		t.Errorf("announced %v; overdue: %t", announce, overdue)
	}
	var sent []time.Duration
	for now := 5 * time.Second; len(sent) < 6; {
		now = max(now, s.Next(urgent))
		if announce, overdue := s.Send(now, urgent, 0.5); announce != 0 || !overdue {
			t.Errorf("at %v: announced %v; overdue: %t", now, announce, overdue)
		}
		sent = append(sent, now)
	}
	if want := []time.Duration{5000 * ms, 5810 * ms, 6620 * ms, 8240 * ms, 11_240 * ms, 14_240 * ms}; !slices.Equal(sent, want) {
		t.Errorf("sent at %v, want %v", sent, want)
	}
	s.Send(20*time.Second, relaxed, 0.5)
	s.Answered(20 * time.Second)
	if got := s.Next(relaxed); got != 29_500*ms {
		t.Errorf("after an answer the next report is due at %v", got)
	}
}
