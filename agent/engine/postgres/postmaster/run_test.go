//go:build linux

package postmaster

import (
	"strings"
	"testing"
)

func TestCommandLineSetting(t *testing.T) {
	for line, want := range map[string]string{
		"-D /d -c synchronous_commit=off": "off", "-csynchronous_commit=local": "local", "-c fsync=off": "",
		"--synchronous-commit=off -c Synchronous_Commit=on": "on",
	} {
		if got := CommandLineSetting(strings.Fields(line), "synchronous_commit"); got != want {
			t.Errorf("%s: %q, want %q", line, got, want)
		}
	}
}
