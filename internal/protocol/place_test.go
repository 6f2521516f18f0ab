package protocol_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/protocol"
)

func TestListIsNoPlace(t *testing.T) {
	var c struct {
		Place protocol.Place `yaml:"place"`
	}
	if err := configfile.DecodeYAML([]byte("place: {site: [a, b]}\n"), &c); err == nil || !strings.Contains(err.Error(), "place.site") {
		t.Errorf("got %v, want an error that names place.site", err)
	}
}

func TestPlace(t *testing.T) {
	for _, test := range []struct{ typed, texts, bad string }{
		{"{site: a, rack: 4}", "rack=4 site=a", ""},
		{"{rack: 04, cage: 1.10, row: 0x10}", "cage=1.10 rack=04 row=0x10", ""},
		{"\n  site: 'north' # the old one\n  hypervisor: \"esx-3\"\n", "hypervisor=esx-3 site=north", ""},
		{"{}", "", ""},
		{"", "", ""},
		{"{site: }", "site=", `place.site ("") must be up to 63 ASCII letters`},
		{"{site: the cellar}", "site=the cellar", `place.site ("the cellar") must be`},
		{"{\"a=b\": c}", "a=b=c", `place.a ("b=c") must be`},
		{"{host: db1}", "host=db1", "place.host: choose another key"},
		{"{a: 1, b: 1, c: 1, d: 1, e: 1, f: 1, g: 1, h: 1, i: 1}", "a=1 b=1 c=1 d=1 e=1 f=1 g=1 h=1 i=1",
			"place has 9 keys, at most 8"},
	} {
		var c struct {
			Place protocol.Place `yaml:"place"`
		}
		if err := configfile.DecodeYAML([]byte("place: "+test.typed+"\n"), &c); err != nil {
			t.Errorf("%s: %v", test.typed, err)
			continue
		}
		texts := c.Place.Texts()
		if got := strings.Join(texts, " "); got != test.texts {
			t.Errorf("%s is %q, want %q", test.typed, got, test.texts)
		}
		if err := protocol.CheckPlace(texts); (err == nil) != (test.bad == "") || err != nil && !strings.Contains(err.Error(), test.bad) {
			t.Errorf("%s: %v, want %q", test.typed, err, test.bad)
		}
		printed, err := configfile.EncodeYAML(c)
		again := c
		again.Place = nil
		if err := configfile.DecodeYAML([]byte(printed), &again); err != nil || !slices.Equal(again.Place.Texts(), texts) {
			t.Errorf("%s was printed as %q and read as %q (%v)", test.typed, printed, again.Place.Texts(), err)
		}
		if err != nil {
			t.Error(err)
		}
	}
	if err := protocol.CheckPlace([]string{"site=a", "site=b"}); err == nil {
		t.Error("a machine in two sites")
	}
}
