// Package console forwards to internal/console.
//
// Deprecated: this path only keeps programs written for release 0.2.0 compiling.
package console

import (
	"github.com/witnessd/witnessd/internal/console"
)

// Console is [console.Console].
type Console = console.Console

// Options is [console.Options].
type Options = console.Options

// New calls [console.New].
func New(o Options) *Console { return console.New(o) }
