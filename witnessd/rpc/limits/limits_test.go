package limits

import (
	"strings"
	"testing"
	"unicode/utf8"
)

func TestCheckName(t *testing.T) {
	for name, ok := range map[string]bool{
		"db1": true, "DB-1_x.example.net": true, strings.Repeat("a", 63): true,
		"": false, "-x": false, ".x": false, "a b": false, "a/b": false, "ä": false, strings.Repeat("a", 64): false,
	} {
		if got := CheckName("host", name) == nil; got != ok {
			t.Errorf("checkName(%q) = %v", name, got)
		}
	}
}

// TestCut: truncation never splits a character, because protobuf rejects invalid UTF-8.
func TestCut(t *testing.T) {
	long := []string{strings.Repeat("a", 2000), strings.Repeat("ä", 2000), "a" + strings.Repeat("日", 800)}
	for _, s := range append(long, "short") {
		got := TruncateText(s)
		if len(got) > TextBytes || !utf8.ValidString(got) || !strings.HasPrefix(s, got) || len(s) <= TextBytes && got != s {
			t.Errorf("cut a text of %d bytes to %d", len(s), len(got))
		}
	}
}
