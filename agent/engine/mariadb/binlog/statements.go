package binlog

import (
	"bufio"
	"errors"
	"os"
	"strings"
)

// CountChangedRows counts the rows in a file of statements, by table. The program writes each as "### INSERT INTO
// `a`.`b`".
func CountChangedRows(name string) (map[string]int, error) {
	in, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	found := map[string]int{}
	lines := bufio.NewReader(in)
	for {
		line, err := lines.ReadSlice('\n')
		if errors.Is(err, bufio.ErrBufferFull) {
			continue // A long value, or part of an encoded event.
		}
		for _, verb := range []string{"### INSERT INTO ", "### UPDATE ", "### DELETE FROM "} {
			if table, is := strings.CutPrefix(string(line), verb); is {
				found[strings.ReplaceAll(strings.TrimSpace(table), "`", "")]++
			}
		}
		if err != nil {
			return found, nil // The end of the file.
		}
	}
}

// ShortenStatement shortens a statement for an error message.
func ShortenStatement(text string) string {
	const most = 80
	text = strings.Join(strings.Fields(text), " ")
	if len(text) > most {
		return text[:most] + "..."
	}
	return text
}
