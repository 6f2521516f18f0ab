package lab

import (
	"fmt"
	"os"
	"strings"
)

// This file reads examples from the pages in docs, so that tests run exactly what users copy.

// ManualPage is the text of a Markdown file.
type ManualPage struct{ Path, Text string }

// ReadManual reads a page.
func ReadManual(path string) (ManualPage, error) {
	raw, err := os.ReadFile(path)
	return ManualPage{path, string(raw)}, err
}

// Block returns the first fenced block of a language in the section with the given heading, without its last newline.
func (p ManualPage) Block(heading, language string) (string, error) {
	var block []string
	inSection, inFence, wanted := false, false, false
	for line := range strings.SplitSeq(p.Text, "\n") {
		switch info, isFence := strings.CutPrefix(line, "```"); {
		case isFence && wanted:
			return strings.Join(block, "\n"), nil
		case isFence:
			inFence = !inFence
			wanted = inFence && inSection && info == language
		case wanted:
			block = append(block, line)
		case !inFence && strings.HasPrefix(line, "#"):
			inSection = strings.TrimLeft(line, "# ") == heading
		}
	}
	return "", fmt.Errorf("%s has no %s block under the heading %q", p.Path, language, heading)
}
