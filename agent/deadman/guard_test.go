package deadman

import (
	"context"
	"log/slog"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/internal/safefile"
)

func TestGuard(t *testing.T) {
	const lease = 2700 * time.Millisecond
	file := hold.File{Pair: "p", Name: "payroll", Epoch: 3, Primary: "a", Mirror: "b", Longest: 3 * time.Second}
	for name, c := range map[string]struct {
		eng     countingEngine
		renewed time.Duration // how long the mark is renewed, every 500 ms
		endless bool
		unmark  bool          // the agent then clears the mark, as it does after fencing
		lock    time.Duration // how long the agent holds its lock; forever if frozen
		want    time.Duration // -1: never
	}{
		"frozen": {renewed: 10 * time.Second, lock: time.Hour, want: 10*time.Second + lease},
		"killed": {renewed: 10 * time.Second, lock: 10 * time.Second, want: 10*time.Second + lease},
		"killed, and hangs": {eng: countingEngine{hangs: true}, renewed: time.Second, lock: time.Second,
			want: time.Second + lease + guardProbeTimeout},
		"killed while standalone": {renewed: time.Second, endless: true, lock: time.Second, want: -1},
		"frozen on a " +
			"mirror": {eng: countingEngine{role: engine.RoleMirror}, renewed: time.Second, lock: time.Hour, want: -1},
		"fenced by its agent": {renewed: time.Second, unmark: true, lock: time.Hour, want: -1},
		"fenced, and its " +
			"agent exited": {renewed: time.Second, unmark: true, lock: 5 * time.Second, want: 5*time.Second + 3*time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			tt, dir := c, t.TempDir()
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				eng := tt.eng
				eng.role = max(eng.role, engine.RolePrimary)
				c, m := oneInstance(dir)
				now := func() hold.Instant { return hold.Instant(time.Hour).Add(time.Since(began)) }
				if err := m.Epoch("db").Save(file); err != nil {
					t.Fatal(err)
				}
				lock, err := m.Lock()
				if err != nil {
					t.Fatal(err)
				}
				time.AfterFunc(tt.lock, func() { _ = lock.Close() })
				ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
				defer cancel()
				done := make(chan error, 1)
				go func() {
					done <- Guard(ctx, c, Options{Clock: now, Engines: map[string]engine.Engine{"db": &eng}})
				}()
				mark := m.Mark("db")
				for at := time.Duration(0); at <= tt.renewed; at += 500 * time.Millisecond {
					if err := mark.Write(hold.Renew{Epoch: 3, Until: now().Add(lease), Endless: tt.endless}); err != nil {
						t.Fatal(err)
					}
					time.Sleep(500*time.Millisecond - time.Since(began) + at)
				}
				if tt.unmark {
					if err := mark.Clear(); err != nil {
						t.Fatal(err)
					}
				}
				if err := <-done; err != nil {
					t.Error(err)
				}
				checkGuard(t, began, eng.fenced, tt.want) // only after Guard has returned, because it keeps fencing
				if took := time.Since(began); tt.lock < time.Hour && took > tt.lock+guardIdleTimeout+2*time.Second {
					t.Errorf("ran without an agent for %v", took-tt.lock)
				}
			})
		})
	}
}

func checkGuard(t *testing.T, began time.Time, fenced []time.Time, want time.Duration) {
	t.Helper()
	switch {
	case want < 0 && len(fenced) > 0:
		t.Errorf("fenced after %v, never expected", fenced[0].Sub(began))
	case want >= 0 && len(fenced) == 0:
		t.Errorf("not fenced, want after %v", want)
	case want >= 0:
		if late := fenced[0].Sub(began) - want; late < 0 || late > 2*guardPollInterval+guardFenceDelay {
			t.Errorf("fenced %v after the lease expired", late)
		}
	}
}

// TestOneGuard: a second one leaves the first alone.
func TestOneGuard(t *testing.T) {
	c := config.Config{Host: "a", StateDir: t.TempDir(), RunDir: t.TempDir()}
	lock, err := safefile.Lock(guardLock(c))
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	if err := Guard(t.Context(), c, Options{}); err != nil {
		t.Error(err)
	}
	guarded := func() bool {
		var there atomic.Bool
		ctx, cancel := context.WithCancel(t.Context())
		start := func() error { cancel(); return nil }
		time.AfterFunc(guardRestartInterval/2, cancel)
		KeepGuard(ctx, c, start, &there, slog.New(slog.DiscardHandler))
		return there.Load()
	}
	if !guarded() {
		t.Error("the running watchdog process is not detected")
	}
	if err := os.Remove(guardLock(c)); err != nil {
		t.Fatal(err)
	}
	if guarded() {
		t.Error("a watchdog process is detected although none runs")
	}
}
