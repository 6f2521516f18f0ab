package corosync

import (
	"reflect"
	"testing"
)

// The text is pinned, because witnessctl and the agent may be of different releases.
func TestFormat(t *testing.T) {
	const text = "cluster,pve1,w1:7401,[fd00::2]:7401,a.b.c.d"
	want := Token{Token: "a.b.c.d", Host: "pve1", Endpoints: []string{"w1:7401", "[fd00::2]:7401"}}
	if got := want.String(); got != text {
		t.Errorf("String() = %q, want %q", got, text)
	}
	if got, err := ParseToken(text); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("Parse() = %#v, %v, want %#v", got, err, want)
	}
	for _, bad := range []string{"", "a.b.c.d", "cluster,", "cluster,pve1,a.b.c.d", text[1:]} {
		if _, err := ParseToken(bad); err == nil {
			t.Errorf("Parse(%q) succeeded", bad)
		}
	}
}
