// Package table forwards to internal/view/table.
//
// Deprecated: this path only keeps programs written for release 0.2.0 compiling.
package table

import (
	"github.com/witnessd/witnessd/internal/view/table"
)

// Cell is [table.Cell].
type Cell = table.Cell

// Column is [table.Column].
type Column = table.Column

// Screen is [table.Screen].
type Screen = table.Screen

// Style is [table.Style].
type Style = table.Style

// Table is [table.Table].
type Table = table.Table

// Constants of release 0.2.0.
const (
	Bad    = table.Bad
	Faint  = table.Faint
	Good   = table.Good
	Plain  = table.Plain
	Strong = table.Strong
	Warn   = table.Warn
)

// Behind calls [table.Behind].
func Behind(taken int, text string, width int) string { return table.Behind(taken, text, width) }

// Clean calls [table.Clean].
func Clean(text string) string { return table.Clean(text) }

// Cut calls [table.Cut].
func Cut(text string, width int) string { return table.Cut(text, width) }

// Wrap calls [table.Wrap].
func Wrap(text string, width int, indent string) string { return table.Wrap(text, width, indent) }
