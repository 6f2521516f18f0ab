package configfile

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// This file finds the characters that word processors, web pages and other encodings leave in a file.

const (
	doubleQuotes = "“”„‟«»″＂"
	singleQuotes = "‘’‚‛‹›′＇"
	dashes       = "‐‑‒–—−"
)

// mask stands for an unreadable character. It is a Unicode noncharacter, which no text contains.
const mask = '\ufdd0'

// isUnreadable reports whether the library refuses a character without a line number and even in a comment, skips it,
// or takes it for a line break.
func isUnreadable(r rune) bool {
	return (r < ' ' && r != '\t' && r != '\n') || strings.ContainsRune("\u0085\u2028\u2029\ufeff\ufffe\uffff", r)
}

// maskUnreadable replaces invalid UTF-8 and unreadable characters by mask, and keeps all positions. A comment may then
// be in any code page. The checker refuses a mask in a key or a value.
func maskUnreadable(text string) string {
	var b strings.Builder
	b.Grow(len(text))
	for i, r := range text {
		if isUnreadable(r) || (r == utf8.RuneError && !strings.HasPrefix(text[i:], string(r))) {
			r = mask
		}
		b.WriteRune(r)
	}
	return b.String()
}

// findEdgeLookalike returns a typographic quote or an unusual space that would silently become part of an unquoted
// value. Within a value, such characters are taken as intended.
func findEdgeLookalike(value string) (rune, bool) {
	first, _ := utf8.DecodeRuneInString(value)
	if isBlank(first) || strings.ContainsRune(doubleQuotes+singleQuotes, first) {
		return first, true
	}
	last, _ := utf8.DecodeLastRuneInString(value)
	return last, isBlank(last)
}

// locateRune returns an error that describes the first r in the masked text, from the position of another error on.
func locateRune(text string, r rune, from positionError) positionError {
	original := []rune(text)
	at := positionError{line: 1}
	for i, c := range []rune(maskUnreadable(text)) {
		at.column++
		if c == r && (at.line > from.line || (at.line == from.line && at.column >= from.column)) {
			at.what = describeLookalike(original[i]) + from.what
			return at
		}
		if c == '\n' {
			at = positionError{line: at.line + 1}
		}
	}
	from.what = describeLookalike(r) + from.what
	return from
}

// findPreviousLine returns the last line above another that is neither empty nor a comment. The parser may notice an
// invalid key only at the next one.
func findPreviousLine(text string, line int) int {
	previous := line
	number := 0
	for content := range strings.Lines(text) {
		number++
		content = strings.Trim(content, " \t\n")
		if number < line && content != "" && content[0] != '#' {
			previous = number
		}
	}
	return previous
}

// intended matches quoted text and comments well enough for a hint.
var intended = regexp.MustCompile(`"[^"]*"|'[^']*'|(^|\s)#.*`)

// explainError puts the probable cause in front of an error, if the lines from first to its own show one.
func explainError(text string, err positionError, first int) positionError {
	number := 0
	for line := range strings.Lines(text) {
		number++
		if number != first && number != err.line {
			continue
		}
		line = intended.ReplaceAllStringFunc(line, func(s string) string {
			return strings.Repeat(" ", utf8.RuneCountInString(s))
		})
		if column, cause := findCause(line); cause != "" {
			return positionError{number, column, cause + "; " + err.what}
		}
	}
	return err
}

// findCause describes the first character of a line that was probably not meant. It returns "" if there is none.
func findCause(line string) (column int, cause string) {
	if strings.HasPrefix(line, "```") {
		return 1, "``` belongs to the page that this was copied from: remove this line, and the one at the end"
	}
	indentation := len(line) - len(strings.TrimLeft(line, " \t"))
	if tab := strings.IndexByte(line[:indentation], '\t'); tab >= 0 && strings.TrimSpace(line) != "" {
		return tab + 1, "a tab in the indentation: type spaces instead"
	}
	for i, r := range []rune(line) {
		_, isWide := fullWidthToASCII(r)
		isListDash := i == indentation && strings.ContainsRune(dashes, r)
		if isWide || isListDash || isBlank(r) || isUnreadable(r) || r == utf8.RuneError {
			return i + 1, describeLookalike(r)
		}
	}
	return 0, ""
}

// isBlank reports whether a character looks like a space or is invisible, but is not whitespace in YAML.
func isBlank(r rune) bool { return r != ' ' && unicode.In(r, unicode.Zs, unicode.Cf) }

// describeLookalike names a character and its ASCII replacement.
func describeLookalike(r rune) string {
	name := ""
	plain := ""
	ascii, wide := fullWidthToASCII(r)
	switch {
	case r == 0:
		return "the character NUL: the file is binary, or UTF-16 without a byte-order mark; save it as UTF-8"
	case r == utf8.RuneError:
		return "invalid UTF-8: save the file as UTF-8, or retype the character"
	case strings.ContainsRune("\u00a0\u2007\u202f", r):
		name = "a non-breaking space"
		plain = "a plain space"
	case isBlank(r) && unicode.Is(unicode.Zs, r):
		name = "a space of another width"
		plain = "a plain space"
	case strings.ContainsRune(doubleQuotes, r):
		name = "the typographic quote " + string(r)
		plain = `"`
	case strings.ContainsRune(singleQuotes, r):
		name = "the typographic quote " + string(r)
		plain = "'"
	case strings.ContainsRune(dashes, r):
		name = "the typographic dash " + string(r)
		plain = "-"
	case wide:
		name = "the full-width character " + string(r)
		plain = string(ascii)
	default:
		return fmt.Sprintf("an invisible character (%U): remove it, or type the line again", r)
	}
	return fmt.Sprintf("%s (%U): type %s instead", name, r, plain)
}
