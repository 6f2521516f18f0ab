package view

import (
	"fmt"
	"slices"
	"strings"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func weekdays() []string { return []string{"mon", "tue", "wed", "thu", "fri", "sat", "sun"} }

// ParseWindow parses a weekly drill window such as "sat 02:00-04:00" (UTC), or "off".
func ParseWindow(text string, degree witnessv1.DrillDegree) (*witnessv1.DrillWindow, error) {
	words := strings.Fields(strings.ToLower(text))
	if len(words) == 1 && words[0] == "off" {
		return &witnessv1.DrillWindow{}, nil
	}
	if len(words) == 2 {
		from, to, _ := strings.Cut(words[1], "-")
		opens, wrong := time.Parse("15:04", from)
		closes, wrongToo := time.Parse("15:04", to)
		if day := slices.Index(weekdays(), words[0]); day >= 0 && wrong == nil && wrongToo == nil {
			return &witnessv1.DrillWindow{Degree: degree, Day: uint32(day + 1), From: minuteOfDay(opens),
				To: minuteOfDay(closes)}, nil
		}
	}
	return nil, fmt.Errorf("%q is not a weekly window: use the form \"sat 02:00-04:00\" (UTC), or off", text)
}

func minuteOfDay(t time.Time) uint32 { return uint32(t.Hour()*60 + t.Minute()) }

// Window formats a weekly drill window.
func Window(w *witnessv1.DrillWindow) string {
	day := int(w.GetDay())
	if day < 1 || day > len(weekdays()) {
		return "off"
	}
	kind := "switchover"
	if w.GetDegree() == witnessv1.DrillDegree_DRILL_DEGREE_PLUG {
		kind = "pull the plug"
	}
	return fmt.Sprintf("%s %02d:%02d-%02d:%02d UTC (%s)", weekdays()[day-1], w.GetFrom()/60, w.GetFrom()%60, w.GetTo()/60,
		w.GetTo()%60, kind)
}
