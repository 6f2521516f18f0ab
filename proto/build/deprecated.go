// Package build forwards to internal/version.
//
// Deprecated: this path only keeps programs written for release 0.2.0 compiling.
package build

import (
	"github.com/witnessd/witnessd/internal/version"
)

// Build is [version.Build].
type Build = version.Build

// Line calls [version.Line].
func Line(program string) string { return version.Line(program) }

// Platform calls [version.Platform].
func Platform() string { return version.Platform() }

// This calls [version.Current].
func This() Build { return version.Current() }
