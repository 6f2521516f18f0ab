//go:build linux

package drift

import (
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/facts"
)

func TestWarnings(t *testing.T) {
	keys := func(text string) *Keys { return &Keys{File: text, ByID: parseKeys([]byte(text), "id")} }
	connections := func(n string) map[string]facts.Setting {
		return map[string]facts.Setting{"max_connections": {Value: n}}
	}
	for _, tt := range []struct {
		name   string
		change func(primary, mirror *Description)
		want   string // the start of the code and text of the only warning
	}{
		{"nothing", func(_, _ *Description) {}, ""},
		{"fewer connections", func(_, m *Description) { m.Settings = connections("40") }, "setting_differs"},
		{"too few connections", func(_, m *Description) { m.Settings = connections("39") }, "setting_incompatible"},
		{"a description from before a promotion", func(p, m *Description) {
			p.Mirror, m.Settings = true, connections("10")
		}, ""},
		{"another key", func(_, m *Description) { m.Keys = keys("1;bb") },
			"library_missing differs from a: b has another encryption key 1 than a"},
		{"a new key on the primary", func(p, _ *Description) { p.Keys = keys("1;aa\n2;bb") }, "library_missing"},
		{"a new key on the mirror", func(_, m *Description) { m.Keys = keys("1;aa\n2;bb") }, "setting_differs"},
		{"an encrypted key file", func(_, m *Description) { m.Keys = &Keys{File: "salted"} }, "setting_differs"},
	} {
		describe := func(mirror bool) Description {
			return Description{Mirror: mirror, PeakConnections: 40, Keys: keys("1;aa"), Host: facts.Host{
				Settings: connections("151"), Installed: map[string]facts.Item{},
			}}
		}
		primary, mirror := describe(false), describe(true)
		tt.change(&primary, &mirror)
		text, err := primary.Encode()
		if err != nil {
			t.Fatal(err)
		}
		found := Warnings(mirror, engine.Partner{Self: "b", Host: "a", Description: text})
		if tt.want == "" && len(found) > 0 ||
			tt.want != "" && (len(found) != 1 || !strings.HasPrefix(found[0].Code+" "+found[0].Text, tt.want)) {
			t.Errorf("%s: got %+v, want %q", tt.name, found, tt.want)
		}
		for _, text := range []string{"", "{", "{}", "null"} { // An older agent sends nothing.
			if found := Warnings(mirror, engine.Partner{Host: "a", Description: []byte(text)}); len(found) > 0 {
				t.Errorf("%s with %q: got %+v", tt.name, text, found)
			}
		}
	}
}

func TestFormatOffsets(t *testing.T) {
	got := formatOffsets([]int{-210, -210, -150, -150, -150, -150, -150, -150, -150, -150, -210, -210})
	if want := "UTC-03:30, UTC-02:30 in March, UTC-03:30 in November"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
