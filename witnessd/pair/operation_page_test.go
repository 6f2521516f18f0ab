package pair

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

var updatePage = flag.Bool("update", false, "rewrite the table in docs/reference/operations.md")

// TestOperationsPage keeps the manual's table equal to the one that decides.
func TestOperationsPage(t *testing.T) {
	const path, begin, end = "../../docs/reference/operations.md", "-update -->\n", "<!-- end -->"
	lines := []string{"", "| operation | occupies | yields to | what changes if a host is lost meanwhile |", "|---|---|---|---|"}
	for _, op := range slices.Concat(procedureOperations(), otherOperations()) {
		occupies := listBits(op.occupies, "procedure", "roles", "mirror", "replicas", "settings", "policy")
		yields := listBits(op.yields, "failover", "site failover", "forced promotion", "new mirror", "planned work", "cancel")
		lines = append(lines, fmt.Sprintf("| %s | %s | %s | %s |", op.name, occupies, yields, cmp.Or(op.exception, "nothing")))
	}
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	head, _, _ := strings.Cut(string(page), begin)
	_, tail, _ := strings.Cut(string(page), end)
	want := head + begin + strings.Join(lines, "\n") + "\n\n" + end + tail
	if *updatePage {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if string(page) != want {
		t.Errorf("%s is outdated; run this test with -update", path)
	}
}

func listBits[T ~uint8](set T, names ...string) string {
	var list []string
	for i := range 8 {
		if set&(1<<i) != 0 {
			list = append(list, names[i])
		}
	}
	return cmp.Or(strings.Join(list, ", "), "nothing")
}
