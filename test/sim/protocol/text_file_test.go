package protocol

import (
	"fmt"
	"os"
	"strings"
)

// textFile is a parsed scenario file: a title, a description, and the blocks.
type textFile struct {
	path   string
	title  string
	about  map[string]string // by the words before the colon
	blocks []textBlock
}

// textBlock is a list of steps and their transcript.
type textBlock struct{ steps, output []string }

// readText reads a scenario file. Its leading comment has a title and paragraphs that begin with "label:".
// Continuation lines are indented.
func readText(path string) (textFile, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return textFile{}, err
	}
	f := textFile{path: path, about: map[string]string{}}
	lines := strings.Split(strings.TrimSuffix(string(data), "\n"), "\n")
	key := ""
	for len(lines) > 0 && strings.HasPrefix(lines[0], "#") {
		line := strings.TrimPrefix(lines[0], "#")
		name, text, keyed := strings.Cut(line, ": ")
		switch {
		case strings.TrimSpace(line) == "":
		case f.title == "":
			f.title = strings.TrimSpace(line)
		case strings.HasPrefix(line, "  ") && key != "":
			f.about[key] += " " + strings.TrimSpace(line)
		case keyed:
			key = strings.TrimSpace(name)
			f.about[key] = strings.TrimSpace(text)
		default:
			return f, fmt.Errorf("%s: %q is neither \"word: text\" nor indented", path, lines[0])
		}
		lines = lines[1:]
	}
	var block textBlock
	inTranscript := false
	flush := func() {
		if len(block.steps) > 0 {
			f.blocks = append(f.blocks, block)
		}
		block, inTranscript = textBlock{}, false
	}
	for _, line := range lines {
		switch {
		case line == "":
			flush()
		case line == "----":
			inTranscript = true
		case inTranscript:
			block.output = append(block.output, line)
		case !strings.HasPrefix(line, "#"):
			block.steps = append(block.steps, line)
		}
	}
	flush()
	return f, nil
}

// missingParagraphs lists the required paragraphs that the file lacks.
func (f textFile) missingParagraphs(keys []string) []string {
	var missing []string
	for _, key := range keys {
		if f.about[key] == "" {
			missing = append(missing, key)
		}
	}
	return missing
}
