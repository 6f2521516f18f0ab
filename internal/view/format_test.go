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

func TestShortenDurations(t *testing.T) {
	for text, want := range map[string]string{
		"not reported for 1m39.83s (limit 3s)": "not reported for 1m40s (limit 3s)",
		"at most 1h0m30s, or 1m0.4s.":          "at most 1h0m30s, or 1m1s.",
		"on 5m0s-db and 1m0s.example":          "on 5m0s-db and 1m0s.example",
		"5m0s, then (1h0m0s)":                  "5m, then (1h)",
		"340ms, 3.24s and 2m04s":               "340ms, 3.24s and 2m04s",
		"db-1m0s --wait=5m0s 1m0start 1m..s":   "db-1m0s --wait=5m0s 1m0start 1m..s",
	} {
		if got := view.ShortenDurations(text); got != want {
			t.Errorf("%q became %q, want %q", text, got, want)
		}
	}
}
