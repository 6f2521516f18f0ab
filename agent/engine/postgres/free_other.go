//go:build !linux

package postgres

import "context"

// FreeCopy always fails on this platform.
func FreeCopy(string, string, func(string)) error { return errLinuxOnly }

// FreeFormerMirror always fails on this platform.
func FreeFormerMirror(context.Context, Config, func(string)) error { return errLinuxOnly }
