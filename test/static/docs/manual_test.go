package docs

import (
	"path"
	"regexp"
	"strings"
	"testing"
)

// releasedPages are the pages that the programs, alerts and example files of the last release name.
const releasedPages = `guarantees operations witnessctl internals/rules
	guides/certificates guides/clients guides/hooks guides/maintenance guides/nodes guides/pairs-from-git
	guides/postgresql-upgrade guides/recovery guides/replace-host guides/replicas guides/sql-server-conformance
	guides/sql-server-setup guides/three-machines guides/troubleshooting guides/uninstall
	reference/api reference/configuration reference/fencing reference/operations reference/security reference/sizing
	reference/sql-server reference/timing reference/warnings`

// maxWords is what a DBA reads in an afternoon. A fix seldom needs a paragraph; mechanisms go into package comments.
const maxWords = 60_000

// generated matches a whole generated page from its notice on, or a generated section.
var generated = regexp.MustCompile(`(?s)<!-- [^>]*(?:-update|make results:)[^>]*-->(?:.*?<!-- end[^>]*-->|.*)`)

// word leaves out the bars of tables and the bullets of lists.
var word = regexp.MustCompile(`\S*\w\S*`)

func TestManual(t *testing.T) {
	x := buildIndex(t)
	for page := range strings.FieldsSeq(releasedPages) {
		if !x.hasTarget("docs/" + page + ".md") {
			t.Errorf("released programs cite docs/%s.md: keep a page that leads to the answer", page)
		}
	}
	words := 0
	for name, text := range x.files {
		page, inManual := strings.CutPrefix(name, "docs/")
		if !inManual || path.Ext(page) != ".md" {
			continue
		}
		words += len(word.FindAllString(generated.ReplaceAllString(text, ""), -1))
		isListed := page == "README.md" || strings.Contains(x.files["docs/README.md"], "]("+page+")")
		if !isListed {
			t.Errorf("docs/README.md does not list %s", page)
		}
	}
	if t.Logf("%d written words", words); words > maxWords {
		t.Errorf("the manual has more than %d written words: leave something out", maxWords)
	}
}
