package pgconf

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// WithSettings is a configuration file with settings changed where they stand, and added where they do not.
func WithSettings(text string, set []Setting) string {
	var changed strings.Builder
	for line := range strings.Lines(text) {
		key, _ := ParseLine(line)
		if !slices.ContainsFunc(set, func(s Setting) bool { return s.Name == key }) {
			changed.WriteString(strings.TrimRight(line, "\n") + "\n")
		}
	}
	return changed.String() + Format(set)
}

func HasLine(text []byte, line string) bool {
	for have := range strings.Lines(string(text)) {
		if strings.TrimRight(have, "\r\n") == line {
			return true
		}
	}
	return false
}

// IsOverridden says whether a line of a configuration, or one that it includes, stands after the agent's and may set
// what the agent must set.
func IsOverridden(text []byte, line string) bool {
	after := false
	for have := range bytes.Lines(text) {
		key, _ := ParseLine(string(have))
		switch {
		case strings.TrimRight(string(have), "\r\n") == line:
			after = false
			continue
		case key == "include", key == "include_if_exists", key == "include_dir",
			slices.Contains(ManagedSettings(), key), ControlsRecovery(key):
			after = true
		}
	}
	return after
}

// IncludedLast is the included directory in which a file of the agent's would have the last word; "" if there
// is none.
func IncludedLast(name string, text []byte) string {
	dir, last := ScanIncludes(name, text)
	if dir == "" || !last {
		return ""
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return ""
	}
	for _, entry := range entries {
		name := entry.Name()
		if strings.HasSuffix(name, ".conf") && !strings.HasPrefix(name, ".") && name > IncludeName {
			return ""
		}
	}
	return dir
}

// ScanIncludes finds the last included directory, and says whether nothing after it sets what the agent must
// set, or may do so through another included file.
func ScanIncludes(name string, text []byte) (dir string, last bool) {
	for line := range bytes.Lines(text) {
		key, value := ParseLine(string(line))
		switch {
		case key == "include_dir" && value != "":
			if !filepath.IsAbs(value) {
				value = filepath.Join(filepath.Dir(name), value)
			}
			dir, last = value, true
		case key == "include", key == "include_if_exists", slices.Contains(ManagedSettings(), key), ControlsRecovery(key):
			last = false
		}
	}
	return dir, last
}

// ParseLine splits a line of a configuration into name and value; both are "" if it has none.
func ParseLine(line string) (key, value string) {
	line = strings.TrimSpace(line)
	end := strings.IndexFunc(line, func(r rune) bool { return strings.ContainsRune(" \t=#", r) })
	if end <= 0 {
		return "", ""
	}
	key = strings.ToLower(line[:end])
	value = strings.TrimSpace(strings.TrimPrefix(strings.TrimSpace(line[end:]), "="))
	if rest, quoted := strings.CutPrefix(value, "'"); quoted {
		value, _, _ = strings.Cut(rest, "'")
		return key, value
	}
	value, _, _ = strings.Cut(value, "#")
	return key, strings.TrimSpace(value)
}

// WithoutLines takes lines out of a text, each with the empty line before it, and says whether there were any.
func WithoutLines(text []byte, unwanted ...string) (rest []byte, found bool) {
	for line := range bytes.Lines(text) {
		if !slices.Contains(unwanted, strings.TrimRight(string(line), "\r\n")) {
			rest = append(rest, line...)
			continue
		}
		found = true
		if bytes.HasSuffix(rest, []byte("\n\n")) || string(rest) == "\n" {
			rest = rest[:len(rest)-1]
		}
	}
	return rest, found
}
