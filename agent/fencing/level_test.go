package fencing

import (
	"errors"
	"io"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/fence"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/watchdog"
)

// openWatchdog returns systemd's watchdog with a timeout in microseconds, or none for "".
func openWatchdog(t *testing.T, timeout string) *watchdog.Watchdog {
	t.Helper()
	if timeout != "" {
		t.Setenv("NOTIFY_SOCKET", "@witness-agent-test-"+timeout)
		t.Setenv("WATCHDOG_USEC", timeout)
	}
	w, err := watchdog.Open(watchdog.Options{})
	if err != nil {
		t.Log(err) // a closed port
	}
	return w
}

func stateWithLease(duration time.Duration) *lease.State {
	return &lease.State{File: lease.File{Pair: "p", Timing: lease.Timing{Lease: duration, Guard: 300 * time.Millisecond}}}
}

// Without the kernel fence and the watchdog process, the level is the strongest one whose conditions are met.
func TestWeakerLevels(t *testing.T) {
	exclusive := config.Gate{Listen: ":1", Exclusive: true}
	for name, c := range map[string]struct {
		gate     config.Gate
		level    string
		watchdog string
		atEnd    bool
		want     fence.Level
	}{
		"nothing":                        {want: fence.LevelNone},
		"non-exclusive gate":             {gate: config.Gate{Listen: ":1"}, want: fence.LevelNone},
		"exclusive gate":                 {gate: exclusive, want: fence.LevelGate},
		"gate with fence.level watchdog": {gate: exclusive, level: config.FenceWatchdog, want: fence.LevelNone},
		"a watchdog":                     {watchdog: "2000000", atEnd: true, want: fence.LevelWatchdog},
		"watchdog without fence at-end":  {watchdog: "2000000", want: fence.LevelNone},
		"watchdog timeout too long":      {watchdog: "2500000", atEnd: true, want: fence.LevelNone},
	} {
		t.Run(name, func(t *testing.T) {
			h := &Host{o: Options{Watchdog: openWatchdog(t, c.watchdog)}, atEnd: c.atEnd, kernelErr: errors.New("none")}
			h.o.Config.Fence.Level = c.level
			f, s := &Instance{host: h, o: InstanceOptions{Config: config.Instance{Gate: c.gate}}}, stateWithLease(3*time.Second)
			if got, note := f.Level(s); got != c.want || note == "" {
				t.Errorf("%s (%s), want %s", got, note, c.want)
			}
			if got, want := f.IsBounded(s), c.want != fence.LevelNone; got != want {
				t.Errorf("may arm: %t, want %t", got, want)
			}
		})
	}
}

// One pair whose lease is too short for the supervisor requires the watchdog process, and is armed only once that runs.
func TestGuardCoversShortLeases(t *testing.T) {
	supervisor := openWatchdog(t, "2000000")
	synctest.Test(t, func(t *testing.T) {
		var running atomic.Int32
		start := func() (watchdog.Process, error) {
			time.Sleep(time.Second)
			running.Add(1)
			output, input := io.Pipe()
			return watchdog.Process{Input: input, Output: output, Kill: func() { running.Add(-1) }}, nil
		}
		h := &Host{atEnd: true, o: Options{
			Watchdog: supervisor, StartGuard: start, Clock: func() lease.Instant { return 1 }, Log: slog.New(slog.DiscardHandler),
		}}
		h.StartGuard(t.Context())
		defer h.Wait()
		f, other := &Instance{host: h}, &Instance{host: h}
		for _, c := range []struct {
			lease time.Duration
			want  int32
		}{{3 * time.Second, 0}, {time.Second, 1}, {12 * time.Second, 0}} {
			s := stateWithLease(c.lease)
			h.UpdateGuard(func(yield func(*Instance, *lease.State) bool) {
				_ = yield(f, s) && yield(other, stateWithLease(3*time.Second))
			}, 1)
			if got, want := f.IsBounded(s), c.want == 0; got != want {
				t.Errorf("lease %v: may arm at once: %t, want %t", c.lease, got, want)
			}
			time.Sleep(2 * time.Second)
			if got := running.Load(); got != c.want || !f.IsBounded(s) {
				t.Errorf("lease %v: %d processes, want %d; may arm: %t", c.lease, got, c.want, f.IsBounded(s))
			}
		}
	})
}
