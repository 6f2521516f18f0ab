//go:build linux

package instance

import (
	"strings"
	"testing"
)

func TestScanLines(t *testing.T) {
	rest := []byte("one\r\n 10/20 kB\rlast")
	var got []string
	for len(rest) > 0 {
		n, token, err := scanLines(rest, true)
		if err != nil {
			t.Fatal(err)
		}
		if len(token) > 0 {
			got = append(got, string(token))
		}
		rest = rest[n:]
	}
	if strings.Join(got, "|") != "one|10/20 kB|last" {
		t.Errorf("got %q", got)
	}
}
