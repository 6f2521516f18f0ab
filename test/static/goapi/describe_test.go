package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"strings"
	"testing"
)

func TestFindBreaks(t *testing.T) {
	const withMembers = "type T struct{ F int }; func (T) M() {}; func New(a int) []*T"
	for _, tt := range []struct{ name, released, current, want string }{
		{"alias", withMembers, "type T = A; type A struct{ F, G int }; func (A) M() {}; func New(b int) []*A", ""},
		{"field behind an alias", withMembers, "type T = A; type A struct{ G int }; func (A) M() {}; func New(int) []*A", "field p.T F int"},
		{"copy instead of alias", "type T int; func New() T", "type T int; type A int; func New() A", "func p.New func() (p.T)"},
		{"pointer receiver", "type T int; func (T) M() {}", "type T int; func (*T) M() {}", "method p.T M func() ()"},
		{"function removed", "func F()", "", "func p.F func() ()"},
		{"no longer variadic", "func F(...int)", "func F([]int)", "func p.F func([]int...) ()"},
		{"constant", "const C = 1", "const C = 2", "value p.C 1"},
		{"underlying type", "type T int", "type T int64", "underlying p.T int"},
		{"comparability", "type T struct{}", "type T struct{ s []int }", "comparable p.T"},
		{"promoted field", "type e struct{ F int }; type T struct{ e }", "type T struct{}", "field p.T promoted F int"},
		{"interface grows", "type I interface{ M() }", "type I interface{ M(); N() }", "interface p.I 1 methods"},
		{"sealed interface grows", "type I interface{ m() }", "type I interface{ m(); N() }", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			broken := findBreaks(checkSource(t, tt.current), describeAPI(checkSource(t, tt.released), nil))
			if got := strings.Join(broken, "\n"); got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}

func checkSource(t *testing.T, source string) []*types.Package {
	t.Helper()
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, "p.go", "package p; "+source, 0)
	if err != nil {
		t.Fatal(err)
	}
	pkg, err := (&types.Config{IgnoreFuncBodies: true}).Check("p", fset, []*ast.File{file}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return []*types.Package{pkg}
}
