package protocol

import (
	"slices"
	"strings"
	"time"
)

// This file reads the recurring periods in which drills and failbacks may start. It is pure.

const day = 24 * time.Hour

// Window is a recurring period in UTC. The zero value is never open.
type Window struct {
	Days     []int         // on which it opens; 1 is Monday
	From, To time.Duration // since midnight; a To before From is on the next day
}

// Weekdays returns the names of the days, from Monday.
func Weekdays() []string { return []string{"mon", "tue", "wed", "thu", "fri", "sat", "sun"} }

// ParseWindow reads a text such as "daily 02:00-04:00" or "sat,sun 22:00-02:00". Pairs store such texts, so it must
// accept none that an earlier release cannot read.
func ParseWindow(text string) (w Window, ok bool) {
	days, hours, _ := strings.Cut(strings.ToLower(text), " ")
	if days == "daily" {
		days = strings.Join(Weekdays(), ",")
	}
	for name := range strings.SplitSeq(days, ",") {
		n := slices.Index(Weekdays(), name) + 1
		if n == 0 || slices.Contains(w.Days, n) {
			return Window{}, false
		}
		w.Days = append(w.Days, n)
	}
	from, to, _ := strings.Cut(hours, "-")
	opens, fromErr := time.Parse("15:04", from)
	closes, toErr := time.Parse("15:04", to)
	if fromErr != nil || toErr != nil {
		return Window{}, false
	}
	w.From, w.To = opens.Sub(opens.Truncate(day)), closes.Sub(closes.Truncate(day))
	return w, true
}

// Length returns how long the window stays open.
func (w Window) Length() time.Duration { return (w.To - w.From + day) % day }

// Opened returns when the window last opened, and whether it is still open at ms. Both times are Unix milliseconds.
func (w Window) Opened(ms int64) (since int64, open bool) {
	now := time.UnixMilli(ms).UTC()
	start := now.Add(-w.From).Truncate(day).Add(w.From)
	for range 7 {
		if slices.Contains(w.Days, (int(start.Weekday())+6)%7+1) {
			return start.UnixMilli(), now.Sub(start) < w.Length()
		}
		start = start.Add(-day)
	}
	return 0, false
}
