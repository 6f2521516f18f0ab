package pgwal

import (
	"strings"
)

// TextAfter returns the text after a marker, without leading spaces.
func TextAfter(text, mark string) string {
	_, rest, _ := strings.Cut(text, mark)
	return strings.TrimLeft(rest, " ")
}

// TextBefore returns the text before a marker, or all of it if there is none.
func TextBefore(text, mark string) string {
	first, _, _ := strings.Cut(text, mark)
	return first
}

// LeadingDigits returns the number at the start of a text.
func LeadingDigits(text string) string {
	return text[:len(text)-len(strings.TrimLeft(text, "0123456789"))]
}
