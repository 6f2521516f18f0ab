package cli

import (
	"errors"
	"strings"
	"time"
)

// This file reads the start time of a scheduled operation from the command line.

// parseStartTime reads a delay ("+2h"), the next occurrence of a time of day ("02:00"), or a date and time with an
// optional offset ("2027-01-09 02:00", "2027-01-09T02:00:00Z"). The default time zone is that of now.
func parseStartTime(text string, now time.Time) (time.Time, error) {
	if delay, err := time.ParseDuration(text); err == nil && strings.HasPrefix(text, "+") {
		return now.Add(delay), nil
	}
	if _, err := time.Parse("15:04", text); err == nil {
		if today, err := parseStartTime(now.Format(time.DateOnly+" ")+text, now); err == nil && today.After(now) {
			return today, nil
		}
		text = now.AddDate(0, 0, 1).Format(time.DateOnly+" ") + text
	}
	for _, clock := range []string{"15:04", "15:04:05", "15:04Z07:00", "15:04:05Z07:00"} {
		at, err := time.ParseInLocation(time.DateOnly+"T"+clock, strings.Replace(text, " ", "T", 1), now.Location())
		if err == nil {
			return at, nil
		}
	}
	return time.Time{}, errors.New(`use a form such as 02:00, "2027-01-09 02:00", 2027-01-09T02:00Z or +2h`)
}
