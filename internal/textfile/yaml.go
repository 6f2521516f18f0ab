package textfile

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
)

// DecodeYAML strictly decodes a configuration file into a pointer: an unknown key is an error, and a key without
// a value keeps its default. Errors include the position as [line:column]. If a look-alike character is the
// cause, they name it and its replacement. io.EOF means that the file has only comments. Time and memory are
// bounded for any input: see limits.go.
func DecodeYAML(raw []byte, into any) error {
	return decodeYAML(raw, into, shape{maxValues, maxDepth}, Lines{})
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

// DecodeInventory is [DecodeYAML] for a file that lists thousands of similar items. It also returns their lines, for
// the caller's own checks. Errors begin with name:line:column.
func DecodeInventory(name string, raw []byte, into any) (Lines, error) {
	lines := Lines{}
	err := decodeYAML(raw, into, shape{maxInventoryValues, maxInventoryDepth}, lines)
	if at, ok := errors.AsType[positionError](err); ok {
		return nil, fmt.Errorf("%s:%d:%d: %s", name, at.line, at.column, strings.ReplaceAll(at.what, "\n", "; "))
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return lines, nil
}

func decodeYAML(raw []byte, into any, limit shape, lines Lines) error {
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
	d := decoder{aliases: aliases, root: reflect.TypeOf(into), lines: lines}
	err = d.decode(body, reflect.ValueOf(into).Elem(), "")
	if at, ok := errors.AsType[positionError](err); ok {
		if bad := text.explainError(at.line, false); bad != nil {
			return bad
		}
	}
	return err
}

// parse returns the only document of the file, or io.EOF.
func (t sourceText) parse() (ast.Node, error) {
	file, err := parser.Parse(t.tokens, 0)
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
