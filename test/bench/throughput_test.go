package main

import (
	"testing"
	"time"
)

func TestFindRecovery(t *testing.T) {
	for name, c := range map[string]struct {
		rates []int // commits a second, for 5 s each
		want  time.Duration
	}{
		"failover":           {[]int{10, 10, 0, 100, 100, 100}, 15500 * time.Millisecond},
		"stays slow":         {[]int{40, 40, 40, 40, 40, 40}, never},
		"burst":              {[]int{10, 100, 0, 0, 100, 100}, 20500 * time.Millisecond},
		"slows down again":   {[]int{0, 100, 100, 100, 100, 10}, never},
		"was never affected": {[]int{100, 100, 100, 100, 100, 100}, time.Second},
	} {
		var times commits
		for i, rate := range c.rates {
			for n := range 5 * rate {
				times = append(times, time.Duration(5*i)*time.Second+time.Duration(n)*time.Second/time.Duration(rate))
			}
		}
		if got := times.findRecovery(50, 30*time.Second); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestFindLongestPause(t *testing.T) {
	for want, times := range map[time.Duration]commits{10: {-20, 30}, 6: {-9, 6, 8}, 5: {1, 6, 7}, 7: {1, 3, 40}} {
		if got := times.findLongestPause(10); got != want {
			t.Errorf("%v: got %v, want %v", times, got, want)
		}
	}
}
