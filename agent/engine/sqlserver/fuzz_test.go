package sqlserver

import (
	"cmp"
	"strings"
	"testing"
)

// FuzzLSN parses arbitrary text as an LSN. Accepted input must format as the same number.
func FuzzLSN(f *testing.F) {
	for _, s := range []string{
		"", "0", "34000000016800001", " 100000 ", "4294967295429496729565535", "4294967296000000000000000", "99999", "-1", "1.5",
		"+1", "1e9", "1_0", "0 1", "٣", strings.Repeat("0", 100) + "7", strings.Repeat("9", 100),
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		l, err := ParseLSN(s)
		if err != nil {
			return
		}
		if want := cmp.Or(strings.TrimLeft(strings.TrimSpace(s), "0"), "0"); l.Decimal() != want {
			t.Fatalf("%q parsed as %v, which formats as %s", s, l, l.Decimal())
		}
	})
}
