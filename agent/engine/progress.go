package engine

import (
	"fmt"
	"strings"
	"time"
)

// String formats a step as one line: "clone 45 % (1.2 of 2.6 GB, 110 MB/s, 13 s left)", or for a streaming mirror
// "catch-up 80 % (320 MB behind, 30 MB/s, 11 s left)".
func (p Progress) String() string {
	text := p.Step
	var more []string
	if p.Total > 0 {
		done := min(max(p.Done, 0), p.Total)
		text += fmt.Sprintf(" %d %%", int(float64(done)/float64(p.Total)*100))
		if p.Step == "attach" || p.Step == "catch-up" {
			more = append(more, Bytes(p.Total-done)+" behind")
		} else {
			_, _, unit := unitOf(p.Total)
			more = append(more, strings.TrimSuffix(formatBytesLike(done, p.Total), " "+unit)+" of "+Bytes(p.Total))
		}
		if p.Rate > 0 {
			more = append(more, Bytes(p.Rate)+"/s")
		}
		switch {
		case p.Left > 0:
			more = append(more, formatEstimate(p.Left)+" left")
		case p.Left < 0:
			more = append(more, "not catching up")
		}
	}
	if p.Detail != "" {
		more = append(more, p.Detail)
	}
	if len(more) > 0 {
		text += " (" + strings.Join(more, ", ") + ")"
	}
	return text
}

// Bytes formats a size in powers of 1000, such as "2.6 GB".
func Bytes(n int64) string { return formatBytesLike(n, n) }

// formatBytesLike formats n in the unit that suits like.
func formatBytesLike(n, like int64) string {
	size, digits, unit := unitOf(like)
	return fmt.Sprintf("%.*f %s", digits, float64(n)/float64(size), unit)
}

// unitOf returns the unit for a size and the number of decimals to show.
func unitOf(n int64) (size int64, digits int, unit string) {
	const base = 1000
	size = 1
	unit = "B"
	for _, next := range []string{"kB", "MB", "GB", "TB", "PB"} {
		if n < size*base {
			break
		}
		size = size * base
		unit = next
	}
	if size > 1 && n < 10*size {
		digits = 1
	}
	return size, digits, unit
}

// formatEstimate formats an estimated duration with low precision.
func formatEstimate(d time.Duration) string {
	switch {
	case d < time.Minute:
		return fmt.Sprintf("%d s", max(1, int(d.Round(time.Second)/time.Second)))
	case d < time.Hour:
		return fmt.Sprintf("%d min", int(d.Round(time.Minute)/time.Minute))
	default:
		return fmt.Sprintf("%.1f h", d.Hours())
	}
}
