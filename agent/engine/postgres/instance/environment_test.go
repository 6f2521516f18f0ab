//go:build linux

package instance

import (
	"maps"
	"strings"
	"testing"
)

func TestParseEnvironment(t *testing.T) {
	t.Parallel()
	got, err := parseEnvironment("# comment\n\nA = 'x # y' # z\r\nB=/plain\nC 'it''s \\'\\\\'\nEMPTY = ''\nD = 'secret\n")
	want := map[string]string{"A": "x # y", "B": "/plain", "C": `it's '\`, "EMPTY": ""}
	if !maps.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if err == nil || !strings.Contains(err.Error(), "line 7") || strings.Contains(err.Error(), "secret") {
		t.Errorf("error: %v", err)
	}
}
