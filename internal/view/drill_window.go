package view

import (
	"fmt"
	"strings"

	"github.com/witnessd/witnessd/internal/protocol"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// ParseWindow parses a weekly drill window such as "sat 02:00-04:00" (UTC), or "off".
func ParseWindow(text string, degree witnessv1.DrillDegree) (*witnessv1.DrillWindow, error) {
	plain := strings.Join(strings.Fields(text), " ")
	if strings.EqualFold(plain, "off") {
		return &witnessv1.DrillWindow{}, nil
	}
	w, ok := protocol.ParseWindow(plain)
	if !ok || len(w.Days) != 1 {
		return nil, fmt.Errorf("%q is not a weekly window: use the form \"sat 02:00-04:00\" (UTC), or off", text)
	}
	return &witnessv1.DrillWindow{
		Degree: degree, Day: uint32(w.Days[0]), From: uint32(w.From.Minutes()), To: uint32(w.To.Minutes()),
	}, nil
}

// Window formats a weekly drill window.
func Window(w *witnessv1.DrillWindow) string {
	day := int(w.GetDay())
	if day < 1 || day > len(protocol.Weekdays()) {
		return "off"
	}
	kind := "switchover"
	if w.GetDegree() == witnessv1.DrillDegree_DRILL_DEGREE_PLUG {
		kind = "pull the plug"
	}
	return fmt.Sprintf("%s %02d:%02d-%02d:%02d UTC (%s)", protocol.Weekdays()[day-1], w.GetFrom()/60, w.GetFrom()%60,
		w.GetTo()/60, w.GetTo()%60, kind)
}
