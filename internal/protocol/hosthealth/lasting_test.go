package hosthealth

import (
	"testing"
	"time"
)

const interval = 4 * time.Second

// checkLasting checks that a fault is named by the third interval if at all, survives one good interval, and clears.
func checkLasting(t *testing.T, name string, want bool, addFault, addGood func(), isNamed func() bool) {
	t.Helper()
	for range 3 {
		if isNamed() {
			t.Errorf("%s: named too early", name)
		}
		addFault()
	}
	for _, want := range []bool{want, want, want, want, want, want, false} {
		if isNamed() != want {
			t.Errorf("%s: named is %t, want %t", name, !want, want)
		}
		addGood()
	}
}

func TestLossyLinkDiffersFromFullOne(t *testing.T) {
	for name, tt := range map[string]struct {
		Traffic
		want bool
	}{
		"commits with 15 % loss": {Traffic{Segments: 400, Bytes: 30_000, Lost: 60, QueueDelay: 30 * ms}, true},
		"import with 15 % loss":  {Traffic{Segments: 900, Bytes: 1_300_000, Lost: 130}, true},
		"rare losses":            {Traffic{Segments: 4000, Bytes: 900_000, Lost: 10}, false},
		"one of few":             {Traffic{Segments: 8, Bytes: 900, Lost: 1}, false},
		"full, short queue":      {Traffic{Segments: 33_000, Bytes: 48e6, Lost: 2000}, false},
		"full and narrow":        {Traffic{Segments: 700, Bytes: 1e6, Lost: 40, QueueDelay: 50 * ms}, false},
	} {
		var l LinkTracker
		checkLasting(t, name, tt.want, func() { l.Add(tt.Traffic, interval) }, func() { l.Add(Traffic{}, interval) }, l.IsLossy)
	}
}

func TestSteal(t *testing.T) {
	for name, tt := range map[string]struct {
		CPUTime
		want bool
	}{
		"8 % is left":        {CPUTime{Used: 320 * ms, Stolen: 3680 * ms}, true},
		"busy, little steal": {CPUTime{Used: 3600 * ms, Stolen: 400 * ms}, false},
		"idle":               {CPUTime{Used: 40 * ms, Stolen: 60 * ms, Idle: 3900 * ms}, false},
		"idle and large":     {CPUTime{Used: time.Second, Stolen: time.Second, Idle: 254 * time.Second}, false},
	} {
		var s StealTracker
		checkLasting(t, name, tt.want, func() { s.Add(tt.CPUTime, interval) },
			func() { s.Add(CPUTime{Used: interval}, interval) }, s.IsStolen)
	}
}

func TestThrottledDatabaseDiffersFromBusyOne(t *testing.T) {
	for name, tt := range map[string]struct {
		Scheduling
		want bool
	}{
		"quota of 8 %":           {Scheduling{Used: 250 * ms, LongestWait: 2200 * ms, Idle: 2800 * ms}, true},
		"quota of 30 %":          {Scheduling{Used: 1200 * ms, LongestWait: 2400 * ms, Idle: 2600 * ms}, true},
		"low quota, but enough":  {Scheduling{Used: 100 * ms, LongestWait: 150 * ms, Idle: 3950 * ms}, false},
		"ordinary quota":         {Scheduling{Used: 2400 * ms, LongestWait: 3500 * ms, Idle: 3800 * ms}, false},
		"600 sessions":           {Scheduling{Used: 3900 * ms, LongestWait: 3990 * ms}, false},
		"sessions wake together": {Scheduling{Used: 1200 * ms, LongestWait: 1190 * ms, Idle: 2800 * ms}, false},
		"busy neighbors":         {Scheduling{Used: 200 * ms, LongestWait: 3800 * ms, Idle: 10 * ms}, false},
		"neighbors in bursts":    {Scheduling{Used: 200 * ms, LongestWait: 1800 * ms, Idle: 2000 * ms}, false},
		"unknown CPUs":           {Scheduling{LongestWait: 2 * interval}, false},
	} {
		var q ThrottleTracker
		checkLasting(t, name, tt.want, func() { q.Add(tt.Scheduling, interval) },
			func() { q.Add(Scheduling{}, interval) }, q.IsThrottled)
	}
}

func TestOneLongIntervalProvesNothing(t *testing.T) {
	var s StealTracker
	if s.Add(CPUTime{Stolen: time.Hour}, time.Hour); s.IsStolen() {
		t.Error("a paused machine is reported")
	}
}
