// Package textfile forwards to internal/textfile.
//
// Deprecated: this path only keeps programs written for release 0.2.0 compiling.
package textfile

import (
	"github.com/witnessd/witnessd/internal/textfile"
)

// Decode calls [textfile.Decode].
func Decode(raw []byte) []byte { return textfile.Decode(raw) }

// Distance calls [textfile.EditDistance].
func Distance(a string, b string) int { return textfile.EditDistance(a, b) }

// Print calls [textfile.EncodeYAML].
func Print(value any) (string, error) { return textfile.EncodeYAML(value) }

// Read calls [textfile.Read].
func Read(path string) ([]byte, error) { return textfile.Read(path) }

// Secret calls [textfile.ReadSecret].
func Secret(path string) (string, error) { return textfile.ReadSecret(path) }

// Word calls [textfile.MatchWord].
func Word(typed string, words ...string) string { return textfile.MatchWord(typed, words...) }

// YAML calls [textfile.DecodeYAML].
func YAML(raw []byte, into any) error { return textfile.DecodeYAML(raw, into) }
