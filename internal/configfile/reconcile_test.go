package configfile

import (
	"fmt"
	"strings"
	"testing"

	"github.com/goccy/go-yaml/parser"
)

// The tree of one text stands for what a faulty parser makes of another.
func TestReconcileFindsLostText(t *testing.T) {
	for _, tt := range []struct{ typed, parsed, want string }{
		{"a: 1 # b\n---\n", "a: 1", "<nil>"},
		{"a: 1\n---\nb: 2", "a: 1", "[3:1]"},
		{"a: 1\nb:\nc: 3", "a: 1\nc: 3", "[2:1]"},
		{"a: b c", "a: bc", "[1:4]"},
		{"a: b c", "a: b", "[1:6]"},
		{"a: b#c", "a: b", "[1:4]"},
		{"a: b,", "a: b", "[1:5]"},
		{"a: -1", "a: 1", "[1:4]"},
		{"a: ::1", "a: 1", "[1:4]"},
		{"a: 'b c'", "a: 'b'", "[1:4]"},
		{`a: "\u00e4b"`, `a: "b"`, "[1:4]"},
		{"a: |\n  b\n  c\n", "a: |\n  b\n", "[3:3]"},
		{"a: &x b", "a: b", "[1:4]"},
		{"a: b\t#c", "a: b#c", "[1:4]"},
	} {
		file, err := parser.ParseBytes([]byte(tt.parsed), 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(reconcile(tt.typed, file.Docs)); !strings.HasPrefix(got, tt.want) {
			t.Errorf("%q as %q: got %s, want %s", tt.typed, tt.parsed, got, tt.want)
		}
	}
}

func TestTabsStayInValues(t *testing.T) {
	for _, text := range []string{"a\tb", "'a\tb'", "\"a\tb\"", "\"\\x61\tb\"", "|-\n  a\tb", "a\tb\t# c"} {
		var got struct{ A, B string }
		if err := DecodeYAML([]byte("a:\t"+text+"\nb: c"), &got); err != nil || got.A != "a\tb" || got.B != "c" {
			t.Errorf("%q: got %q, %v", text, got, err)
		}
	}
}

func TestUnusualSpellings(t *testing.T) {
	for text, want := range map[string]string{
		"a: >\n  b\n  c":                    "b c",
		"a: >\n  b\n  c\n":                  "b c\n",
		"a: >-\n  b\n\n  c":                 "b\nc",
		"a: |\n  b\n  c":                    "b\nc",
		"a: |\n  b\n  ":                     "b\n",
		"a: |\n  b\n# c":                    "b\n",
		"a: !!null ''":                      "",
		`"a": !!null "null"`:                "",
		"%YAML 1.1\n---\na: !!str 007\n...": "007",
		"\ufeffa: !unsafe '{{ b }}'\r\n":    "{{ b }}",
	} {
		var got struct{ A string }
		if err := DecodeYAML([]byte(text), &got); err != nil || got.A != want {
			t.Errorf("%q: got %q, %v; want %q", text, got.A, err, want)
		}
	}
}
