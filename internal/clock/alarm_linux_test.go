package clock_test

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/internal/clock"
)

// An alarm does not fire early, fires immediately for a past instant, and uses its latest setting.
func TestAlarm(t *testing.T) {
	a := clock.NewAlarm[hold.Instant]()
	defer a.Stop()
	a.Set(hold.Never)
	a.Set(clock.Boot[hold.Instant]().Add(time.Hour))
	at := clock.Boot[hold.Instant]().Add(20 * time.Millisecond)
	a.Set(at)
	<-a.Rings()
	if now := clock.Boot[hold.Instant](); now < at {
		t.Errorf("fired %v early", at.Sub(now))
	}
	for _, past := range []time.Duration{0, time.Hour} {
		a.Set(clock.Boot[hold.Instant]().Add(-past))
		<-a.Rings()
	}
	a.Set(0)
	<-a.Rings()
}
