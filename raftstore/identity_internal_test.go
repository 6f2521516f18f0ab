package raftstore

import (
	"maps"
	"path/filepath"
	"reflect"
	"testing"
)

// The identity file and the label must stay compatible across upgrades. The test file has every field set, which
// never happens on a real node.
func TestGoldenIdentity(t *testing.T) {
	const directory = "NBSWY3DPEB3W64TMMQQGC3TEEB"
	want := identity{
		Node: "w1", Directory: directory, Group: "5f1c0a7e93d2b468", Founders: map[string]string{"w1": directory},
		AdmittedTerm: 7, Empty: true,
	}
	if got, err := readIdentity(identityFile{filepath.Join("testdata", "v1")}); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("read %+v, %v", got, err)
	}
	address := []byte("w2:7400|label1|g|d|w1")
	if got := cutLabel(&address); got != (label{group: "g", admit: "d", to: "w1"}) || string(address) != "w2:7400" {
		t.Errorf("label %+v, address %s", got, address)
	}
}

func TestCheckRequest(t *testing.T) {
	member := identity{Node: "a", Directory: "d", Group: "g"}
	empty := identity{Node: "a", Directory: "d", Empty: true}
	joining := identity{Node: "a", Directory: "d", Group: "g", AdmittedTerm: 5}
	ours := label{group: "g", to: "a"}
	tests := map[string]struct {
		id       identity
		term     uint64
		request  incoming
		accepted bool
	}{
		"own group":                    {member, 5, incoming{label: ours, term: 5}, true},
		"other group":                  {member, 5, incoming{label: label{group: "h", to: "a"}, term: 9}, false},
		"other recipient":              {member, 5, incoming{label: label{group: "g", to: "b"}, term: 5}, false},
		"old release":                  {member, 5, incoming{term: 6, election: true}, true},
		"old release, not restored":    {member, 1e9, incoming{term: 6}, false},
		"member after a long outage":   {member, 1e9, incoming{label: ours, term: 6, election: true}, true},
		"sender not migrated":          {member, 5, incoming{label: label{to: "a"}, term: 5}, true},
		"empty, as a voter":            {empty, 0, incoming{label: ours, term: 5}, false},
		"empty, admitted":              {empty, 0, incoming{label: label{"g", "d", "a"}, term: 5}, true},
		"empty, former one admitted":   {empty, 0, incoming{label: label{"g", "c", "a"}, term: 5}, false},
		"empty, old leader":            {empty, 0, incoming{term: 5}, true},
		"empty, old candidate":         {empty, 0, incoming{term: 5, election: true}, false},
		"empty, old leader's probe":    {empty, 0, incoming{probe: true, election: true}, true},
		"empty, old leader hands over": {empty, 0, incoming{election: true}, false},
		"catching up, candidate":       {joining, 5, incoming{label: ours, term: 6, election: true}, false},
		"catching up, deposed leader":  {joining, 0, incoming{label: ours, term: 4}, false},
		"catching up, next leader":     {joining, 5, incoming{label: ours, term: 6}, true},
	}
	for name, test := range tests {
		if err := checkRequest(test.id, test.term, test.request); (err == nil) != test.accepted {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestFoundersAmongOldReleases(t *testing.T) {
	self, others := identity{Node: "a", Directory: "da"}, []Server{{ID: "b"}, {ID: "c"}}
	b := report{identity: identity{Node: "b", Directory: "db", Empty: true}}
	for term, founds := range map[uint64]bool{0: false, 1: true, 2: false} {
		got, waiting := chooseFounders(report{identity: self}, others, map[string]report{"b": b, "c": {term: term}})
		if (got != nil) != founds || (waiting == "") != founds {
			t.Errorf("old node in term %d: founders %v, waiting for %q", term, got, waiting)
		}
	}

	b.Empty = false
	if got := migratedFounders(self, others, map[string]report{"b": b, "c": {term: 7}}); got != nil {
		t.Errorf("migrated while a node runs an old release: %v", got)
	}
	b.Group, b.Founders = "g", map[string]string{"a": "da", "b": "db", "gone": "dx"}
	if got := migratedFounders(self, others, map[string]report{"b": b}); !maps.Equal(got, b.Founders) {
		t.Errorf("founders %v, want those that an earlier leader chose", got)
	}
	b.Founders["a"] = "another"
	c := report{identity: identity{Node: "c", Directory: "dc"}}
	if got := migratedFounders(self, others, map[string]report{"b": b, "c": c}); got != nil {
		t.Errorf("migrated with a node of another group: %v", got)
	}
}
