package admission

import "time"

// now orders connections by their age. That it stands still while the machine sleeps does no harm: nobody comes then.
func now() time.Time { return time.Now() }
