package wire

import (
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/durationpb"
)

// MaxText is the limit of human-readable text, in bytes. Longer text is truncated.
const MaxText = 1024

// LimitText truncates human-readable text and makes it valid UTF-8. A database's messages may be in any encoding,
// and invalid UTF-8 would make the whole message unsendable.
func LimitText(s string) string {
	s = ToUTF8(s)
	if len(s) <= MaxText {
		return s
	}
	cut := MaxText
	for !utf8.RuneStart(s[cut]) {
		cut--
	}
	return s[:cut]
}

// ToUTF8 makes a string valid for protobuf.
func ToUTF8(s string) string { return strings.ToValidUTF8(s, "�") }

// EncodeDuration omits zero, because a missing duration decodes as zero.
func EncodeDuration(d time.Duration) *durationpb.Duration {
	if d == 0 {
		return nil
	}
	return durationpb.New(d)
}
