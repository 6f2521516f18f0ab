package configfile

import (
	"fmt"
	"strings"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"
)

// Limits of a YAML file; docs/reference/configuration.md states the main ones. Each is checked before the stage whose
// cost it bounds: the lexer allocates some 200 bytes for each token, and the parser is quadratic in the keys of a
// mapping and stores the whole path of keys with each value.
const (
	maxLines       = 50_000
	maxPunctuation = 100_000
	maxValues      = 20_000 // keys, values and list items, with aliases expanded
	maxMappingKeys = 1_000
	maxListItems   = 5_000
	maxKeyLength   = 128
	maxDepth       = 16
	maxAliases     = 1_000 // anchors, aliases and tags
	// maxRescanned is in bytes. The lexer rereads the rest of the file at each <<, and of the line at each tab.
	maxRescanned = 32 << 20
)

// shape holds the limits that depend on the kind of file. The parser's memory grows with their product.
type shape struct{ values, depth int }

// An inventory is longer than a configuration, but flatter.
const (
	maxInventoryValues = 100_000
	maxInventoryDepth  = 7
)

func limitError(at *token.Token, limit int, unit string) error {
	return errorAt(at, "more than the limit of %d %s: check that it is the right file", limit, unit)
}

// checkText bounds the number of tokens without tokenizing.
func checkText(text string) error {
	if len(text) > MaxSize {
		return fmt.Errorf("larger than the limit of %d MiB: check that it is the right file", MaxSize>>20)
	}
	lines := 0
	punctuation := 0
	rescanned := int64(0)
	for line := range strings.Lines(text) {
		lines++
		if strings.HasPrefix(strings.TrimLeft(line, " "), "#") {
			// It is a comment, unless it is the last line of a quoted value.
			line = strings.TrimLeftFunc(line, func(r rune) bool { return r != '"' && r != '\'' })
		}
		for _, c := range []byte(line) {
			if strings.IndexByte("[]{},:-?&*!|>\"'%@`", c) >= 0 {
				punctuation++
			}
		}
		rescanned += int64(strings.Count(line, "<<"))*int64(len(text)) + int64(strings.Count(line, "\t"))*int64(len(line))
		at := &token.Token{Position: &token.Position{Line: lines, Column: 1}}
		switch {
		case lines > maxLines:
			return limitError(at, maxLines, "lines")
		case punctuation > maxPunctuation:
			return limitError(at, maxPunctuation, "brackets, quotes and other YAML punctuation")
		case rescanned > maxRescanned:
			return errorAt(at, "more << or tabs than the limit for a file of this size: check that it is the right file")
		}
	}
	return nil
}

// level is an open mapping or list.
type level struct {
	column int // 0: it is between brackets
	keys   int
}

// nesting tracks the structure of a file through its tokens.
type nesting []level

// enterBlock makes the block collection whose entries start at a column the innermost one.
func (n *nesting) enterBlock(column int) {
	for len(*n) > 0 && (*n)[len(*n)-1].column > column {
		*n = (*n)[:len(*n)-1]
	}
	if len(*n) == 0 || ((*n)[len(*n)-1].column != 0 && (*n)[len(*n)-1].column < column) {
		*n = append(*n, level{column: column})
	}
}

// addToken processes the next token. entry is the first token of the preceding key.
func (n *nesting) addToken(one, entry *token.Token) {
	switch one.Type {
	case token.SequenceStartType, token.MappingStartType:
		*n = append(*n, level{})
	case token.SequenceEndType, token.MappingEndType:
		*n = (*n)[:max(0, len(*n)-1)]
	case token.SequenceEntryType:
		n.enterBlock(max(1, one.Position.Column))
	case token.MappingKeyType, token.MappingValueType:
		n.enterBlock(max(1, entry.Position.Column))
		(*n)[len(*n)-1].keys++
	default:
	}
}

// checkTokens bounds the work of the parser.
func checkTokens(tokens token.Tokens, limit shape) error {
	var open nesting
	var previous, entry *token.Token
	values := 0
	aliases := 0
	for _, one := range tokens {
		if one.Type == token.CommentType {
			continue
		}
		if previous == nil || previous.Position.Line != one.Position.Line || previous.Type == token.MappingValueType ||
			previous.Type == token.SequenceEntryType || previous.Type == token.MappingKeyType {
			entry = one
		}
		open.addToken(one, entry)
		switch one.Type {
		case token.AnchorType, token.AliasType, token.TagType:
			aliases++
		case token.MappingValueType, token.CollectEntryType, token.SequenceEndType, token.MappingEndType:
		default:
			values++
		}
		switch {
		case len(open) > limit.depth:
			return limitError(one, limit.depth, "levels of nesting")
		case len(open) > 0 && open[len(open)-1].keys > maxMappingKeys:
			return limitError(entry, maxMappingKeys, "keys in one mapping")
		case one.Type == token.MappingValueType && previous != nil && len(previous.Value) > maxKeyLength:
			return limitError(previous, maxKeyLength, "bytes in a key")
		case aliases > maxAliases:
			return limitError(one, maxAliases, "anchors, aliases and tags")
		case values > limit.values:
			return limitError(one, limit.values, "keys and values")
		}
		previous = one
	}
	return nil
}

// expansion is the size that a part of a file has with its aliases expanded.
type expansion struct{ values, bytes int }

// anchor is a named part of a file.
type anchor struct {
	node ast.Node
	size expansion
}

// aliasResolver measures a document in one pass, without expanding anything.
type aliasResolver struct {
	anchors map[string]anchor
	targets map[*ast.AliasNode]ast.Node
	total   expansion
	limit   shape
}

// resolveAliases returns what each alias stands for, and refuses a document that is too large with them expanded. An
// anchor is known only after its value, so no alias can contain itself.
func resolveAliases(body ast.Node, limit shape) (map[*ast.AliasNode]ast.Node, error) {
	r := &aliasResolver{anchors: map[string]anchor{}, targets: map[*ast.AliasNode]ast.Node{}, limit: limit}
	return r.targets, r.walk(body)
}

func (r *aliasResolver) walk(nodes ...ast.Node) error {
	for _, node := range nodes {
		if node == nil {
			continue
		}
		if err := r.measure(node); err != nil {
			return err
		}
		switch {
		case r.total.values > r.limit.values:
			return limitError(node.GetToken(), r.limit.values, "keys and values, with aliases expanded")
		case r.total.bytes > MaxSize:
			return limitError(node.GetToken(), MaxSize>>20, "MiB, with aliases expanded")
		}
	}
	return nil
}

func (r *aliasResolver) measure(node ast.Node) error {
	switch n := node.(type) {
	case *ast.AnchorNode:
		before := r.total
		err := r.walk(n.Value)
		r.anchors[n.Name.GetToken().Value] = anchor{
			n.Value, expansion{r.total.values - before.values, r.total.bytes - before.bytes},
		}
		return err
	case *ast.AliasNode:
		name := n.Value.GetToken().Value
		a, found := r.anchors[name]
		if !found {
			return errorAt(n.GetToken(), "the alias *%.40s has no anchor above it; if the * is text, put the value in quotes",
				name)
		}
		r.targets[n] = a.node
		r.total = expansion{r.total.values + a.size.values, r.total.bytes + a.size.bytes}
	case *ast.TagNode:
		return r.walk(n.Value)
	case *ast.MappingKeyNode:
		return r.walk(n.Value)
	case *ast.MappingValueNode:
		return r.walk(n.Key, n.Value)
	case *ast.MappingNode:
		r.total.values++
		for _, entry := range n.Values {
			if err := r.walk(entry); err != nil {
				return err
			}
		}
	case *ast.SequenceNode:
		if len(n.Values) > maxListItems {
			return limitError(n.GetToken(), maxListItems, "items in one list")
		}
		r.total.values++
		return r.walk(n.Values...)
	default:
		text, _ := scalarText(node)
		r.total = expansion{r.total.values + 1, r.total.bytes + len(text)}
	}
	return nil
}
