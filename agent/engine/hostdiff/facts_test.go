package hostdiff

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

func newHost(name string) Host {
	return Host{
		Name: name, Version: "1.2.3", Series: "1.2", Needs: map[string]string{"used.so": "shop", "1": "a table"},
		Settings: map[string]Setting{
			"host_name": {Value: name}, "cache": {Value: "100"}, "tls": {Value: "on"}, "novel": {Value: "1", Unit: "ms"},
		},
		Installed: map[string]Item{
			"used.so": {Kind: KindLibrary}, "unused.so": {Kind: KindLibrary}, "1": {Kind: KindKey, Content: "x"},
		},
	}
}

func TestCompare(t *testing.T) {
	policy := Policy{
		MayDiffer("host_*"), Size("cache", 10, 1000).OrZero(), Critical("tls", PrimaryIs("on"), "clients fail"),
	}
	set := func(h *Host, name, value string) { h.Settings[name] = Setting{Value: value} }
	for _, tt := range []struct {
		name   string
		change func(a, b *Host)
		want   string // missing | critical | other
	}{
		{"nothing", func(_, _ *Host) {}, "||"},
		{"an unknown setting", func(_, b *Host) { set(b, "novel", "") }, "||novel is 1ms on a and empty on b"},
		{"accepted on the primary", func(a, b *Host) { set(b, "novel", ""); a.Accepted = []string{"NOV*"} }, "||"},
		{"accepted on the mirror", func(_, b *Host) { set(b, "novel", ""); b.Accepted = []string{"novel"} }, "||"},
		{"a setting of one version", func(a, b *Host) { set(a, "old", "1"); set(b, "new", "1") }, "||"},
		{"an older partner", func(a, _ *Host) { *a = Host{Name: "a"} }, "||"},
		{"another size", func(_, b *Host) { set(b, "cache", "10") }, "||"},
		{"no limit", func(_, b *Host) { set(b, "cache", "0") }, "||"},
		{"too small", func(_, b *Host) { set(b, "cache", "9") }, "||cache is 100 on a and 9 on b"},
		{"too large", func(_, b *Host) { set(b, "cache", "1001") }, "||cache is 100 on a and 1001 on b"},
		{"critical, and not acceptable", func(_, b *Host) { set(b, "tls", "off"); b.Accepted = []string{"*"} },
			"|tls is on on a and off on b, so clients fail|"},
		{"the harmless direction", func(a, _ *Host) { set(a, "tls", "off") }, "||tls is off on a and on on b"},
		{"a major upgrade", func(_, b *Host) { set(b, "tls", "off"); b.Series = "2.0" }, "||tls is on on a and off on b"},
		{"a secret", func(_, b *Host) { b.Settings["novel"] = Setting{Value: "abc", Hidden: true} },
			"||novel is not the same on a and b (its value stays on its host)"},
		{"a long list", func(a, b *Host) {
			set(a, "novel", strings.Repeat("same=on,", 20)+"x=on")
			set(b, "novel", strings.Repeat("same=on,", 20)+"x=off")
		}, "||novel is x=on,... on a and x=off,... on b"},
		{"a library in use", func(_, b *Host) { delete(b.Installed, "used.so"); b.Version = "1.2.4" },
			"b has no library used.so, which shop needs||"},
		{"a use that only the mirror has seen", func(a, b *Host) { delete(b.Installed, "used.so"); a.Needs = nil },
			"b has no library used.so, which shop needs||"},
		{"a library that both lack", func(a, b *Host) { delete(a.Installed, "used.so"); delete(b.Installed, "used.so") },
			"||"},
		{"a library that the primary lacks", func(a, _ *Host) { delete(a.Installed, "used.so") },
			"||a has no library used.so"},
		{"an unused library", func(_, b *Host) { delete(b.Installed, "unused.so") }, "||b has no library unused.so"},
		{"a minor upgrade", func(_, b *Host) { delete(b.Installed, "unused.so"); b.Version = "1.2.4" }, "||"},
		{"another key", func(_, b *Host) { b.Installed["1"] = Item{Kind: KindKey, Content: "y"} },
			"b has another encryption key 1 than a, which a table needs||"},
	} {
		a, b := newHost("a"), newHost("b")
		tt.change(&a, &b)
		r := Compare(a, b, policy)
		if got := Join(r.Missing) + "|" + Join(r.Critical) + "|" + Join(r.Other); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}

func TestSummaryFitsAWarning(t *testing.T) {
	var all []Difference
	for i := range 700 {
		name := fmt.Sprint("setting_", i)
		all = append(all, Difference{Name: name, Text: name + " is 1 on a and 2 on b"})
	}
	got := Summarize(all)
	if len(got) > 960 || !strings.HasPrefix(got, Join(all[:2])) || !strings.Contains(got, ", setting_30,") ||
		!strings.HasSuffix(got, "more, which witness-agent doctor lists") {
		t.Errorf("%d bytes: %s", len(got), got)
	}
	if got, want := Summarize(all[:2]), Join(all[:2]); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestFiles(t *testing.T) {
	dir := fstest.MapFS{"a.so": {Data: []byte("x")}, "emptied.so": {}, "dir.so/b": {}, "c.txt": {Data: []byte("x")}}
	if got := Libraries(dir); !slices.Equal(got, []string{"a.so"}) {
		t.Errorf("got %q, want a.so", got)
	}
	one, _ := FileContent(dir, "c.txt", "one key")
	other, _ := FileContent(dir, "c.txt", "another key")
	if _, readable := FileContent(dir, "absent", ""); readable || one == other {
		t.Errorf("an absent file is readable (%v), or %s does not depend on the key", readable, one)
	}
}
