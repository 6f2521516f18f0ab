package clock_test

import (
	"math"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// An alarm does not fire early, fires immediately for a past instant, and uses its latest setting.
func TestAlarm(t *testing.T) {
	a := clock.NewAlarm[time.Duration]()
	defer a.Stop()
	a.Set(math.MaxInt64)
	a.Set(clock.Boot[time.Duration]() + time.Hour)
	at := clock.Boot[time.Duration]() + 20*time.Millisecond
	a.Set(at)
	<-a.Rings()
	if now := clock.Boot[time.Duration](); now < at {
		t.Errorf("fired %v early", at-now)
	}
	for _, past := range []time.Duration{0, time.Hour} {
		a.Set(clock.Boot[time.Duration]() - past)
		<-a.Rings()
	}
	a.Set(0)
	<-a.Rings()
}
