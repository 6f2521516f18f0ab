package repair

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
	damaged := func(change func(n int, a *Attempt)) func(int) Attempt {
		return func(n int) Attempt {
			a := Attempt{CopyAtFault: true, MayRecover: true, MayClone: true}
			change(n, &a)
			return a
		}
	}
	for _, c := range []struct {
		name     string
		interval time.Duration
		attempt  func(n int) Attempt
		want     []Rung
	}{
		{"an unknown fault climbs every rung", 5 * time.Second, damaged(func(int, *Attempt) {}),
			[]Rung{Resume, Resume, Recover, Recover, Recover, Clone, Clone}},
		{"quick attempts wait for the time", time.Second, damaged(func(int, *Attempt) {}),
			append(make([]Rung, 10), Recover)},
		{"slow attempts wait for the count", time.Hour, damaged(func(_ int, a *Attempt) { a.MayRecover = false }),
			[]Rung{Resume, Resume, Clone}},
		{"a replay of hours is left alone", time.Hour, damaged(func(n int, a *Attempt) { a.Reached = uint64(n) }),
			make([]Rung, 9)},
		{"so is one large transaction", time.Hour, damaged(func(_ int, a *Attempt) { a.Working = true }),
			make([]Rung, 9)},
		{"replaying the same changes is no progress", time.Hour,
			damaged(func(n int, a *Attempt) { a.Reached = uint64(100 - n%2) }), []Rung{Resume, Resume, Recover}},
		{"a known cause shortens the way", time.Second, damaged(func(_ int, a *Attempt) { a.Needs = Clone }),
			[]Rung{Clone}},
		{"a recovery that does not help is left", 5 * time.Second, damaged(func(_ int, a *Attempt) { a.Needs = Recover }),
			[]Rung{Recover, Recover, Recover, Clone}},
		{"a second clone is the operator's", time.Second,
			damaged(func(_ int, a *Attempt) { a.Needs, a.MayClone = Clone, false }), []Rung{Operator, Operator}},
		{"a bad setting is never cloned", time.Hour, damaged(func(_ int, a *Attempt) { a.CopyAtFault = false }),
			[]Rung{Resume, Resume, Operator, Operator, Operator, Operator, Operator}},
		{"its fix starts from the bottom", time.Hour, damaged(func(n int, a *Attempt) { a.CopyAtFault = n > 5 }),
			[]Rung{Resume, Resume, Operator, Operator, Operator, Operator, Resume, Resume, Recover}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var ladder Ladder
			var got []Rung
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
		var ladder Ladder
		var a Attempt
		now := start
		for range rapid.IntRange(1, 20).Draw(t, "attempts") {
			flag := func(name string) bool { return rapid.Bool().Draw(t, name) }
			now = now.Add(time.Duration(rapid.IntRange(0, 20).Draw(t, "seconds")) * time.Second)
			a = Attempt{
				Ended: now, Reached: rapid.Uint64Range(0, 3).Draw(t, "reached"), Working: flag("working"),
				CopyAtFault: flag("copy at fault"), MayRecover: flag("may recover"), MayClone: flag("may clone"),
				Needs: Rung(rapid.IntRange(0, int(Clone)).Draw(t, "needs")),
			}
			switch rung := ladder.Climb(a); {
			case rung == Clone && (!a.CopyAtFault || !a.MayClone), rung == Recover && (!a.CopyAtFault || !a.MayRecover):
				t.Fatalf("rung %d after %+v", rung, a)
			case rung != Resume && a.Working && a.Needs == Resume:
				t.Fatalf("rung %d for a server that works", rung)
			}
		}
		a.Working = false
		var last Rung
		for range 2 * budgetAttempts {
			a.Ended = a.Ended.Add(budgetTime)
			last = ladder.Climb(a)
		}
		if last < Clone {
			t.Fatalf("still on rung %d", last)
		}
	})
}

func TestAskOperator(t *testing.T) {
	cause := errors.New("cause")
	for atFault, want := range map[bool]error{true: engine.ErrNeedsClone, false: ErrBlocked} {
		if err := (Attempt{CopyAtFault: atFault}).AskOperator(cause); !errors.Is(err, want) || !errors.Is(err, cause) {
			t.Errorf("copy at fault %v: %v", atFault, err)
		}
	}
}
