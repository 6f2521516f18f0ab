//go:build linux

package drift

import (
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/hostdiff"
)

func TestWarnings(t *testing.T) {
	keys := func(text string) *Keys { return &Keys{File: text, ByID: parseKeys([]byte(text), "id")} }
	connections := func(n string) map[string]hostdiff.Setting {
		return map[string]hostdiff.Setting{"max_connections": {Value: n}}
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
			return Description{Mirror: mirror, PeakConnections: 40, Keys: keys("1;aa"), Host: hostdiff.Host{
				Settings: connections("151"), Installed: map[string]hostdiff.Item{},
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

// TestCertificates: have_ssl is named only if it differs in the servers, and otherwise the certificate is.
func TestCertificates(t *testing.T) {
	describe := func(version, haveSSL, source string) Description {
		return Description{Certificate: source, Host: hostdiff.Host{
			Version: version, Settings: map[string]hostdiff.Setting{"have_ssl": {Value: haveSSL}},
		}}
	}
	const older, newer = "10.11.6", "11.8.2"
	own, agent := describe(older, "YES", certificateOwn), describe(older, "DISABLED", certificateAgent)
	none, agentOnNewer := describe(older, "DISABLED", certificateUnset), describe(newer, "YES", certificateAgent)
	const unverifiable = "setting_incompatible differs from a: ssl_cert is your certificate on a and an automatic " +
		"certificate on b, so clients that verify the certificate could not connect"
	for _, tt := range []struct {
		name            string
		primary, mirror Description
		want            string // the start of the codes and texts
	}{
		{"own on both", own, own, ""},
		{"the agent's on both", agent, agent, ""},
		{"a mirror that has not restarted yet", agent, none, ""},
		{"a mirror after a major upgrade", agent, agentOnNewer, ""},
		{"own on the primary", own, agent, unverifiable},
		{"own on the primary, with automatic TLS", describe(newer, "YES", certificateOwn), agentOnNewer, unverifiable},
		{"own on the mirror", agent, own, "setting_differs differs from a: ssl_cert is an automatic certificate on a"},
		{"no TLS on the mirror", own, none, "setting_incompatible differs from a: have_ssl is YES on a"},
		{"an older agent on the primary", describe(older, "YES", ""), agent, ""},
		{"an older agent on the mirror", describe(newer, "YES", certificateOwn), describe(newer, "YES", ""), ""},
	} {
		text, err := tt.primary.Encode()
		if err != nil {
			t.Fatal(err)
		}
		tt.mirror.Mirror = true
		var got strings.Builder
		for _, w := range Warnings(tt.mirror, engine.Partner{Self: "b", Host: "a", Description: text}) {
			got.WriteString(w.Code + " " + w.Text)
		}
		if !strings.HasPrefix(got.String(), tt.want) || (tt.want == "" && got.Len() > 0) {
			t.Errorf("%s: got %q, want %q", tt.name, got.String(), tt.want)
		}
	}
}
