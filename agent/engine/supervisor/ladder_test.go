package supervisor

import (
	"errors"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/witnessd/witnessd/agent/engine"
)

var start = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

func TestClimb(t *testing.T) {
	damaged := func(change func(n int, a *RepairAttempt)) func(int) RepairAttempt {
		return func(n int) RepairAttempt {
			a := RepairAttempt{CopyAtFault: true, MayRecover: true, MayClone: true}
			change(n, &a)
			return a
		}
	}
	for _, c := range []struct {
		name     string
		interval time.Duration
		attempt  func(n int) RepairAttempt
		want     []RepairStep
	}{
		{"an unknown fault climbs every rung", 5 * time.Second, damaged(func(int, *RepairAttempt) {}),
			[]RepairStep{RepairResume, RepairResume, RepairRecover, RepairRecover, RepairRecover, RepairClone, RepairClone}},
		{"quick attempts wait for the time", time.Second, damaged(func(int, *RepairAttempt) {}),
			append(make([]RepairStep, 10), RepairRecover)},
		{"slow attempts wait for the count", time.Hour, damaged(func(_ int, a *RepairAttempt) { a.MayRecover = false }),
			[]RepairStep{RepairResume, RepairResume, RepairClone}},
		{"a replay of hours is left alone", time.Hour, damaged(func(n int, a *RepairAttempt) { a.Reached = uint64(n) }),
			make([]RepairStep, 9)},
		{"so is one large transaction", time.Hour, damaged(func(_ int, a *RepairAttempt) { a.Working = true }),
			make([]RepairStep, 9)},
		{"replaying the same changes is no progress", time.Hour,
			damaged(func(n int, a *RepairAttempt) { a.Reached = uint64(100 - n%2) }), []RepairStep{RepairResume, RepairResume, RepairRecover}},
		{"a known cause shortens the way", time.Second, damaged(func(_ int, a *RepairAttempt) { a.Needs = RepairClone }),
			[]RepairStep{RepairClone}},
		{"a recovery that does not help is left", 5 * time.Second, damaged(func(_ int, a *RepairAttempt) { a.Needs = RepairRecover }),
			[]RepairStep{RepairRecover, RepairRecover, RepairRecover, RepairClone}},
		{"a second clone is the operator's", time.Second,
			damaged(func(_ int, a *RepairAttempt) { a.Needs, a.MayClone = RepairClone, false }), []RepairStep{RepairOperator, RepairOperator}},
		{"a bad setting is never cloned", time.Hour, damaged(func(_ int, a *RepairAttempt) { a.CopyAtFault = false }),
			[]RepairStep{RepairResume, RepairResume, RepairOperator, RepairOperator, RepairOperator, RepairOperator, RepairOperator}},
		{"its fix starts from the bottom", time.Hour, damaged(func(n int, a *RepairAttempt) { a.CopyAtFault = n > 5 }),
			[]RepairStep{RepairResume, RepairResume, RepairOperator, RepairOperator, RepairOperator, RepairOperator, RepairResume, RepairResume, RepairRecover}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var ladder RepairLadder
			var got []RepairStep
			for n := range c.want {
				a := c.attempt(n)
				a.Ended = start.Add(time.Duration(n) * c.interval)
				got = append(got, ladder.Climb(a))
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("got %v, want %v", got, c.want)
			}
		})
	}
}

// TestClimbGuarantees: after any history, a repair needs its evidence, and a lasting failure ends on a last rung.
func TestClimbGuarantees(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var ladder RepairLadder
		var a RepairAttempt
		now := start
		for range rapid.IntRange(1, 20).Draw(t, "attempts") {
			flag := func(name string) bool { return rapid.Bool().Draw(t, name) }
			now = now.Add(time.Duration(rapid.IntRange(0, 20).Draw(t, "seconds")) * time.Second)
			a = RepairAttempt{
				Ended: now, Reached: rapid.Uint64Range(0, 3).Draw(t, "reached"), Working: flag("working"),
				CopyAtFault: flag("copy at fault"), MayRecover: flag("may recover"), MayClone: flag("may clone"),
				Needs: RepairStep(rapid.IntRange(0, int(RepairClone)).Draw(t, "needs")),
			}
			switch rung := ladder.Climb(a); {
			case rung == RepairClone && (!a.CopyAtFault || !a.MayClone), rung == RepairRecover && (!a.CopyAtFault || !a.MayRecover):
				t.Fatalf("rung %d after %+v", rung, a)
			case rung != RepairResume && a.Working && a.Needs == RepairResume:
				t.Fatalf("rung %d for a server that works", rung)
			}
		}
		a.Working = false
		var last RepairStep
		for range 2 * budgetAttempts {
			a.Ended = a.Ended.Add(budgetTime)
			last = ladder.Climb(a)
		}
		if last < RepairClone {
			t.Fatalf("still on rung %d", last)
		}
	})
}

func TestAskOperator(t *testing.T) {
	cause := errors.New("cause")
	for atFault, want := range map[bool]error{true: engine.ErrNeedsClone, false: ErrRepairBlocked} {
		if err := (RepairAttempt{CopyAtFault: atFault}).AskOperator(cause); !errors.Is(err, want) || !errors.Is(err, cause) {
			t.Errorf("copy at fault %v: %v", atFault, err)
		}
	}
}
