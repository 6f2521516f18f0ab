package pair_test

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// A report from just after a promotion may describe the time when its host was the primary.
func TestFormerPrimaryIsNoSecondWriterAtFirst(t *testing.T) {
	l := armedLeader(t)
	if refusal := l.applyCommand(pair.Promote{To: "b", Procedure: "p", Cause: "a is lost"}); refusal != nil {
		t.Fatal(refusal)
	}
	for _, want := range []pair.HostID{"", "a"} {
		for _, h := range []pair.HostID{"a", "b"} {
			l.sendReport(h, func(r *pair.Report) { r.Serving = true })
		}
		if c := pair.ConditionOf(l.r, l.w, l.now, nil); c.SecondWriter != want {
			t.Errorf("the second writer is %q, want %q", c.SecondWriter, want)
		}
		l.after(10 * time.Second)
	}
}
