package report

import (
	"math"
	"testing"
)

func TestEstimateMean(t *testing.T) {
	if mean, margin := EstimateMean([]float64{1, 2, 3, 4, 5}); math.Abs(mean-3) > 1e-9 || math.Abs(margin-1.963) > 0.02 {
		t.Errorf("got %v ± %v, want 3 ± 1.963", mean, margin)
	}
}
