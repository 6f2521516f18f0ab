// Package usage defines the error that makes witnessctl exit with code 2.
package usage

import "fmt"

// Error is an invalid command line or configuration. Remedy is optional.
type Error struct{ Text, Remedy string }

// Error returns the text without the remedy.
func (e *Error) Error() string { return e.Text }

// Errorf returns an [*Error] without a remedy.
func Errorf(format string, args ...any) error { return &Error{Text: fmt.Sprintf(format, args...)} }
