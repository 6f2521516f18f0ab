package protocol

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// This file reads a list of tables, as in a pair's disposable tables: names of the form DATABASE.SCHEMA.TABLE,
// separated by commas. A * matches any text. No other character is special, because a table's name may contain any.

// maxBytes limits a list, which every response to an agent of its pair carries.
const maxBytes = 1000

// CheckTableList returns what is wrong with a list, as a sentence without its subject. The empty list is valid.
func CheckTableList(list string) error {
	switch {
	case list == "":
		return nil
	case len(list) > maxBytes:
		return fmt.Errorf("must have at most %d bytes", maxBytes)
	case !utf8.ValidString(list), strings.ContainsFunc(list, func(c rune) bool { return !unicode.IsPrint(c) }):
		return errors.New("must be one line of printable text")
	}
	for name := range strings.SplitSeq(list, ",") {
		if strings.Count(name, ".") < 2 && !strings.Contains(name, "*") {
			return errors.New("must be names like DATABASE.SCHEMA.TABLE, separated by commas, with * for any text")
		}
	}
	return nil
}

// MatchTableList reports whether a list covers a table. For the name DATABASE.*, it is true only if the list covers all
// of them.
func MatchTableList(list, table string) bool {
	for pattern := range strings.SplitSeq(list, ",") {
		if matchPattern(strings.TrimSpace(pattern), table) {
			return true
		}
	}
	return false
}

func matchPattern(pattern, name string) bool {
	parts := strings.Split(pattern, "*")
	if len(parts) == 1 {
		return name == pattern
	}
	rest, ok := strings.CutPrefix(name, parts[0])
	for i := 1; ok && i < len(parts)-1; i++ {
		_, rest, ok = strings.Cut(rest, parts[i])
	}
	return ok && strings.HasSuffix(rest, parts[len(parts)-1])
}
