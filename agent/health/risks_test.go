package health

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/warning"
)

func TestFindingIsARiskOnceItLasts(t *testing.T) {
	var filter riskFilter
	for _, step := range []struct {
		at            time.Duration
		present, want bool
	}{
		{1, true, false}, {riskDelay - 1, false, false}, // it passes, so the delay starts over
		{riskDelay + 1, true, false}, {2 * riskDelay, true, false}, {2*riskDelay + 1, true, true},
	} {
		var present []warning.Finding
		if step.present {
			present = []warning.Finding{{Warning: warning.VirtualIPFailed.With("it is missing", "")}}
		}
		if got := filter.selectLasting(present, riskDelay, lease.Instant(step.at)); (len(got) == 1) != step.want {
			t.Errorf("at %v: got %v, want a risk: %t", step.at, got, step.want)
		}
	}
}
