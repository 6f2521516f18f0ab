package protocol

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
)

// The paragraphs that a scenario has.
var (
	whatHappensParts = []string{"row", "must", "look at"}
	furtherParts     = []string{"event", "look at"}
)

// TestTextScenarios plays the scenarios of testdata. With -rewrite it writes what happened into them.
func TestTextScenarios(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		if !strings.HasSuffix(path, ".txt") {
			return
		}
		s := &script{}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			out, bad := s.runBlock(linesOf(d))
			if bad != nil {
				t.Fatalf("%s: %s\n%s", linePosition(d.Pos, bad.line), bad.what, out)
			}
			return out
		})
	})
}

// linesOf reassembles a block's text from the command, arguments and input that datadriven parsed.
func linesOf(d *datadriven.TestData) []string {
	words := []string{d.Cmd}
	for _, a := range d.CmdArgs {
		words = append(words, a.String())
	}
	lines := []string{strings.Join(words, " ")}
	if d.Input != "" {
		lines = append(lines, strings.Split(d.Input, "\n")...)
	}
	return lines
}

// linePosition is the file and line of a block's line.
func linePosition(pos string, line int) string {
	i := strings.LastIndex(pos, ":")
	first, err := strconv.Atoi(pos[i+1:])
	if err != nil {
		return pos
	}
	return fmt.Sprintf("%s:%d", pos[:i], first+line)
}

// readScenarios reads the files of a table's rows. Each must exist and have all required paragraphs.
func readScenarios(t *testing.T, dir string, rows []row, parts []string) []textFile {
	t.Helper()
	var files []textFile
	for _, r := range rows {
		f, err := readText(filepath.Join("testdata", dir, r.file+".txt"))
		if err != nil {
			t.Errorf("the row %q has no scenario: %v", r.event, err)
			files = append(files, textFile{}) // a placeholder, so that the others keep their indexes
			continue
		}
		if missing := f.missingParagraphs(parts); f.title == "" || len(missing) > 0 {
			t.Errorf("%s: a title and the paragraphs %q are wanted; missing: %q", f.path, parts, missing)
		}
		played := slices.ContainsFunc(f.blocks, func(b textBlock) bool { return len(b.steps) > 0 && len(b.output) > 2 })
		if !played {
			t.Errorf("%s shows nothing", f.path)
		}
		files = append(files, f)
	}
	return files
}

// TestTextEveryRowOfWhatHappensWhen: a row of the table without a scenario, or with one that is about
// something else, fails.
func TestTextEveryRowOfWhatHappensWhen(t *testing.T) {
	rows := whatHappensWhen()
	for i, f := range readScenarios(t, "what-happens", rows, whatHappensParts) {
		if f.path != "" && f.about["row"] != rows[i].event {
			t.Errorf("%s is about %q, want %q", f.path, f.about["row"], rows[i].event)
		}
	}
	checkNoExtraFiles(t, "what-happens", rows)
}

// TestTextEveryRowOfSQLServer is the same for SQL Server's table.
func TestTextEveryRowOfSQLServer(t *testing.T) {
	rows := sqlServerRows()
	for i, f := range readScenarios(t, "sql-server", rows, furtherParts) {
		if f.path != "" && f.about["event"] != rows[i].event {
			t.Errorf("%s is about %q, want %q", f.path, f.about["event"], rows[i].event)
		}
	}
	checkNoExtraFiles(t, "sql-server", rows)
}

// TestTextFurther checks the format of the remaining scenarios.
func TestTextFurther(t *testing.T) {
	readScenarios(t, "further", furtherRows(), furtherParts)
	checkNoExtraFiles(t, "further", furtherRows())
}

// checkNoExtraFiles fails if a file belongs to no row.
func checkNoExtraFiles(t *testing.T, dir string, rows []row) {
	t.Helper()
	found, err := filepath.Glob(filepath.Join("testdata", dir, "*"))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range found {
		name := strings.TrimSuffix(filepath.Base(path), ".txt")
		if !slices.ContainsFunc(rows, func(r row) bool { return r.file == name }) {
			t.Errorf("%s belongs to no row", path)
		}
	}
}

// TestTextLanguage: testdata/README.md documents exactly the existing steps.
func TestTextLanguage(t *testing.T) {
	checkGenerated(t, filepath.Join("testdata", "README.md"), readmeText())
}

// checkGenerated compares a generated file with what is generated, and writes it with -rewrite.
func checkGenerated(t *testing.T, path, want string) {
	t.Helper()
	if f := flag.Lookup("rewrite"); f != nil && f.Value.String() == "true" {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	got, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Errorf("%s is not what the scenarios generate: go test ./test/sim/protocol -run Text -rewrite", path)
	}
}
