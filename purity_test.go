package witnessd_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"
)

// deterministic lists the packages that must return the same output for the same input, on every node and in every
// replay. They may use the types of package time, but never read a clock.
var deterministic = append([]string{"witnessd/ledger", "cmd/witnessctl/manifest"}, pure...)

// TestDeterministic reads the source of the packages that must not depend on anything but their arguments.
func TestDeterministic(t *testing.T) {
	for _, v := range findImpurities(os.DirFS("."), deterministic) {
		t.Error(v)
	}
}

// impure are the names that a deterministic package must not mention, by import path. Nil stands for the
// whole package.
var impure = map[string][]string{
	"time": {
		"Now", "Since", "Until", "Sleep", "After", "AfterFunc", "Tick", "NewTimer", "NewTicker", "Local",
	},
	"fmt":          {"Print", "Printf", "Println", "Scan", "Scanf", "Scanln"},
	"math/rand":    nil,
	"math/rand/v2": nil,
	"crypto/rand":  nil,
}

// findImpurities returns the uses of clocks, randomness, goroutines and the terminal in dirs. TestImports checks that
// the packages exist.
func findImpurities(tree fs.FS, dirs []string) []string {
	var found []string
	for _, dir := range dirs {
		files, err := fs.Glob(tree, path.Join(dir, "*.go"))
		if err != nil {
			return append(found, err.Error())
		}
		for _, file := range files {
			if strings.HasSuffix(file, "_test.go") {
				continue
			}
			fset, parsed, err := parseFile(tree, file, parser.SkipObjectResolution)
			if err != nil {
				found = append(found, err.Error())
				continue
			}
			for _, i := range impuritiesOf(parsed) {
				found = append(found, fmt.Sprintf("%s: %s: the same input must always give the same output",
					fset.Position(i.pos), i.what))
			}
		}
	}
	return found
}

type impurity struct {
	pos  token.Pos
	what string
}

func impuritiesOf(file *ast.File) []impurity {
	var found []impurity
	banned := map[string][]string{} // by the name that the file gives the import
	for _, spec := range file.Imports {
		importPath, _ := strconv.Unquote(spec.Path.Value)
		names, listed := impure[importPath]
		local := path.Base(importPath)
		if spec.Name != nil {
			local = spec.Name.Name
		}
		switch {
		case listed && (names == nil || local == "."):
			found = append(found, impurity{spec.Pos(), "import of " + importPath})
		case listed:
			banned[local] = names
		}
	}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.GoStmt:
			found = append(found, impurity{n.Pos(), "go statement"})
		case *ast.SelectorExpr:
			if from, ok := n.X.(*ast.Ident); ok && slices.Contains(banned[from.Name], n.Sel.Name) {
				found = append(found, impurity{n.Pos(), from.Name + "." + n.Sel.Name})
			}
		}
		return true
	})
	return found
}

func parseFile(tree fs.FS, file string, mode parser.Mode) (*token.FileSet, *ast.File, error) {
	source, err := fs.ReadFile(tree, file)
	if err != nil {
		return nil, nil, err
	}
	fset := token.NewFileSet()
	parsed, err := parser.ParseFile(fset, file, source, mode)
	return fset, parsed, err
}

// TestImpurities plants code that a deterministic package must not contain.
func TestImpurities(t *testing.T) {
	tests := []struct{ name, source, want string }{
		{"a duration", `import "time"; const d = 3 * time.Second; func f(now time.Duration) {}`, ""},
		{"the clock", `import "time"; var t = time.Now()`, "p/p.go:1:35: time.Now"},
		{"the clock by another name", `import clock "time"; var now = clock.Since`, "clock.Since"},
		{"the clock without a name", `import . "time"; var t = Now()`, "import of time"},
		{"waiting", `import "time"; func f() { time.Sleep(1) }`, "time.Sleep"},
		{"chance", `import "math/rand/v2"; var x = rand.Int()`, "import of math/rand/v2"},
		{"a method called Now", `type c struct{}; func (c) Now() {}; func f(time c) { time.Now() }`, ""},
		{"a goroutine", `func f() { go f() }`, "go statement"},
		{"printing", `import "fmt"; func f() { fmt.Println() }`, "fmt.Println"},
		{"formatting", `import "fmt"; func f() string { return fmt.Sprint() }`, ""},
		{"not Go", `func {`, "expected"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			tree := fstest.MapFS{
				"p/p.go":      {Data: []byte("package p; " + tt.source)},
				"p/p_test.go": {Data: []byte(`package p; import "time"; var t = time.Now()`)},
			}
			expectViolation(t, findImpurities(tree, []string{"p", "missing"}), tt.want)
		})
	}
}
