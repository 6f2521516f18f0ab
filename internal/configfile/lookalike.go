package configfile

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/goccy/go-yaml/token"
)

const (
	doubleQuotes = "“”„‟«»″＂"
	singleQuotes = "‘’‚‛‹›′＇"
	dashes       = "‐‑‒–—−"
)

// sourceText is the text of a configuration file.
type sourceText struct {
	text    string
	lines   []string
	invalid []bool // lines with invalid UTF-8
	tokens  token.Tokens
}

// newSourceText requires text with LF line endings.
func newSourceText(text string) sourceText {
	t := sourceText{text: text, lines: strings.Split(text, "\n"), tokens: tokenize(text)}
	for _, line := range t.lines {
		t.invalid = append(t.invalid, !utf8.ValidString(line))
	}
	return t
}

// checkLookalikes finds characters that YAML would silently misread: invalid UTF-8, which it replaces, and
// typographic quotes and spaces, which become part of the value. Comments are ignored, and quoted values are
// taken as intended.
func (t sourceText) checkLookalikes() error {
	for _, one := range t.tokens {
		if one.Type == token.CommentType {
			continue
		}
		if strings.ContainsRune(one.Origin, 0) {
			return t.errorAtRune(one, 0,
				"the character NUL: the file is binary, or UTF-16 without a byte-order mark; save it as UTF-8")
		}
		if strings.ContainsRune(one.Origin, utf8.RuneError) && t.onInvalidLine(one) {
			return t.errorAtRune(one, utf8.RuneError,
				"invalid UTF-8: save the file as UTF-8, or retype the character")
		}
		if !isPlain(one) || one.Value == "" {
			continue
		}
		first, _ := utf8.DecodeRuneInString(one.Value)
		last, _ := utf8.DecodeLastRuneInString(one.Value)
		for _, r := range []rune{first, last} {
			if isBlank(r) || (r == first && strings.ContainsRune(doubleQuotes+singleQuotes, r)) {
				return t.errorAtRune(one, r, describeLookalike(r)+"; if it is intended, put the whole value between plain quotes")
			}
		}
	}
	return nil
}

// explainError finds the character, if any, that probably caused an error on a line.
func (t sourceText) explainError(line int, syntax bool) error {
	if syntax {
		if bad := t.checkLineStarts(line); bad != nil {
			return bad
		}
	}
	// The parser may report an invalid key only on the next line, after any comments.
	previous := 0
	for _, one := range t.tokens {
		if syntax && one.Type != token.CommentType && one.Position.Line < line {
			previous = one.Position.Line
		}
	}
	for _, one := range t.tokens {
		near := one.Position.Line == line || one.Position.Line == previous
		if !near || !isPlain(one) {
			continue
		}
		for n, r := range one.Value {
			_, wide := fullWidthToASCII(r)
			if isBlank(r) || wide || (n == 0 && strings.ContainsRune(dashes, r)) {
				return t.errorAtRune(one, r, describeLookalike(r))
			}
		}
	}
	return nil
}

// checkLineStarts looks for invalid characters at the start of each line, up to the line after an error.
func (t sourceText) checkLineStarts(line int) error {
	for n, text := range t.lines[:min(line+1, len(t.lines))] {
		rest := strings.TrimLeft(text, " \t")
		tab := strings.IndexByte(text[:len(text)-len(rest)], '\t')
		switch {
		case tab >= 0 && rest != "" && rest[0] != '#':
			return positionError{n + 1, tab + 1, "a tab in the indentation: type spaces instead"}
		case strings.HasPrefix(text, "```"):
			return positionError{n + 1, 1,
				"``` belongs to the page that this was copied from: remove this line, and the one at the end"}
		}
	}
	return nil
}

// isPlain reports whether a token is an unquoted key or value, and not a block scalar.
func isPlain(one *token.Token) bool {
	before := one.Prev
	for before != nil && before.Type == token.CommentType {
		before = before.Prev
	}
	return one.Type == token.StringType &&
		(before == nil || (before.Type != token.LiteralType && before.Type != token.FoldedType))
}

// isBlank reports whether a character looks like a space or is invisible, but is not whitespace in YAML.
func isBlank(r rune) bool { return r != ' ' && unicode.In(r, unicode.Zs, unicode.Cf) }

// describeLookalike names a character and its ASCII replacement. It returns "" for other characters.
func describeLookalike(r rune) string {
	name := ""
	plain := ""
	ascii, wide := fullWidthToASCII(r)
	switch {
	case strings.ContainsRune("\u00a0\u2007\u202f", r):
		name = "a non-breaking space"
		plain = "a plain space"
	case isBlank(r) && unicode.Is(unicode.Zs, r):
		name = "a space of another width"
		plain = "a plain space"
	case isBlank(r):
		return fmt.Sprintf("an invisible character (%U): remove it, or type the line again", r)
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
		return ""
	}
	return fmt.Sprintf("%s (%U): type %s instead", name, r, plain)
}

// positionError formats an error with its position in the file, as the decoder does.
type positionError struct {
	line, column int
	what         string
}

func (p positionError) Error() string { return fmt.Sprintf("[%d:%d] %s", p.line, p.column, p.what) }

// errorAt returns an error at the start of a token.
func errorAt(at *token.Token, format string, args ...any) positionError {
	return positionError{at.Position.Line, at.Position.Column, fmt.Sprintf(format, args...)}
}

// onInvalidLine reports whether one of a token's lines is not UTF-8.
func (t sourceText) onInvalidLine(one *token.Token) bool {
	first := min(max(one.Position.Line, 1), len(t.lines))
	last := min(first+strings.Count(one.Origin, "\n"), len(t.lines))
	return slices.Contains(t.invalid[first-1:last], true)
}

// errorAtRune returns an error at the first occurrence of a character, searching from the start of a token.
func (t sourceText) errorAtRune(one *token.Token, r rune, what string) error {
	from := one.Position.Column
	for n := max(one.Position.Line, 1); n <= len(t.lines); n++ {
		column := 0
		for _, c := range t.lines[n-1] {
			column++
			if c == r && column >= from {
				return positionError{n, column, what}
			}
		}
		from = 1
	}
	return positionError{one.Position.Line, one.Position.Column, what}
}
