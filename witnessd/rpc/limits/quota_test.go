package limits

import (
	"fmt"
	"testing"
	"time"
)

func TestQuota(t *testing.T) {
	q := Quota{Rate: Rate{Burst: 3, PerSecond: 0.5}}
	for _, c := range []struct {
		who  string
		at   time.Duration
		want bool
	}{
		{"a", 0, true}, {"a", 0, true}, {"a", 0, true}, {"a", 0, false},
		{"b", 0, true}, // each key has its own quota
		{"a", time.Second, false},
		{"a", 3 * time.Second, true}, {"a", 3 * time.Second, false},
		{"a", time.Hour, true}, {"a", time.Hour, true}, {"a", time.Hour, true}, {"a", time.Hour, false},
	} {
		if got := q.Allow(c.who, c.at); got != c.want {
			t.Errorf("%s at %v: %t", c.who, c.at, got)
		}
	}
}

// TestQuotaWaits: requests above the quota wait in turn, for a bounded time.
func TestQuotaWaits(t *testing.T) {
	q := Quota{Rate: Rate{Burst: 10, PerSecond: 2}}
	for _, c := range []struct {
		who            string
		cost           int
		at, wantedWait time.Duration
	}{
		{"a", 8, 0, 0}, {"a", 4, 0, time.Second}, {"a", 4, 0, 3 * time.Second},
		{"b", 10, 0, 0}, // each key has its own quota
		{"a", 1, 3 * time.Second, 500 * time.Millisecond},
		{"a", 1000, 3 * time.Second, 5 * time.Second}, {"a", 1, 3 * time.Second, 5 * time.Second},
		{"a", 10, time.Hour, 0},
	} {
		if got := q.Reserve(c.who, c.cost, c.at); got != c.wantedWait {
			t.Errorf("%s at %v with %v waits %v, want %v", c.who, c.at, c.cost, got, c.wantedWait)
		}
	}
}

// TestQuotaForgets: memory stays bounded with any number of addresses, and an exhausted bucket is kept while full
// ones can be evicted.
func TestQuotaForgets(t *testing.T) {
	q := Quota{Rate: Rate{Burst: 1, PerSecond: 1}}
	for i := range 3 * maxQuotas {
		q.Allow(fmt.Sprint(i), time.Duration(i)*time.Millisecond)
		if len(q.buckets) > maxQuotas {
			t.Fatalf("%d are remembered", len(q.buckets))
		}
	}
	last := 3*maxQuotas - 1
	if q.Allow(fmt.Sprint(last), time.Duration(last)*time.Millisecond) {
		t.Error("the last one is forgotten")
	}
}
