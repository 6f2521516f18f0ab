//go:build linux

// Package copies forwards to agent/engine/internal/copies.
//
// Deprecated: this path only keeps programs written for release 0.2.0 compiling.
package copies

import (
	"github.com/witnessd/witnessd/agent/engine/internal/copies"
	"github.com/witnessd/witnessd/agent/engine/internal/fsutil"
)

// Clones is [copies.Clones].
type Clones = copies.Clones

// Place is [copies.Place].
type Place = copies.Place

// GlobEscape calls [fsutil.GlobEscape].
func GlobEscape(name string) string { return fsutil.GlobEscape(name) }

// MountPoint calls [copies.IsMountPoint].
func MountPoint(name string) (bool, error) { return copies.IsMountPoint(name) }

// Rename calls [copies.Rename].
func Rename(from string, to string) error { return copies.Rename(from, to) }

// Resolve calls [copies.Resolve].
func Resolve(dir string) (string, error) { return copies.Resolve(dir) }

// Stamp calls [copies.Timestamp].
func Stamp() string { return copies.Timestamp() }
