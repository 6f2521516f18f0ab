package oldtext

import "testing"

func TestVersion(t *testing.T) {
	for reported, want := range map[string]string{
		"unreleased (a9c8f813028e)":           "v0.1.0 (a9c8f813028e)",
		"unreleased (99bc98961d94, modified)": "v0.2.0 (99bc98961d94, modified)",
		"unreleased (a78fe27b1edc)":           "v0.3.0 (a78fe27b1edc)",
		"v0.0.0-20261228050559-a78fe27b1edc":  "v0.3.0 (a78fe27b1edc)",
		"unreleased (0123456789ab)":           "pre-0.4.0 (0123456789ab)",
		"unreleased (commit unknown)":         "pre-0.4.0 (commit unknown)",
		"v0.4.0 (0123456789ab)":               "v0.4.0 (0123456789ab)",
		"":                                    "",
	} {
		if got := Version(reported); got != want {
			t.Errorf("%q: got %q, want %q", reported, got, want)
		}
	}
}
