//go:build linux

package demo

import (
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/demo/kv"
	"github.com/witnessd/witnessd/test/testenv"
)

// After Fence returns, no commit is acknowledged, although several clients commit continuously. Responses that
// were received but not yet read do not count: each client records the time before a request, and requests sent
// after the fence must fail.
func TestFenceEndsService(t *testing.T) {
	h := newPrimary(t)
	h.must(h.ReleaseCommits(h.ctx()))
	var fenced atomic.Bool
	var commits atomic.Int64
	done := make(chan error)
	const clients = 4
	for i := range clients {
		c := dialClient(t, h)
		go func() {
			for {
				asked := fenced.Load()
				err := c.setKey(fmt.Sprintf("key%d", i))
				if err == nil && asked {
					err = errors.New("acknowledged a commit that was sent after the fence")
				}
				if err != nil {
					done <- err
					return
				}
				commits.Add(1)
			}
		}()
	}
	waitFor(t, func() bool { return commits.Load() > 200 })
	h.must(h.Fence(h.ctx()))
	fenced.Store(true)
	for range clients {
		if err := <-done; !errors.Is(err, errCut) {
			t.Error(err)
		}
	}
	h.expectNoExit()
	if s := h.observeState(); s.Running {
		t.Errorf("after the fence: %+v", s)
	}
	startByHand(t, h.cfg)
	if s := h.waitUntil("it runs", func(s engine.State) bool { return s.Running }); s.Role != engine.RoleMirror {
		t.Errorf("started after the fence: %+v", s)
	}
}

func waitFor(t *testing.T, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(defaultTimeout); !ok(); {
		if time.Now().After(deadline) {
			t.Fatal("timed out")
		}
		time.Sleep(time.Millisecond)
	}
}

// For a frozen process, Observe fails in time and Fence still kills it.
func TestFrozenProcess(t *testing.T) {
	h := newPrimary(t)
	testenv.Freeze(t, h.runningPID())
	ctx := shorter(h.ctx(), t, 100*time.Millisecond)
	if s, err := h.Observe(ctx); err == nil || ctx.Err() == nil {
		t.Errorf("observed a frozen process: %+v", s)
	}
	h.must(h.Fence(h.ctx()))
	h.expectNoExit()
}

// Fence also finds a process that was started manually since the last health check.
func TestFenceFindsManuallyStartedProcess(t *testing.T) {
	h := newPrimary(t)
	h.must(h.Stop(h.ctx()))
	cmd := startByHand(t, h.cfg)
	waitFor(t, func() bool { return listenerPID(h.socketPath()) != 0 })
	h.must(h.Fence(h.ctx()))
	if err := cmd.Wait(); err == nil {
		t.Error("it exited by itself")
	}
	h.expectNoExit()
}

// Fence cancels the running call.
func TestFenceCancelsCalls(t *testing.T) {
	a, b := newPair(t)
	a.must(a.Stop(a.ctx()))
	b.must(b.Stop(b.ctx()))
	attaching, result := make(chan struct{}), make(chan error, 1)
	reported := false
	go func() {
		result <- b.Follow(b.ctx(), a.asPeer(), func(engine.Progress) {
			if !reported {
				reported = true
				close(attaching) // From here on Follow waits for a missing primary.
			}
		})
	}()
	<-attaching
	b.must(b.Fence(b.ctx()))
	if err := <-result; !errors.Is(err, engine.ErrFenced) {
		t.Errorf("follow: %v", err)
	}
	if s := b.observeState(); s.Running {
		t.Errorf("after the fence: %+v", s)
	}
	b.expectNoExit()
}

// onWrite calls a function for each line of a log.
type onWrite func()

func (f onWrite) Write(line []byte) (int, error) {
	f()
	return len(line), nil
}

func TestPromotionDuringFence(t *testing.T) {
	h := newHost(t)
	var err error
	h.log = slog.New(slog.NewTextHandler(onWrite(func() { // Fence logs before it returns.
		err = h.Promote(h.ctx(), engine.Peer{Pair: "sales"})
	}), nil))
	h.must(h.Fence(h.ctx()))
	if !errors.Is(err, engine.ErrFenced) {
		t.Errorf("promote: %v", err)
	}
}

// A promotion that a fence interrupts at any point leaves no process running.
func TestFenceDuringPromotion(t *testing.T) {
	h := newHost(t)
	if _, err := kv.Init(h.cfg.DataDir); err != nil {
		t.Fatal(err)
	}
	cut := 0
	for i := 0; i < 20 || cut == 0 && i < 1000; i++ { // On a busy machine, a whole sweep can miss.
		result := make(chan error, 1)
		go func() { result <- h.Promote(h.ctx(), engine.Peer{Pair: "sales"}) }()
		<-time.After(time.Duration(i%20) * time.Millisecond) // Sweep the delay across the startup and beyond.
		h.must(h.Fence(h.ctx()))
		err := <-result
		switch {
		case errors.Is(err, engine.ErrFenced):
			cut++
			h.waitUntil("it is gone", func(s engine.State) bool { return !s.Running })
		case err != nil:
			t.Fatalf("promote: %v", err)
		default: // It was done before the fence, or begun after it.
			h.must(h.Fence(h.ctx()))
		}
	}
	if cut == 0 {
		t.Error("no promotion was interrupted")
	}
	h.expectNoExit()
}
