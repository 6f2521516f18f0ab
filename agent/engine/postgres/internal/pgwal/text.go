package pgwal

import (
	"strings"
)

// TextAfter returns what follows a mark in a text, without spaces in front.
func TextAfter(text, mark string) string {
	_, rest, _ := strings.Cut(text, mark)
	return strings.TrimLeft(rest, " ")
}

// TextBefore returns what stands in front of a mark, or all.
func TextBefore(text, mark string) string {
	first, _, _ := strings.Cut(text, mark)
	return first
}

// LeadingDigits returns the number at the start of a text.
func LeadingDigits(text string) string {
	return text[:len(text)-len(strings.TrimLeft(text, "0123456789"))]
}
