//go:build !linux

package postgres

import "context"

// FreeCopy refuses.
func FreeCopy(string, string, func(string)) error { return errLinuxOnly }

// FreeFormerMirror refuses.
func FreeFormerMirror(context.Context, Config, func(string)) error { return errLinuxOnly }
