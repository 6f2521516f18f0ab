package pair

import (
	"fmt"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
)

// Window is the weekly period in which the witness drills a pair automatically. The zero value disables such
// drills.
type Window struct {
	Degree   Degree
	Day      int // the weekday on which the window opens; 1 is Monday
	From, To int // minutes since midnight UTC; a To before From is on the next day
}

const (
	minutesOfDay = 24 * 60
	// minWindowMinutes leaves time for a pair that is not immediately ready for the drill.
	minWindowMinutes = 10
)

// validate returns what is wrong with the window, or "".
func (w Window) validate() string {
	switch {
	case w == (Window{}):
	case w.Degree != DegreeSwitchover && w.Degree != DegreePlug, w.Day < 1, w.Day > 7, w.From < 0, w.From >= minutesOfDay,
		w.To < 0, w.To >= minutesOfDay, w.period().Length() < minWindowMinutes*time.Minute:
		return fmt.Sprintf("drill window (%v) must start on one weekday and last at least %d minutes", w, minWindowMinutes)
	}
	return ""
}

func (w Window) period() protocol.Window {
	return protocol.Window{
		Days: []int{w.Day}, From: time.Duration(w.From) * time.Minute, To: time.Duration(w.To) * time.Minute,
	}
}

// String formats the window as operators enter it. The zero value is "off".
func (w Window) String() string {
	if w == (Window{}) {
		return "off"
	}
	day := enumName(protocol.Weekdays(), w.Day)
	return fmt.Sprintf("%s %02d:%02d-%02d:%02d", day, w.From/60, w.From%60, w.To/60, w.To%60)
}

// Opened returns when the window last opened, and whether it is still open at ms. Both times are Unix
// milliseconds.
func (w Window) Opened(ms int64) (int64, bool) { return w.period().Opened(ms) }
