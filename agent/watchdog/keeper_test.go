package watchdog

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

// fakeProcesses starts watchdog processes that only echo.
type fakeProcesses struct {
	mu      sync.Mutex
	err     error // of a start
	hangs   bool  // a new process neither reads nor answers
	exit    func()
	started int
	killed  int
}

func (f *fakeProcesses) start() (Process, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err != nil {
		return Process{}, f.err
	}
	f.started++
	output, input := io.Pipe()
	if f.hangs {
		output, _ = io.Pipe()
	}
	f.exit = func() { _ = input.Close() }
	return Process{Input: input, Output: output, Kill: func() { f.set(func() { f.killed++ }) }}, nil
}

func (f *fakeProcesses) set(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

func TestKeeper(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f fakeProcesses
		k := NewKeeper(f.start, func() lease.Instant { return 1 }, slog.New(slog.DiscardHandler))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go k.Run(ctx)
		want := func(when string, after time.Duration, started int, running bool, problem string) {
			t.Helper()
			time.Sleep(after)
			synctest.Wait()
			got, text := k.Status(), ""
			if got.Err != nil {
				text = got.Err.Error()
			}
			f.set(func() {
				if f.started != started || got.Running != running || (text == "") != (problem == "") || !strings.Contains(text, problem) {
					t.Errorf("%s: %d starts and %+v, want %d, running %t and %q", when, f.started, got, started, running, problem)
				}
			})
		}
		want("not required", time.Minute, 0, false, "")
		k.SetRequired(true)
		want("required", 0, 1, true, "")
		want("a minute later", time.Minute, 1, true, "")

		f.set(func() { f.exit() })
		want("killed", 0, 2, true, "")
		f.set(func() { f.exit() })
		want("killed again at once", 0, 2, false, "has exited")
		want("replaced, but not proven", restartDelay, 3, false, "has exited")
		want("proven", time.Second, 3, true, "")

		f.set(func() { f.hangs = true; f.exit() })
		want("starting", time.Second, 4, false, "")
		want("hung", 2500*time.Millisecond, 4, false, "does not respond")
		f.set(func() { f.hangs, f.err = false, errors.New("no memory") })
		want("cannot start", time.Minute, 4, false, "no memory")
		f.set(func() { f.err = nil })
		want("can start again", 3*time.Second, 5, true, "")

		f.set(func() { f.killed = 0 })
		k.SetRequired(false)
		want("no longer required", 0, 5, false, "")
		k.SetRequired(true)
		want("required again", 0, 6, true, "")
		cancel()
		synctest.Wait()
		if f.killed != 1 {
			t.Errorf("%d processes were killed, want 1: the last must outlive its agent", f.killed)
		}
	})
}
