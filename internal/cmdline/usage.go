package cmdline

import (
	"errors"
	"fmt"
)

// UsageError is an invalid command line or configuration, for which every program exits with code 2. Remedy is
// optional.
type UsageError struct {
	Text, Remedy string

	cause error
}

// Error returns the text without the remedy.
func (e *UsageError) Error() string { return e.Text }

// Unwrap returns the error that was given to [WrapUsage], or nil.
func (e *UsageError) Unwrap() error { return e.cause }

// UsageErrorf returns a [*UsageError] without a remedy.
func UsageErrorf(format string, args ...any) error {
	return &UsageError{Text: fmt.Sprintf(format, args...)}
}

// WrapUsage makes err a [*UsageError]. It returns nil for nil.
func WrapUsage(err error) error {
	if err == nil {
		return nil
	}
	return &UsageError{Text: err.Error(), cause: err}
}

// IsUsageError reports whether err wraps a [*UsageError].
func IsUsageError(err error) bool {
	_, ok := errors.AsType[*UsageError](err)
	return ok
}
