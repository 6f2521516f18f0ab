//go:build !linux

package postgres

import "context"

// CleanUpUpgrade always fails on this platform.
func CleanUpUpgrade(context.Context, Config, bool, bool) (string, error) { return "", errLinuxOnly }
