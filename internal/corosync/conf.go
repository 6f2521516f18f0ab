// Package corosync reads and edits corosync.conf, and parses the status of a running corosync.
//
// An edit changes only the lines that it concerns, so comments and layout survive. Time and memory are bounded for any
// input. The package checks the file's syntax and the keys that it returns; corosync may still reject other keys.
package corosync

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/internal/configfile"
)

const (
	maxLines = 10000
	// These two are corosync's own limits, in bytes.
	maxLineLength = 511
	maxPathLength = 254
)

// File is a corosync.conf. A path names a key or section as corosync-cmapctl does: "quorum.device.timeout". A File is
// immutable; edits return a new one.
type File struct{ lines []line }

type line struct {
	text  string // as in the file, with the line ending
	kind  lineKind
	path  string // of the key, or of the section that the line opens, closes or comments on
	value string
}

type lineKind int

const (
	commentLine lineKind = iota // or a blank one
	keyLine
	openLine
	closeLine
)

// Load reads and parses a file.
func Load(path string) (File, error) {
	raw, err := configfile.ReadRaw(path)
	if err != nil {
		return File{}, fmt.Errorf("read corosync's configuration: %w", err)
	}
	f, err := Parse(string(raw))
	if err != nil {
		return File{}, fmt.Errorf("%s: %w", path, err)
	}
	return f, nil
}

// Parse parses the text of a file.
func Parse(text string) (File, error) {
	var f File
	open := []string{""} // the paths of the enclosing sections
	for text := range strings.Lines(text) {
		if len(f.lines) == maxLines {
			return File{}, fmt.Errorf("the file has more than %d lines", maxLines)
		}
		l, err := parseLine(text, open[len(open)-1])
		if err != nil {
			return File{}, fmt.Errorf("line %d: %w", len(f.lines)+1, err)
		}
		switch l.kind {
		case openLine:
			open = append(open, l.path)
		case closeLine:
			open = open[:len(open)-1]
		case commentLine, keyLine:
		}
		f.lines = append(f.lines, l)
	}
	if len(open) > 1 {
		return File{}, fmt.Errorf("section %q has no closing brace", open[len(open)-1])
	}
	return f, nil
}

// parseLine parses a line of a section. Errors do not quote it, because it may contain the cluster's key.
func parseLine(text, section string) (line, error) {
	l := line{text: text, path: section}
	var name string
	switch content := trimBlanks(text); {
	case len(text) > maxLineLength:
		return l, fmt.Errorf("longer than %d bytes", maxLineLength)
	case content == "" || content[0] == '#':
		return l, nil
	case strings.Contains(content, "{"): // even in a value
		l.kind = openLine
		name, l.value, _ = strings.Cut(content, "{")
		if l.value != "" {
			return l, errors.New("text after an opening brace")
		}
	case strings.Contains(content, ":"):
		l.kind = keyLine
		name, l.value, _ = strings.Cut(content, ":")
	case content == "}" && section != "":
		l.kind = closeLine
		return l, nil
	default:
		return l, errors.New(`expected "key: value", "section {" or the closing brace of a section`)
	}
	name = strings.TrimRight(name, " \t:")
	l.path, l.value = name, trimBlanks(l.value)
	if section != "" {
		l.path = section + "." + name
	}
	if name == "" || len(l.path) > maxPathLength {
		return l, errors.New("the name is empty, too long or nested too deeply")
	}
	return l, nil
}

func trimBlanks(s string) string { return strings.Trim(s, " \t\r\n") }

// String returns the text of the file.
func (f File) String() string {
	var b strings.Builder
	for _, l := range f.lines {
		b.WriteString(l.text)
	}
	return b.String()
}

// Get returns the value of a key, or "". If a key is repeated, the last value counts.
func (f File) Get(path string) string {
	if i := f.findLast(keyLine, path); i >= 0 {
		return f.lines[i].value
	}
	return ""
}

func (f File) findLast(kind lineKind, path string) int {
	for i, l := range slices.Backward(f.lines) {
		if l.kind == kind && l.path == path {
			return i
		}
	}
	return -1
}
