package process

import (
	"slices"
	"testing"
)

func TestParseDeleted(t *testing.T) {
	got := parseDeleted(`1000-2000 r-xp 00001000 fe:00 11    /usr/sbin/db
2000-3000 r-xp 00001000 fe:00 12    /opt/my lib/libssl.so.3 (deleted)
3000-4000 rw-s 00000000 00:01 13    /SYSV0052e2c1 (deleted)
4000-5000 r-xp 00000000 00:01 14    /memfd:jit (deleted)
5000-6000 r--p 00000000 fe:00 15    /usr/lib/locale/locale-archive (deleted)
`)
	if want := []string{"/opt/my lib/libssl.so.3"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
