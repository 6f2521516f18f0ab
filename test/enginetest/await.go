package enginetest

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

// EventTimeout is long enough for any expected event, even on a busy machine.
const EventTimeout = time.Minute

// Eventually calls try until it returns nil, and fails the test after EventTimeout.
func Eventually(t testing.TB, what string, try func() error) {
	t.Helper()
	var err error
	for deadline := time.Now().Add(EventTimeout); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		if err = try(); err == nil {
			return
		}
	}
	t.Fatalf("%s: not within %v: %v", what, EventTimeout, err)
}

// AwaitState returns the first state of an engine for which reached is true.
func AwaitState(t testing.TB, e engine.Engine, what string, reached func(engine.State) bool) (state engine.State) {
	t.Helper()
	Eventually(t, what, func() (err error) {
		ctx, cancel := context.WithTimeout(t.Context(), EventTimeout)
		t.Cleanup(cancel)
		if state, err = e.Observe(ctx); err == nil && !reached(state) {
			err = fmt.Errorf("%+v", state)
		}
		return err
	})
	return state
}
