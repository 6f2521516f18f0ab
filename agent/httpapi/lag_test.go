package httpapi

import (
	"strconv"
	"testing"
)

// FuzzLag parses arbitrary text as a lag limit. An accepted limit must survive a round trip as bytes, and an
// error must be short.
func FuzzLag(f *testing.F) {
	for _, s := range []string{"0", "1048576", "1MB", "16MiB", "16777216TiB", "-1", "1.5MB", "MB", "0x10", "1_000",
		"١MB", "1K\u212a"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		got, err := parseLag(s)
		if err != nil {
			if got != (lagLimit{}) || len(err.Error()) > 300 {
				t.Fatalf("%+v, and refused with %d bytes", got, len(err.Error()))
			}
			return
		}
		again, err := parseLag(strconv.FormatUint(got.bytes, 10))
		if err != nil || again != got || !got.set || got.allowsLag(0, false) || !got.allowsLag(got.bytes, true) {
			t.Fatalf("%q is parsed as %+v, then as %+v, %v", s, got, again, err)
		}
	})
}
