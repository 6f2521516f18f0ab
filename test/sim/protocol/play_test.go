package protocol

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// scenario is a test case that begins with an armed pair.
type scenario struct {
	name string
	run  func(t *testing.T, w *world)
}

func runScenarios(t *testing.T, scenarios []scenario) {
	t.Helper()
	for _, s := range scenarios {
		t.Run(s.name, func(t *testing.T) { s.run(t, armedWorld(t)) })
	}
}

// newTracedWorld returns a world whose trace is printed if the test fails.
func newTracedWorld(t *testing.T) *world {
	t.Helper()
	w := newWorld()
	t.Cleanup(func() {
		if len(w.faults)+len(w.stalls) > 0 {
			t.Errorf("violations: %v; failures of progress: %v", w.faults, w.stalls)
		}
		if t.Failed() {
			t.Logf("trace:\n%s", w)
		}
	})
	return w
}

// armedWorld runs a new world until the pair is armed.
func armedWorld(t *testing.T) *world {
	t.Helper()
	w := newTracedWorld(t)
	if !w.runUntil(15*time.Second, func() bool { return w.record.Armed() }) {
		t.Fatal("pair did not arm")
	}
	w.run(2 * time.Second)
	return w
}

// mustSubmit submits a request that must be accepted.
func (w *world) mustSubmit(t *testing.T, req pair.AdminRequest) {
	t.Helper()
	if r := w.submitRequest(req); r != nil {
		t.Fatalf("%T refused: %v", req, r)
	}
}

// mustRefuse submits a request that must be refused for the given reason, with the advice in its remedy.
func (w *world) mustRefuse(t *testing.T, req pair.AdminRequest, reason pair.Reason, advice ...string) {
	t.Helper()
	r := w.submitRequest(req)
	if r == nil || r.Reason != reason {
		t.Errorf("%T: %v, want reason %s", req, r, reason)
		return
	}
	for _, text := range advice {
		if !strings.Contains(r.Do, text) {
			t.Errorf("%T: the remedy %q lacks %q", req, r.Do, text)
		}
	}
}

func (w *world) armedAgain(t *testing.T) {
	t.Helper()
	if !w.runUntil(30*time.Second, func() bool { return w.record.Armed() && w.record.Procedure == nil }) {
		t.Error("pair is not armed again")
	}
	w.run(5 * time.Second)
	if !w.record.Armed() {
		t.Error("pair did not stay armed")
	}
	if lost := w.missingWrites(w.primary().db); len(lost) > 0 {
		t.Errorf("%d acknowledged writes are lost", len(lost))
	}
}

func (w *world) servedBy(t *testing.T, host string, from, limit time.Duration) {
	t.Helper()
	at := w.firstAck(host, from)
	switch {
	case at < 0:
		t.Errorf("%s has acknowledged no write since %v", host, from)
	case at-from > limit:
		t.Errorf("%s acknowledged its first write %v after %v, limit %v", host, at-from, from, limit)
	}
}

// wantSteady checks that clients could write all the time since from, and that the epoch is the same.
func (w *world) wantSteady(t *testing.T, from time.Duration, epoch protocol.Epoch) {
	t.Helper()
	if gap := w.longestGap(from); gap > 50*time.Millisecond || w.record.Epoch != epoch {
		t.Errorf("longest time without a write %v, epoch %d, want 50ms and %d", gap, w.record.Epoch, epoch)
	}
}
