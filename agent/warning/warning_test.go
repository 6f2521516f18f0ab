package warning

import (
	"cmp"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite the reference page")

const header = `# Warning codes

<!-- written by: go test ./agent/warning -update -->

These are the codes that agents report. [Readiness](readiness.md#warnings) explains severities and effects.
Each warning's own text names the details and the remedy.
`

func describeEffects(k *Kind) string {
	w := k.With("", "")
	text := w.Severity.String()
	if w.NotReady {
		text += ", not ready"
	}
	if w.BlocksSwitchover {
		text += ", no switchover"
	}
	if w.BlocksRestart {
		text += ", no restart"
	}
	if k.variant != nil {
		text += "; " + k.condition + ": " + describeEffects(k.If(true))
	}
	return text
}

func TestReference(t *testing.T) {
	const path = "../../docs/reference/warnings.md"
	var page strings.Builder
	page.WriteString(header)
	sorted := slices.SortedStableFunc(slices.Values(catalog), func(a, b *Kind) int { return cmp.Compare(a.Code, b.Code) })
	for _, s := range []section{agent, busy, sick, risk, postgres, mariadb, sqlserver, corosync} {
		fmt.Fprintf(&page, "\n## %s\n\n| code | cause | severity and effects |\n|---|---|---|\n", s)
		for _, k := range sorted {
			if k.section == s {
				fmt.Fprintf(&page, "| `%s` | %s | %s |\n", k.Code, k.cause, describeEffects(k))
			}
		}
	}
	if *update {
		if err := os.WriteFile(path, []byte(page.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if stored, err := os.ReadFile(path); err != nil || string(stored) != page.String() {
		t.Errorf("%s is out of date (%v): run go test ./agent/warning -update", path, err)
	}
}

// TestCatalogIsComplete finds warnings that are built by hand, which the reference page would lack.
func TestCatalogIsComplete(t *testing.T) {
	byHand := regexp.MustCompile(`\b(Code|Severity|NotReady|Blocks[A-Z]\w+)(: +| = )("|true|(engine|hold)\.Severity\w).*`)
	err := filepath.WalkDir("..", func(path string, _ fs.DirEntry, err error) error {
		if filepath.Base(path) == "warning" {
			return fs.SkipDir
		}
		if err != nil || filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go") {
			return err
		}
		source, err := os.ReadFile(path)
		if found := byHand.Find(source); found != nil {
			t.Errorf("%s: %s: declare the warning in the catalog", path, found)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
