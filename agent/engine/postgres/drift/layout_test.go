//go:build linux

package drift

import (
	"strings"
	"testing"
)

func TestHostNamesInCommands(t *testing.T) {
	if got, want := maskWord("cp %p /backup/a/wal_a", "a"), "cp %p /backup/\x00/wal_\x00"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	describe := func(masked, unmasked string) Description {
		return Description{Settings: map[string]SettingValue{"archive_command": {
			Now: masked, Unmasked: unmasked, Digest: true,
		}}}
	}
	for unmasked, want := range map[string]int{"same": 0, "": 1} { // An older agent sends none.
		if got := compareFacts(describe("1", unmasked), describe("2", unmasked)); len(got) != want {
			t.Errorf("unmasked %q: got %+v, want %d differences", unmasked, got, want)
		}
	}
}

func TestWALDiskOnOneHost(t *testing.T) {
	a, b := Description{Host: "a", WALDisk: new(false)}, Description{Host: "b", WALDisk: new(true)}
	if got := compareWALDisks(a, b); len(got) != 1 || !strings.HasPrefix(got[0].What, "b has pg_wal on a separate") {
		t.Errorf("got %+v, want b's disk", got)
	}
	if got := append(compareWALDisks(b, b), compareWALDisks(b, Description{})...); len(got) > 0 {
		t.Errorf("equal or unknown disks: got %+v, want nothing", got)
	}
}
