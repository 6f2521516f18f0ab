package console

import "time"

// now is for how long ago something came; what is shown has the time of the witness.
func now() time.Time { return time.Now() }
