package api

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

var update = flag.Bool("update", false, "rewrite the generated part of docs/reference/api.md")

const (
	root       = "../../.."
	pagePath   = root + "/docs/reference/api.md"
	schemaPath = root + "/proto/witness/v1/codes.proto"
	marker     = "<!-- The rest is generated from proto/witness/v1/codes.proto: go test ./test/e2e/api -run TestCodes -update -->\n"
)

// enums maps each enum of the schema to its table on the page and to the witness's Go type for its values.
var enums = []struct {
	prefix, heading, column, goType string
	values                          map[string]int32
}{
	{"EVENT_KIND_", "Event kinds", "`Event.kind`", "FactKind", witnessv1.EventKind_value},
	{"REASON_", "Reason codes", "reason", "Reason", witnessv1.Reason_value},
}

// TestCodesOnPage fails when the page's tables differ from the schema.
func TestCodesOnPage(t *testing.T) {
	schema, page := readFile(t, schemaPath), readFile(t, pagePath)
	written, _, ok := strings.Cut(page, marker)
	if !ok {
		t.Fatalf("%s lacks the line %s", pagePath, marker)
	}
	var want strings.Builder
	want.WriteString(written + marker)
	for _, enum := range enums {
		fmt.Fprintf(&want, "\n## %s\n\n| %s | meaning |\n|---|---|\n", enum.heading, enum.column)
		value := regexp.MustCompile(`(?m)((?:^  // .*\n)+)  ` + enum.prefix + `(\w+) = [1-9]`)
		var rows []string
		for _, match := range value.FindAllStringSubmatch(schema, -1) {
			meaning := strings.Join(strings.Fields(strings.ReplaceAll(match[1], "  // ", "")), " ")
			rows = append(rows, fmt.Sprintf("| `%s` | %s |\n", match[2], meaning))
		}
		if len(rows) != len(enum.values)-1 {
			t.Errorf("%d values %s* have a comment, and the generated code has %d: comment each, and run make generate",
				len(rows), enum.prefix, len(enum.values)-1)
		}
		slices.Sort(rows)
		want.WriteString(strings.Join(rows, ""))
	}
	if *update {
		if err := os.WriteFile(pagePath, []byte(want.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if page != want.String() {
		t.Error("docs/reference/api.md is stale: run go test ./test/e2e/api -run TestCodes -update")
	}
}

// TestCodesInSchema fails when the witness has an event kind or reason that the schema does not list.
func TestCodesInSchema(t *testing.T) {
	for _, enum := range enums {
		found := codesInSource(t, enum.goType)
		if len(found) < len(enum.values)/2 {
			t.Errorf("found only %d values of type %s: has it been renamed?", len(found), enum.goType)
		}
		next := slices.Max(slices.Collect(maps.Values(enum.values)))
		for _, code := range slices.Sorted(maps.Keys(found)) {
			if _, ok := enum.values[enum.prefix+code]; !ok {
				next++
				t.Errorf("%s: add `%s%s = %d;` with a comment to codes.proto, and run make generate",
					found[code], enum.prefix, code, next)
			}
		}
	}
}

// codesInSource returns where the witness's source has a code: as a constant of the type, as a conversion to it, or as
// a literal for a field that is named like it.
func codesInSource(t *testing.T, goType string) map[string]token.Position {
	files, found := token.NewFileSet(), map[string]token.Position{}
	isCode := regexp.MustCompile(`^[A-Z][A-Z0-9_]+$`)
	collect := func(name ast.Expr, values ...ast.Expr) {
		if name == nil || strings.TrimPrefix(types.ExprString(name), "pair.") != goType {
			return
		}
		for _, value := range values {
			if code, err := strconv.Unquote(types.ExprString(value)); err == nil && isCode.MatchString(code) {
				found[code] = files.Position(value.Pos())
			}
		}
	}
	err := filepath.WalkDir(root+"/witnessd", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for node := range ast.Preorder(file) {
			switch n := node.(type) {
			case *ast.ValueSpec:
				collect(n.Type, n.Values...)
			case *ast.CallExpr:
				collect(n.Fun, n.Args...)
			case *ast.KeyValueExpr:
				collect(n.Key, n.Value)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	raw, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(raw)
}
