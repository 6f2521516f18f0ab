package rpc

import (
	"testing"
	"time"
)

// TestLateness: newcomers wait while answers are late on the average, and not because of one, nor for ever.
func TestLateness(t *testing.T) {
	var l lateness
	now := time.Minute
	answers := func(n int, after time.Duration) {
		for range n {
			now += time.Millisecond
			l.answered(now-after, now)
		}
	}
	for _, step := range []struct {
		what  string
		n     int
		after time.Duration
		late  bool
	}{
		{"in time", 100, 20 * time.Millisecond, false},
		{"one was held up", 1, 2 * time.Second, false},
		{"all are late", 100, 400 * time.Millisecond, true},
		{"in time again", 100, 20 * time.Millisecond, false},
		{"late once more", 100, time.Second, true},
	} {
		answers(step.n, step.after)
		if l.by(now) >= lateAnswers != step.late {
			t.Errorf("%s: late is %t", step.what, !step.late)
		}
	}
	if l.by(now+time.Second) > 0 {
		t.Error("late, though nobody has been answered for a second")
	}
	l.asked(now)
	if l.by(now+time.Second) != time.Second || l.by(now+time.Minute) > 0 {
		t.Error("an answer that does not come at all is to count as late after a second, and not for ever")
	}
}
