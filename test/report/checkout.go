package report

import (
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// unknownCheckout differs in every process, so that results of unknown code are never resumed.
var unknownCheckout = "unknown-" + rand.Text()[:8]

// identifyCheckout returns the commit, with a hash of the changes and untracked files if there are any. It leaves out
// the pages that `make results` writes, and untracked results and logs.
func identifyCheckout() string {
	var failed error
	git := func(args ...string) string {
		out, err := exec.Command("git", args...).Output()
		failed = errors.Join(failed, err)
		return string(out)
	}
	const results, chart = ":/!docs/reference/*results.md", ":/!docs/images/comparison.svg"
	commit := strings.TrimSpace(git("describe", "--always", "--abbrev=8"))
	changes := []byte(git("diff", "--binary", "--no-ext-diff", "HEAD", "--", ":/", results, chart))
	untracked := git("ls-files", "-z", "--others", "--exclude-standard", "--exclude=*.jsonl", "--exclude=*.log",
		"--", ":/", results, chart)
	for name := range strings.FieldsFuncSeq(untracked, func(r rune) bool { return r == 0 }) {
		content, _ := os.ReadFile(name) // the compiler could not read it either
		changes = fmt.Appendf(changes, "%q %x", name, sha256.Sum256(content))
	}
	switch {
	case failed != nil:
		return unknownCheckout
	case len(changes) == 0:
		return commit
	}
	return fmt.Sprintf("%s-dirty-%.4x", commit, sha256.Sum256(changes))
}
