package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestFindAdditions(t *testing.T) {
	released := describeAPI(checkSource(t, "type T struct{ F int }"), nil)
	for _, tt := range []struct{ name, current, listed, unlisted, unused string }{
		{"unexported", "type T struct{ F, g int }; func f() {}", "", "", ""},
		{"function", "type T struct{ F int }; func New() {}", "", "p.New", ""},
		{"field and method", "type T struct{ F, G int }; func (*T) M() {}", "", "p.T.G p.T.M", ""},
		{"a type is named once", "type T struct{ F int }; type U struct{ G int }", "", "p.U", ""},
		{"a type covers its members", "type T struct{ F int }; type U struct{ G int }; type UU int", "p.U", "p.UU", ""},
		{"a released type is not new", "type T struct{ F int }", "p.T", "", "p.T"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			unlisted, unused := findAdditions(describeAPI(checkSource(t, tt.current), nil), released, strings.Fields(tt.listed))
			if strings.Join(unlisted, " ") != tt.unlisted || strings.Join(unused, " ") != tt.unused {
				t.Errorf("unlisted %q, unused %q; want %q and %q", unlisted, unused, tt.unlisted, tt.unused)
			}
		})
	}
}

func TestPublicPackagesMayGrow(t *testing.T) {
	current := []string{"func client.F func() ()", "package proto/chain", "package clientele", "package protocol"}
	if got, _ := findAdditions(current, nil, nil); !slices.Equal(got, []string{"clientele", "protocol"}) {
		t.Errorf("unlisted: %q", got)
	}
}

func TestAddedNameNeedsReason(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "a.txt"), []byte("p.F the agent calls it\n\np.G\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := readAdded(dir); err == nil || !strings.Contains(err.Error(), "p.G without a reason") {
		t.Errorf("got %v", err)
	}
}
