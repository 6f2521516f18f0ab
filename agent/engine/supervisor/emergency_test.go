package supervisor_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/background"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
)

// recordCall returns a step function that records its call.
func recordCall(name string, err error) supervisor.Func[*[]string] {
	return func(_ context.Context, calls *[]string) error {
		*calls = append(*calls, name)
		return err
	}
}

func warningCodes(list []engine.Warning) string {
	var all []string
	for _, w := range list {
		all = append(all, w.Code)
	}
	return strings.Join(all, " ")
}

func TestRunAndCheck(t *testing.T) {
	errFull := errors.New("disk full")
	plan := supervisor.NewPlan(supervisor.Promote,
		supervisor.Required("first", recordCall("check 1", supervisor.WithRemedy(errFull, "free space")),
			recordCall("run 1", nil)),
		supervisor.Deferred("tidy", recordCall("tidy", errFull)),
		supervisor.Required("second", recordCall("check 2", nil), recordCall("run 2", errFull)),
		supervisor.Required("third", recordCall("check 3", errFull), recordCall("run 3", nil)),
	)
	var calls []string
	failed := plan.Check(t.Context(), &calls)
	if !slices.Equal(calls, []string{"check 1", "check 2", "check 3"}) ||
		warningCodes(failed) != "promote_first promote_third" {
		t.Fatalf("Check called %q and returned %+v", calls, failed)
	}
	if w := failed[0]; !strings.Contains(w.Text, "disk full") || w.Remedy != "free space" {
		t.Errorf("warning %+v", w)
	}
	calls = nil
	if err := plan.Run(t.Context(), &calls); !errors.Is(err, errFull) || !slices.Equal(calls, []string{"run 1", "run 2"}) {
		t.Errorf("Run called %q and returned %v", calls, err)
	}
}

func TestRequiredStepNeedsCheck(t *testing.T) {
	defer func() {
		if recover() == nil {
			t.Error("a required step was declared without a check")
		}
	}()
	supervisor.Required("unchecked", nil, recordCall("run", nil))
}

func TestWhatAFailedCheckBlocks(t *testing.T) {
	for path, want := range map[supervisor.Path][2]bool{
		supervisor.Promote: {true, true}, supervisor.Release: {true, false}, supervisor.HandOver: {false, true},
	} {
		if w := path.Failed("step", errors.New("no")); [2]bool{w.NotReady, w.BlocksSwitchover} != want ||
			(w.Severity == engine.SeverityCritical) != w.NotReady {
			t.Errorf("%s: %+v", path, w)
		}
	}
}

func TestDeferredStepsAreRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var fixed atomic.Bool
		var lastRuns atomic.Int32
		plan := supervisor.NewPlan(supervisor.Promote,
			supervisor.Deferred("hangs", func(ctx context.Context, _ int) error {
				if !fixed.Load() {
					<-ctx.Done()
				}
				return ctx.Err()
			}),
			supervisor.Deferred("last", func(context.Context, int) error { lastRuns.Add(1); return nil }),
		)
		done := make(chan struct{})
		go func() { defer close(done); plan.RunDeferred(t.Context(), 0) }()
		time.Sleep(5 * time.Minute)
		if list := plan.DeferredWarnings(); warningCodes(list) != "promote_hangs" || list[0].NotReady {
			t.Errorf("warnings %+v", list)
		}
		fixed.Store(true)
		<-done
		if list := plan.DeferredWarnings(); len(list) > 0 || lastRuns.Load() != 1 {
			t.Errorf("warnings %+v; the step after the one that hung ran %d times", list, lastRuns.Load())
		}
	})
}

// TestMonitor: only a fresh result for the present subject is ready, and a hanging check shows within five seconds.
func TestMonitor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m supervisor.Monitor
		var hangs, slow, fails atomic.Bool
		poll := func(subject string) []engine.Warning {
			defer synctest.Wait()
			return m.Warnings(t.Context(), subject, new(background.Tasks).Until(nil),
				func(ctx context.Context) []engine.Warning {
					if slow.Load() {
						time.Sleep(2300 * time.Millisecond) // a busy disk is no failure
					}
					if hangs.Load() {
						<-ctx.Done() // and claims, too late, that all is well
					}
					if fails.Load() {
						return []engine.Warning{supervisor.Promote.Failed("step", errors.New("no"))}
					}
					return nil
				})
		}
		after := func(d time.Duration, subject, want string) {
			t.Helper()
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
				poll(subject)
			}
			list := poll(subject)
			if warningCodes(list) != want || len(list) > 0 && !list[0].NotReady {
				t.Errorf("%s: got %s, want %q", subject, fmt.Sprint(list), want)
			}
		}
		after(0, "mirror", "checks_pending")
		after(0, "mirror", "")
		after(0, "primary", "checks_pending")
		after(time.Minute, "primary", "")
		fails.Store(true)
		after(2200*time.Millisecond, "primary", "promote_step")
		fails.Store(false)
		after(2200*time.Millisecond, "primary", "")
		slow.Store(true)
		for range 20 {
			after(400*time.Millisecond, "primary", "")
		}
		slow.Store(false)
		after(3*time.Second, "primary", "")
		hangs.Store(true)
		after(4800*time.Millisecond, "primary", "checks_stale")
		after(time.Minute, "primary", "checks_stale")
		hangs.Store(false)
		after(11*time.Second, "primary", "")
	})
}
