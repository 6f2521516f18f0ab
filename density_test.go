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
	"strings"
	"testing"
	"testing/fstest"
)

// TestDensity keeps two dense forms out of the product. The linter has a rule for neither.
func TestDensity(t *testing.T) {
	for _, v := range findDenseCode(os.DirFS(".")) {
		t.Error(v)
	}
}

func findDenseCode(tree fs.FS) []string {
	var found []string
	err := fs.WalkDir(tree, ".", func(file string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (file == "test" || file == generated || isSkipped(tree, file, d.Name())):
			return fs.SkipDir
		case path.Ext(file) != ".go" || strings.HasSuffix(file, "_test.go"):
			return nil
		}
		fset, parsed, err := parseFile(tree, file, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for node := range ast.Preorder(parsed) {
			if remedy := checkDensity(node); remedy != "" {
				found = append(found, fmt.Sprintf("%s: %s", fset.Position(node.Pos()), remedy))
			}
		}
		return nil
	})
	if err != nil {
		found = append(found, err.Error())
	}
	return found
}

// checkDensity returns how to write the node plainly, or "" if it is plain.
func checkDensity(node ast.Node) string {
	var header ast.Stmt
	switch n := node.(type) {
	case *ast.BinaryExpr:
		if n.Op == token.LOR && (isConjunction(n.X) || isConjunction(n.Y)) {
			return "put parentheses where && meets ||"
		}
	case *ast.IfStmt:
		header = n.Init
	case *ast.SwitchStmt:
		header = n.Init
	}
	if assignment, ok := header.(*ast.AssignStmt); ok && slices.ContainsFunc(assignment.Lhs, isNotVariable) {
		return "assign the field before the if or switch"
	}
	return ""
}

func isConjunction(e ast.Expr) bool {
	binary, ok := e.(*ast.BinaryExpr)
	return ok && binary.Op == token.LAND
}

func isNotVariable(e ast.Expr) bool {
	_, ok := e.(*ast.Ident)
	return !ok
}

func TestDenseCodeIsFound(t *testing.T) {
	for code, want := range map[string]string{
		"_ = a || b && c":             "parentheses",
		"_ = a && b || c":             "parentheses",
		"_ = a || (b && c)":           "",
		"if p.x, err = f(); ok {}":    "assign the field",
		"switch m[k] = f(); {}":       "assign the field",
		"if err = f(); err != nil {}": "",
	} {
		tree := fstest.MapFS{"pair/x.go": {Data: []byte("package pair\nfunc _() { " + code + " }")}}
		expectViolation(t, findDenseCode(tree), want)
	}
}
