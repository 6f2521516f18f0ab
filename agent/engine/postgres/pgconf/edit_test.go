//go:build linux

package pgconf

import (
	"fmt"
	"testing"
)

func TestWithoutLines(t *testing.T) {
	const line = "include 'x' # ours"
	for _, test := range []struct{ text, want string }{
		{"", ""}, {"a = 1\n", "a = 1\n"}, {"a = 1", "a = 1\n"}, {"a = 1\n\n", "a = 1\n\n"},
	} {
		got, found := WithoutLines(fmt.Append(nil, test.text, "\n", line, "\n"), line)
		if !found || string(got) != test.want {
			t.Errorf("%q with the line becomes %q, %v without it", test.text, got, found)
		}
		got, found = WithoutLines([]byte(test.text), line)
		if found || string(got) != test.text {
			t.Errorf("%q becomes %q, %v", test.text, got, found)
		}
	}
	got, _ := WithoutLines([]byte("a\n\n"+line+"\r\nb\n"+line+" too\n"), line)
	if want := "a\nb\n" + line + " too\n"; string(got) != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestParseLineInvertsQuote(t *testing.T) {
	for _, want := range []string{"", "it's # this", `a\b\`, "\t'\n"} {
		if _, got := ParseLine("x = " + Quote(want) + " # 'note'"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
