package view_test

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/view"
)

func TestDurationOmitsZeroUnits(t *testing.T) {
	for d, want := range map[time.Duration]string{5 * time.Minute: "5m", time.Hour: "1h", 72 * time.Hour: "3d"} {
		if got := view.Duration(d); got != want {
			t.Errorf("Duration(%v) = %s, want %s", d, got, want)
		}
	}
}
