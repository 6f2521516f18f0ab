package configfile

import (
	"errors"
	"fmt"
	"io"
	"reflect"
	"strconv"
	"strings"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/parser"
	"github.com/goccy/go-yaml/token"
)

// DecodeYAML strictly decodes a configuration file into a pointer: an unknown key is an error, and a key without
// a value keeps its default. No other text is ignored, except comments: see reconcile.go.
//
// Errors include the position as [line:column]. If a look-alike character is the
// cause, they name it and its replacement. io.EOF means that the file has only comments or a null. Time and
// memory are bounded for any input: see limits.go.
func DecodeYAML(raw []byte, into any) error {
	return decoder{lines: Lines{}, usage: newUsage()}.decodeFile(raw, into, shape{maxValues, maxDepth})
}

// Lines maps the keys and list items of a file, such as pairs[2].name, to their line numbers.
type Lines map[string]int

// Find returns the line of a path or, if the file lacks it, of the nearest enclosing key or item.
func (l Lines) Find(path string) int {
	for l[path] == 0 && path != "" {
		path = path[:max(0, strings.LastIndexAny(path, ".["))]
	}
	return max(1, l[path])
}

// Inventory describes a file that [DecodeInventory] has read.
type Inventory struct {
	Lines Lines
	// Warnings name the keys that have no effect: those without a value, and those that every merge overrides.
	Warnings []string
}

// DecodeInventory is [DecodeYAML] for a file that lists thousands of similar items. Top-level keys that begin with x-
// may hold anchors, if aliases use all that they contain. Errors and warnings begin with name:line:column.
func DecodeInventory(name string, raw []byte, into any) (Inventory, error) {
	locate := func(at positionError) string {
		return fmt.Sprintf("%s:%d:%d: %s", name, at.line, at.column, strings.ReplaceAll(at.what, "\n", "; "))
	}
	d := decoder{lines: Lines{}, usage: newUsage(), allowsSections: true}
	err := d.decodeFile(raw, into, shape{maxInventoryValues, maxInventoryDepth})
	if at, ok := errors.AsType[positionError](err); ok {
		return Inventory{}, errors.New(locate(at))
	}
	if err != nil {
		return Inventory{}, fmt.Errorf("%s: %w", name, err)
	}
	result := Inventory{Lines: d.lines}
	for _, at := range d.usage.listIneffective() {
		result.Warnings = append(result.Warnings, locate(at))
	}
	return result, nil
}

func (d decoder) decodeFile(raw []byte, into any, limit shape) error {
	plain := strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(Decode(raw)))
	if err := checkText(plain); err != nil {
		return err
	}
	text := newSourceText(plain)
	if err := checkTokens(text.tokens, limit); err != nil {
		return err
	}
	if err := text.checkLookalikes(); err != nil {
		return err
	}
	body, err := text.parse()
	if err != nil {
		return err
	}
	aliases, err := resolveAliases(body, limit)
	if err != nil {
		return err
	}
	d.aliases = aliases
	d.root = reflect.TypeOf(into)
	err = d.decode(body, reflect.ValueOf(into).Elem(), "")
	if at, ok := errors.AsType[positionError](err); ok {
		if bad := text.explainError(at.line, false); bad != nil {
			return bad
		}
	}
	if err != nil {
		return err
	}
	return d.usage.checkSections()
}

// withoutEmptyDocuments removes comments, and each --- that another one follows. The parser would stop at such a pair.
func withoutEmptyDocuments(tokens token.Tokens) (kept token.Tokens) {
	for _, one := range tokens {
		isHeader := one.Type == token.DocumentHeaderType
		switch {
		case one.Type == token.CommentType:
		case isHeader && len(kept) > 0 && kept[len(kept)-1].Type == token.DocumentHeaderType:
			kept[len(kept)-1] = one
		default:
			kept = append(kept, one)
		}
	}
	return kept
}

// parse returns the only document of the file, or io.EOF.
func (t sourceText) parse() (ast.Node, error) {
	file, err := parser.Parse(withoutEmptyDocuments(t.tokens), 0)
	if syntax, ok := errors.AsType[yaml.Error](err); ok && syntax.GetToken() != nil {
		if bad := t.explainError(syntax.GetToken().Position.Line, true); bad != nil {
			return nil, bad
		}
		// The library's own text quotes the surrounding lines, which may be long or hold a password.
		return nil, errorAt(syntax.GetToken(), "%s", shorten(syntax.GetMessage(), maxMessage))
	}
	if err != nil {
		return nil, err
	}
	var body ast.Node
	for _, doc := range file.Docs {
		switch {
		case doc.Body == nil || doc.Body.Type() == ast.DirectiveType || doc.Body.Type() == ast.NullType:
		case body != nil:
			return nil, errorAt(doc.Body.GetToken(), "a second YAML document would be ignored: remove the --- above it")
		default:
			body = doc.Body
		}
	}
	if err := reconcile(t.text, file.Docs); err != nil {
		return nil, err
	}
	if body == nil {
		return nil, io.EOF
	}
	return body, nil
}

// EncodeYAML encodes a configuration so that it decodes to the same value.
func EncodeYAML(value any) (string, error) {
	raw, err := yaml.MarshalWithOptions(value, yaml.CustomMarshaler(func(s string) ([]byte, error) {
		if len(s) > maxMessage { // the library would tokenize it, whatever it holds
			return []byte(strconv.QuoteToASCII(s)), nil
		}
		plain, err := yaml.Marshal(s)
		if err != nil {
			return nil, err
		}
		if bad := newSourceText(string(plain)).checkLookalikes(); bad != nil {
			plain = []byte(strconv.QuoteToASCII(s))
		}
		return plain, nil
	}))
	return string(raw), err
}

const (
	maxMessage  = 600 // bytes of one problem
	maxProblems = 20
)

// JoinProblems joins the problems of a configuration into one error that fits on a screen.
func JoinProblems(problems []string) error {
	var shown []string
	for _, problem := range problems[:min(len(problems), maxProblems)] {
		shown = append(shown, shorten(problem, maxMessage))
	}
	if more := len(problems) - len(shown); more > 0 {
		shown = append(shown, fmt.Sprintf("and %d more", more))
	}
	return errors.New(strings.Join(shown, "; "))
}

// shorten removes the middle of a long text: a message names the key at its start and the remedy at its end.
func shorten(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	return strings.ToValidUTF8(text[:limit/2]+"..."+text[len(text)-limit/2:], "")
}
