package pgconf

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// WithSettings returns a configuration file with the settings replaced or added.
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

// HasLine reports whether text contains exactly this line.
func HasLine(text []byte, line string) bool {
	for have := range strings.Lines(string(text)) {
		if strings.TrimRight(have, "\r\n") == line {
			return true
		}
	}
	return false
}

// IsOverridden reports whether a setting or include after the agent's line may override a managed setting.
func IsOverridden(text []byte, line string) bool {
	for _, have := range slices.Backward(strings.Split(string(text), "\n")) {
		key, _ := ParseLine(have)
		switch {
		case strings.TrimRight(have, "\r") == line:
			return false
		case key == "include", key == "include_if_exists", key == "include_dir",
			slices.Contains(ManagedSettings(), key), ControlsRecovery(key):
			return true
		}
	}
	return false
}

// IncludedLast returns the included directory in which the agent's file would take precedence, or "".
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

// ScanIncludes returns the last included directory, and whether no later line can override a managed setting.
func ScanIncludes(name string, text []byte) (dir string, last bool) {
	for line := range bytes.Lines(text) {
		key, value := ParseLine(string(line))
		switch {
		case key == "include_dir" && value != "":
			if !filepath.IsAbs(value) {
				value = filepath.Join(filepath.Dir(name), value)
			}
			dir = value
			last = true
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
		return key, unquote(rest)
	}
	value, _, _ = strings.Cut(value, "#")
	return key, strings.TrimSpace(value)
}

var (
	quotedText = regexp.MustCompile(`^(?:[^'\\]|\\.|'')*`)
	escape     = regexp.MustCompile(`''|\\[0-7]{1,3}|\\.`)
)

// unquote returns the value that follows an opening quote.
func unquote(text string) string {
	return escape.ReplaceAllStringFunc(quotedText.FindString(text), func(s string) string {
		if n, err := strconv.ParseUint(s[1:], 8, 16); err == nil {
			return string([]byte{byte(n)})
		}
		if i := strings.IndexByte("bfnrt", s[1]); i >= 0 {
			return "\b\f\n\r\t"[i : i+1]
		}
		return s[1:]
	})
}

// WithoutLines removes lines, each with a preceding blank line, and reports whether it found any.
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
