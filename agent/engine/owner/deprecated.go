//go:build linux

// Package owner forwards to agent/engine/internal/owner.
//
// Deprecated: this path only keeps programs written for release 0.2.0 compiling.
package owner

import (
	"io/fs"

	"github.com/witnessd/witnessd/agent/engine/internal/owner"
)

// Files is [owner.Files].
type Files = owner.Files

// User is [owner.User].
type User = owner.User

// Lookup calls [owner.Lookup].
func Lookup(name string, database string) (User, error) { return owner.Lookup(name, database) }

// Of calls [owner.Of].
func Of(info fs.FileInfo, otherwise User) User { return owner.Of(info, otherwise) }

// Open calls [owner.Open].
func Open(dir string, user User) (*Files, error) { return owner.Open(dir, user) }

// Rewrite calls [owner.Rewrite].
func Rewrite(name string, text []byte, user User) error { return owner.Rewrite(name, text, user) }
