package cli

import (
	"strings"
	"testing"
)

func TestTrimValue(t *testing.T) {
	for text, want := range map[string]string{
		"jit= off ": "off", "timezone= Europe/Berlin": "Europe/Berlin",
		"log_line_prefix=db1 ": "db1 ", "log_line_prefix = %m ": "%m ",
	} {
		if name, value, _ := strings.Cut(text, "="); trimValue(name, value) != want {
			t.Errorf("%q: got %q, want %q", text, trimValue(name, value), want)
		}
	}
}
