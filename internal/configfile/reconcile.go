package configfile

import (
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/lexer"
	"github.com/goccy/go-yaml/token"
)

// The YAML library can lose text without an error. Instead of avoiding each known way, this file reads the text again
// beside the parsed tree: every character must be layout, a comment, or part of the next key or value.

const whitespace = " \t\n"

// lacksFinalNewline reports whether the last line has content but no line break.
func lacksFinalNewline(text string) bool {
	return strings.Trim(text[strings.LastIndexByte(text, '\n')+1:], whitespace) != ""
}

// tokenize completes the last line, which the lexer would not fold in a > block. visitBlock removes that line break.
func tokenize(text string) token.Tokens {
	if lacksFinalNewline(text) {
		text += "\n"
	}
	return lexer.Tokenize(hideTabs(text))
}

// hideTabs turns the tabs within lines into spaces. YAML separates with both, but the lexer drops a tab, or the
// character after a quoted one. reconcile puts them back into the values.
func hideTabs(text string) string { return replaceTabs(text, strings.NewReplacer("\t", " ")) }

// replaceTabs applies r to a text with tabs, except to the whitespace at both ends of each line.
func replaceTabs(text string, r *strings.Replacer) string {
	if !strings.Contains(text, "\t") {
		return text
	}
	var b strings.Builder
	for line := range strings.Lines(text) {
		indentation := cutGap(&line)
		middle := strings.TrimRight(line, whitespace)
		b.WriteString(indentation + r.Replace(middle) + line[len(middle):])
	}
	return b.String()
}

// reconcile returns an error at the first character of text that the documents do not account for. It also restores the
// tabs in their values.
func reconcile(text string, docs []*ast.DocumentNode) error {
	c := &cursor{text: text}
	for _, doc := range docs {
		if err := c.visit(doc.Body); err != nil {
			return err
		}
	}
	return c.seek(func(rest string) (int, bool) { return 0, rest == "" })
}

// cursor is a position in the text. Everything before it is accounted for.
type cursor struct {
	text     string
	offset   int
	brackets int // open ones
}

// visit moves past the text of the nodes.
func (c *cursor) visit(nodes ...ast.Node) error {
	for _, node := range nodes {
		if err := c.visitNode(node); err != nil {
			return err
		}
	}
	return nil
}

func (c *cursor) visitNode(node ast.Node) error {
	switch n := node.(type) {
	case nil, *ast.DirectiveNode:
		return nil
	case *ast.AnchorNode:
		return c.visitPrefixed("&"+n.Name.GetToken().Value, n.Value)
	case *ast.AliasNode:
		return c.visitPrefixed("*"+n.Value.GetToken().Value, nil)
	case *ast.TagNode:
		if err := checkTag(n); err != nil {
			return err
		}
		return c.visitPrefixed(n.Start.Value, n.Value)
	case *ast.LiteralNode:
		return c.visitBlock(n)
	case *ast.StringNode:
		if n.Token.Type == token.SingleQuoteType || n.Token.Type == token.DoubleQuoteType {
			return c.seek(func(rest string) (int, bool) { return matchQuoted(rest, &n.Value) })
		}
		return c.seekPlain(&n.Value)
	case ast.ScalarNode:
		if n.GetToken().Type == token.ImplicitNullType {
			return nil
		}
		return c.seekPlain(&n.GetToken().Value)
	default:
		return c.visit(childrenOf(node)...)
	}
}

// childrenOf returns the keys, values and items of a collection, in the order of the text.
func childrenOf(node ast.Node) (children []ast.Node) {
	switch n := node.(type) {
	case *ast.SequenceNode:
		return n.Values
	case *ast.MappingKeyNode:
		return []ast.Node{n.Value}
	case ast.MapNode:
		for i := n.MapRange(); i.Next(); {
			children = append(children, i.Key(), i.Value())
		}
	}
	return children
}

func (c *cursor) visitPrefixed(prefix string, value ast.Node) error {
	if err := c.seekPlain(&prefix); err != nil {
		return err
	}
	return c.visit(value)
}

// blockHeaderEnd is what may follow the | or > of a block.
var blockHeaderEnd = regexp.MustCompile(`^[ \t]*(#.*)?`)

func (c *cursor) visitBlock(n *ast.LiteralNode) error {
	header := strings.TrimSpace(n.Start.Value)
	if err := c.seek(func(rest string) (int, bool) { return len(header), strings.HasPrefix(rest, header) }); err != nil {
		return err
	}
	c.offset += len(blockHeaderEnd.FindString(c.text[c.offset:]))
	value, length, ok := matchWords(c.text[c.offset:], n.Value.Value)
	if !ok {
		return c.misreadError()
	}
	c.offset += length
	if c.offset == len(c.text) && lacksFinalNewline(c.text) {
		value = strings.TrimSuffix(value, "\n")
	}
	n.Value.Value = value
	return nil
}

// seekPlain moves past an unquoted text, and gives it the file's spacing.
func (c *cursor) seekPlain(text *string) error {
	return c.seek(func(rest string) (int, bool) {
		value, length, ok := matchWords(rest, *text)
		if !ok || (length < len(rest) && !strings.ContainsRune(whitespace+":,]}", rune(rest[length]))) {
			return 0, false
		}
		*text = value
		return length, true
	})
}

// seek skips layout and comments until match accepts the rest of the text, and moves past what it has matched.
func (c *cursor) seek(match func(rest string) (length int, ok bool)) error {
	for {
		rest := strings.TrimLeft(c.text[c.offset:], whitespace)
		c.offset = len(c.text) - len(rest)
		if length, ok := match(rest); ok && !strings.HasPrefix(rest, "#") {
			c.offset += length
			return nil
		}
		length := c.skipLayout(rest)
		if length == 0 {
			return c.misreadError()
		}
		c.offset += length
	}
}

// skipLayout returns the length of the comment, directive or punctuation at the cursor, or 0.
func (c *cursor) skipLayout(rest string) int {
	startsLine := c.offset == 0 || c.text[c.offset-1] == '\n'
	isWord := func(word string) bool {
		after, ok := strings.CutPrefix(rest, word)
		return ok && (after == "" || strings.ContainsRune(whitespace, rune(after[0])))
	}
	switch {
	case rest == "":
		return 0
	case rest[0] == '#', rest[0] == '%' && startsLine:
		line, _, _ := strings.Cut(rest, "\n")
		return len(line)
	case startsLine && (isWord("---") || isWord("...")):
		return len("---")
	case rest[0] == '[', rest[0] == '{':
		c.brackets++
		return 1
	case c.brackets > 0 && (rest[0] == ']' || rest[0] == '}'):
		c.brackets--
		return 1
	case c.brackets > 0 && (rest[0] == ',' || rest[0] == ':'), isWord(":"), isWord("-"), isWord("?"):
		return 1
	}
	return 0
}

// misreadError does not quote the text, which may be a password.
func (c *cursor) misreadError() error {
	before := c.text[:c.offset]
	column := utf8.RuneCountInString(before[strings.LastIndexByte(before, '\n')+1:]) + 1
	return positionError{strings.Count(before, "\n") + 1, column,
		"this text would be ignored or misread: check the indentation, or put the value in quotes"}
}

// matchWords checks that source begins with the words of value, and returns how many bytes they take. In the result,
// the spacing within a line is that of source. Line breaks stay as the parser has folded them.
func matchWords(source, value string) (result string, length int, ok bool) {
	var b strings.Builder
	rest := source
	for value != "" {
		parsedGap := cutGap(&value)
		typedGap := cutGap(&rest)
		word, found := matchWord(rest, value)
		splitsWord := b.Len() > 0 && word != "" && typedGap == ""
		if !found || splitsWord {
			return "", 0, false
		}
		if strings.Contains(parsedGap, "\n") || strings.Contains(typedGap, "\n") {
			typedGap = parsedGap
		}
		b.WriteString(typedGap)
		b.WriteString(word)
		value = value[len(word):]
		rest = rest[len(word):]
	}
	return b.String(), len(source) - len(rest), true
}

// matchWord returns the first word of value if source begins with it. It stops at the first difference, because seek
// tries it after each piece of layout.
func matchWord(source, value string) (word string, ok bool) {
	for i := range len(value) {
		if strings.IndexByte(whitespace, value[i]) >= 0 {
			return value[:i], true
		}
		if i == len(source) || source[i] != value[i] {
			return "", false
		}
	}
	return value, true
}

// cutGap removes and returns the whitespace at the start of text.
func cutGap(text *string) string {
	whole := *text
	*text = strings.TrimLeft(whole, whitespace)
	return whole[:len(whole)-len(*text)]
}

var quoted = regexp.MustCompile(`(?s)^(?:"(?:[^"\\]|\\.)*"|'(?:[^']|'')*')`)

// matchQuoted is matchWords for a value in quotes. It updates the value if it matches.
func matchQuoted(source string, value *string) (length int, ok bool) {
	typed := quoted.FindString(source)
	if typed == "" {
		return 0, false
	}
	inner := typed[1 : len(typed)-1]
	if typed[0] == '\'' {
		inner = strings.ReplaceAll(inner, "''", "'")
	} else if strings.Contains(inner, `\`) {
		return len(typed), matchEscaped(typed, value)
	}
	result, n, ok := matchWords(inner, *value)
	if ok = ok && n == len(inner); ok {
		*value = result
	}
	return len(typed), ok
}

// matchEscaped has the lexer decode a value with escapes once more, alone. Its tabs are written as escapes too.
func matchEscaped(typed string, value *string) bool {
	tokens := lexer.Tokenize(replaceTabs(typed, strings.NewReplacer(`\\`, `\\`, "\\\t", `\t`, "\t", `\t`)))
	if len(tokens) != 1 || !slices.Equal(strings.Fields(tokens[0].Value), strings.Fields(*value)) {
		return false
	}
	*value = tokens[0].Value
	return true
}

// checkTag refuses a tag whose meaning would be dropped, such as !include or !vault.
// Ansible's !unsafe means plain text.
func checkTag(n *ast.TagNode) error {
	tag := n.Start.Value
	_, isEmpty := n.Value.(*ast.NullNode)
	if text, ok := scalarText(n.Value); ok { // Some libraries write a null in quotes.
		isEmpty = isEmpty || slices.Contains([]string{"", "~", "null", "Null", "NULL"}, text)
	}
	switch {
	case tag == string(token.NullTag) && !isEmpty:
		return errorAt(n.Start, "the value after %s would be ignored: remove one of the two", tag)
	case tag == "!" || tag == "!unsafe" || strings.HasPrefix(tag, "!!") || strings.HasPrefix(tag, "!<tag:yaml.org,"):
		return nil
	}
	return errorAt(n.Start, "the tag %.40s is not supported; if the ! is text, put the value in quotes", tag)
}
