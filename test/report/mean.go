package report

import "math"

// EstimateMean returns the mean of at least two samples, and half the width of its 95 % confidence interval.
func EstimateMean(samples []float64) (mean, margin float64) {
	n, squares := float64(len(samples)), 0.0
	for _, s := range samples {
		mean += s / n
	}
	for _, s := range samples {
		squares += (s - mean) * (s - mean)
	}
	t := 1.96 + 2.4/(n-1) + 3.2/(n-1)/(n-1) // Student's t, within 1 % from five samples on
	if few := []float64{12.71, 4.30, 3.18}; len(samples)-2 < len(few) {
		t = few[len(samples)-2]
	}
	return mean, t * math.Sqrt(squares/(n-1)/n)
}
