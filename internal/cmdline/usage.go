package cmdline

import "fmt"

// This file defines the error that makes witnessctl exit with code 2.

// UsageError is an invalid command line or configuration. Remedy is optional.
type UsageError struct{ Text, Remedy string }

// Error returns the text without the remedy.
func (e *UsageError) Error() string { return e.Text }

// UsageErrorf returns an [*Error] without a remedy.
func UsageErrorf(format string, args ...any) error {
	return &UsageError{Text: fmt.Sprintf(format, args...)}
}
