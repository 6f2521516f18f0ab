package protocol

import (
	"fmt"
	"strings"
)

const languageHead = `# Text scenarios

One file per event that befalls a pair (what-happens), and one per row of SQL Server's own failure
table (sql-server); what no table has is in further. They are played by text_test.go in the simulated world of this
package, on the code that ships.

A file begins with a comment: a title, and paragraphs that the tests ask for. After that come blocks: steps, one a
line, a line of four dashes, and what happened, up to the next empty line. "go test ./test/sim/protocol -run Text
-rewrite" writes what happened into the files, and this file with them; read the difference before you keep it.

Times are relative to the beginning of the last block that began with a change; a block that only lets time pass or
asks goes on counting. After each step, G1 (one primary) and G2 (no lost commit) are checked, and a violation fails
the test.

Lines that begin with "witness:" are the history of the witness; lines that begin with a host and a colon are what its
agent reports, both as an operator of the product reads them. The rest is the world's: who lets clients in, and
whether a client that writes every 10 ms is acknowledged.

| step | what |
|---|---|
`

// readmeText generates testdata/README.md.
func readmeText() string {
	var out strings.Builder
	out.WriteString(languageHead)
	for _, st := range allSteps() {
		fmt.Fprintf(&out, "| `%s` | %s |\n", st.words, st.does)
	}
	out.WriteString("\nHOST is a or b; LINK is a-b for both directions or a>b for one, w is the witness; " +
		"TIME is 500ms, 5s, 2m; OP is promote, hold, follow, hand-over or stop.\n")
	return out.String()
}
