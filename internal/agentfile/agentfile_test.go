package agentfile

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/internal/sys/resolver"
)

var update = flag.Bool("update", false, "rewrite the reference page")

const header = `# Files of an agent

<!-- written by: go test ./internal/agentfile -update -->

The agent manages these files itself. Look a file up here before you change or delete it. ` + "`state_dir` and `run_dir`" + `
are keys of the agent's configuration, and INSTANCE is the name of a database in it.
`

func formatPage(t *testing.T) string {
	source, err := parser.ParseFile(token.NewFileSet(), "agentfile.go", nil, parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	text := func(c *ast.CommentGroup) string { return strings.Join(strings.Fields(c.Text()), " ") }
	var page strings.Builder
	page.WriteString(header)
	for _, decl := range source.Decls {
		group := decl.(*ast.GenDecl)
		title, prefix, _ := strings.Cut(strings.TrimSuffix(text(group.Doc), `".`), `: "`)
		fmt.Fprintf(&page, "\n## %s\n\n| file | purpose | if it is lost |\n|---|---|---|\n", title)
		for _, spec := range group.Specs {
			file := spec.(*ast.ValueSpec)
			purpose, ifLost, found := strings.Cut(strings.TrimPrefix(text(file.Doc), file.Names[0].Name), " If lost: ")
			if !found {
				t.Errorf("the comment of %s does not say what happens if the file is lost", file.Names[0])
			}
			name := strings.Trim(file.Values[0].(*ast.BasicLit).Value, `"`)
			fmt.Fprintf(&page, "| `%s%s` | It%s | %s |\n", prefix, name, purpose, ifLost)
		}
	}
	return page.String()
}

func TestReference(t *testing.T) {
	const path = "../../docs/reference/agent-files.md"
	page := formatPage(t)
	if *update {
		if err := os.WriteFile(path, []byte(page), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if stored, err := os.ReadFile(path); err != nil || string(stored) != page {
		t.Errorf("%s is out of date (%v): run go test ./internal/agentfile -update", path, err)
	}
}

func TestAddressesIsTheResolversFile(t *testing.T) {
	if Addresses != resolver.FileName {
		t.Errorf("the resolver writes %s", resolver.FileName)
	}
}

// TestListIsComplete finds files that are named by hand, which the reference page would lack.
func TestListIsComplete(t *testing.T) {
	byHand := regexp.MustCompile(`(StateFile\(|AppendBeside\(|Join\([\w.]*([sS]tate|[rR]un)Dir, ([\w.]+\+)?)".*`)
	err := filepath.WalkDir("../../agent", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go") {
			return err
		}
		source, err := os.ReadFile(path)
		if found := byHand.Find(source); found != nil {
			t.Errorf("%s: %s: name the file in package agentfile", path, found)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
