package main

import (
	"fmt"
	"strings"
	"testing"
)

func TestList(t *testing.T) {
	profile := func(runs ...any) string {
		return fmt.Sprintf(strings.ReplaceAll(`mode: set
@a.go:3.2,4.9 1 %d
@a.go:20.5,21.9 2 %d
@a.go:9.5,9.9 1 %d
@a.go:30.1,30.2 0 0
@p/deprecated.go:1.1,2.2 1 0
`, "@", module), runs...)
	}
	branches := listUnsimulated(profile(1, 0, 0))
	branches.credit(profile(1, 1, 0), "p TestFirst")
	branches.credit(profile(1, 1, 0), "p TestSecond")
	const want = "a.go:9:5: NO TEST\na.go:20:5: p TestFirst\n2 branches are reached by no seed, and 1 of them by no test\n"
	var out strings.Builder
	if untested := branches.print(&out); untested != 1 || out.String() != want {
		t.Errorf("got %d and\n%s", untested, &out)
	}
}
