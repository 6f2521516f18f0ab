package pgconf

import "strings"

// WithoutSetting returns a configuration file without the lines that set name.
func WithoutSetting(text, name string) string {
	var kept strings.Builder
	for line := range strings.Lines(text) {
		if key, _ := ParseLine(line); key != name {
			kept.WriteString(line)
		}
	}
	return kept.String()
}
