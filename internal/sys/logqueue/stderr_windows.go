package logqueue

import (
	"io"
	"os"
)

// guardStderr changes nothing: a Windows service has no standard error, and logs to the event log.
func guardStderr() (out io.Writer, onBlocked func(bool)) { return os.Stderr, nil }
