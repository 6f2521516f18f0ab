package configfile

import (
	"errors"
	"fmt"
	"io"
	"reflect"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v4"
	"go.yaml.in/yaml/v4/plugin/loaderlimits"
)

// DecodeYAML strictly decodes a configuration file into a pointer: an unknown key is an error, and a key without
// a value keeps its default. No other text is ignored, except comments.
//
// Errors include the position as [line:column]. If a look-alike character is the cause, they name it and its
// replacement. They quote a value only if its key takes a number, a duration or a boolean, so never a password.
// io.EOF means that the file has only comments or a null.
func DecodeYAML(raw []byte, into any) error {
	return newNormalizer(into).decode(raw, into, limits{maxValues, maxDepth})
}

// DecodeKnownKeys reads what it can from a file that is invalid, of another release or of another program. It ignores
// unknown keys and tags, and the last of duplicate keys wins. Every mapping within an interface is a map[string]any.
func DecodeKnownKeys(raw []byte, into any) error {
	root, err := parse(decodeLines(raw), maxDepth)
	if err != nil {
		return err
	}
	for node := range allNodes(root) {
		if node.Tag == "!!timestamp" {
			node.Tag = stringTag
		}
		for key := range allEntries(node) {
			if key = followAlias(key); key.Tag != mergeTag {
				key.Tag = stringTag
			}
		}
	}
	return root.Load(into, yaml.WithUniqueKeys(false))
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
	n := newNormalizer(into)
	n.allowsSections = true
	err := n.decode(raw, into, limits{maxInventoryValues, maxInventoryDepth})
	if at, ok := errors.AsType[positionError](err); ok {
		return Inventory{}, errors.New(locate(at))
	}
	if err != nil {
		return Inventory{}, fmt.Errorf("%s: %w", name, err)
	}
	result := Inventory{Lines: n.lines}
	for _, at := range n.listIneffective() {
		result.Warnings = append(result.Warnings, locate(at))
	}
	return result, nil
}

func (n *normalizer) decode(raw []byte, into any, limit limits) error {
	text := decodeLines(raw)
	root, err := parse(text, limit.depth)
	if err != nil {
		return err
	}
	c := checker{text: text, maxValues: limit.values}
	if err := c.check(root, "the file"); err != nil {
		return err
	}
	root, err = n.normalize(root, reflect.TypeOf(into), "")
	if at, ok := errors.AsType[positionError](err); ok {
		return explainError(text, at, at.line)
	}
	if err != nil {
		return err
	}
	if err := n.checkSections(); err != nil {
		return err
	}
	// The keys are unique by now, and the library's check would take quadratic time.
	return root.Load(into, yaml.WithKnownFields(), yaml.WithUniqueKeys(false))
}

// decodeLines returns a file as UTF-8 with LF line endings.
func decodeLines(raw []byte) string {
	return strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(Decode(raw)))
}

// versionDirective matches a leading %YAML 1.2. The library reads that version, but accepts only the number 1.1.
var versionDirective = regexp.MustCompile(`\A((?:\s|#.*\n)*%YAML[ \t]+1\.)2`)

// parse returns the only document of a file, or io.EOF. Empty documents do not count.
func parse(text string, depthLimit int) (*yaml.Node, error) {
	if err := checkSize(text); err != nil {
		return nil, err
	}
	checkDepth := loaderlimits.DepthFunc(func(depth int, _ *yaml.DepthContext) error {
		if depth > depthLimit {
			return fmt.Errorf(limitFormat, depthLimit, "levels of nesting")
		}
		return nil
	})
	input := versionDirective.ReplaceAllString(maskUnreadable(text), "${1}1")
	loader, err := yaml.NewLoader(strings.NewReader(input), yaml.WithPlugin(loaderlimits.New(checkDepth)))
	if err != nil {
		return nil, err
	}
	var root *yaml.Node
	for {
		var document yaml.Node
		err := loader.Load(&document)
		if syntax, ok := errors.AsType[*yaml.LoadError](err); ok {
			return nil, describeSyntaxError(text, syntax)
		}
		switch {
		case errors.Is(err, io.EOF) && root != nil:
			return root, nil
		case err != nil:
			return nil, err
		case isNull(document.Content[0]):
		case root != nil:
			return nil, errorAt(document.Content[0], "a second YAML document would be ignored: remove the --- above it")
		default:
			root = document.Content[0]
		}
	}
}

func describeSyntaxError(text string, err *yaml.LoadError) error {
	at := positionError{err.Mark.Line, err.Mark.Column, err.Message}
	if err.Stage == yaml.ComposerStage { // The library's message quotes the alias, which may be a password.
		at.what = "the alias has no anchor above it; if the * is text, put the value in quotes"
		return at
	}
	if err.ContextMsg != "" && err.ContextMark.Line != at.line {
		at.what += fmt.Sprintf(" (%s that begins on line %d)", err.ContextMsg, err.ContextMark.Line)
	}
	return explainError(text, at, findPreviousLine(text, at.line))
}
