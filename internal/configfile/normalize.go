package configfile

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// anchorSectionPrefix begins the top-level keys of an inventory that only hold anchors, as in a Compose file.
const anchorSectionPrefix = "x-"

// OneOrMore is a list whose only item may be written without brackets.
type OneOrMore []string

// normalizer compares a checked document with the Go type that it is meant for, and returns a copy that the library
// cannot misread: without aliases, merges and nulls, and with one spelling for each value. The library's own errors
// would name Go types instead of keys, and quote values.
type normalizer struct {
	root           reflect.Type // for suggestions of keys
	allowsSections bool         // see anchorSectionPrefix

	lines    Lines
	sections []entry
	aliased  map[*yaml.Node]bool   // the targets of the aliases that were followed
	used     map[*yaml.Node]bool   // keys whose value has reached the result at least once
	skipped  map[*yaml.Node]string // keys that were passed over at least once, with the reason
}

// entry is one key of a mapping with its value.
type entry struct {
	name       string
	key, value *yaml.Node
}

func newNormalizer(into any) *normalizer {
	return &normalizer{
		root: reflect.TypeOf(into), lines: Lines{},
		aliased: map[*yaml.Node]bool{}, used: map[*yaml.Node]bool{}, skipped: map[*yaml.Node]string{},
	}
}

func (n *normalizer) resolve(node *yaml.Node) *yaml.Node {
	if node.Kind == yaml.AliasNode {
		n.aliased[node.Alias] = true
	}
	return followAlias(node)
}

func mismatchError(node *yaml.Node, path, expected string) error {
	return errorAt(node, "%s must be %s", cmp.Or(path, "the file"), expected)
}

// normalize returns the copy of a node for a value of type t. path names the key in errors.
func (n *normalizer) normalize(node *yaml.Node, t reflect.Type, path string) (*yaml.Node, error) {
	node = n.resolve(node)
	switch kind := t.Kind(); {
	case isNull(node):
		return newEmptyValue(t), nil
	case kind == reflect.Pointer:
		return n.normalize(node, t.Elem(), path)
	case kind == reflect.Struct || kind == reflect.Map:
		return n.normalizeMapping(node, t, path)
	case kind == reflect.Slice:
		return n.normalizeList(node, t, path)
	case node.Kind != yaml.ScalarNode:
		return nil, mismatchError(node, path, "a single value, not a list or keys; put text with [, { or a colon in quotes")
	}
	text := node.Value
	if node.Tag == "!!binary" {
		decoded, err := base64.StdEncoding.DecodeString(text)
		if err != nil {
			return nil, mismatchError(node, path, "base64 after !!binary")
		}
		text = string(decoded)
	}
	scalar, expected := normalizeScalar(text, t)
	if scalar == nil {
		return nil, mismatchError(node, path, expected)
	}
	return scalar, nil
}

// newEmptyValue stands for a missing value in a list or a map. The library would drop a null from a list, and so hide
// the item from validation.
func newEmptyValue(t reflect.Type) *yaml.Node {
	switch t.Kind() {
	case reflect.Struct:
		return &yaml.Node{Kind: yaml.MappingNode}
	case reflect.Pointer, reflect.Map, reflect.Slice:
		return newScalar(nullTag, "")
	case reflect.String:
		return newScalar(stringTag, "")
	default:
		return newScalar("", fmt.Sprint(reflect.Zero(t)))
	}
}

func (n *normalizer) normalizeList(node *yaml.Node, t reflect.Type, path string) (*yaml.Node, error) {
	items := node.Content
	switch {
	case node.Kind == yaml.ScalarNode && t == reflect.TypeFor[OneOrMore]():
		items = []*yaml.Node{node}
	case node.Kind != yaml.SequenceNode:
		return nil, mismatchError(node, path, "a list: write [a, b], or one item to a line after a dash")
	}
	list := &yaml.Node{Kind: yaml.SequenceNode}
	for i, item := range items {
		itemPath := fmt.Sprintf("%s[%d]", path, i)
		n.lines[itemPath] = item.Line
		value, err := n.normalize(item, t.Elem(), itemPath)
		if err != nil {
			return nil, err
		}
		list.Content = append(list.Content, value)
	}
	return list, nil
}

func (n *normalizer) normalizeMapping(node *yaml.Node, t reflect.Type, path string) (*yaml.Node, error) {
	entries, err := n.appendEntries(nil, node, path, map[string]bool{})
	if err != nil {
		return nil, err
	}
	mapping := &yaml.Node{Kind: yaml.MappingNode}
	for _, e := range entries {
		if n.allowsSections && path == "" && strings.HasPrefix(e.name, anchorSectionPrefix) {
			n.sections = append(n.sections, e)
			continue
		}
		valueType := findValueType(t, e.name)
		if valueType == nil {
			return nil, n.unknownKeyError(e, path)
		}
		valuePath := strings.TrimPrefix(path+"."+shorten(e.name, maxShownKey), ".")
		n.lines[valuePath] = e.key.Line
		if isNull(n.resolve(e.value)) {
			n.skipped[e.key] = "has no value, and counts as omitted"
			if t.Kind() == reflect.Struct {
				continue // The library would erase a default list.
			}
		} else {
			n.used[e.key] = true
		}
		value, err := n.normalize(e.value, valueType, valuePath)
		if err != nil {
			return nil, err
		}
		mapping.Content = append(mapping.Content, newScalar(stringTag, e.name), value)
	}
	return mapping, nil
}

// appendEntries appends the keys of a mapping that are not taken yet: first its own, then those that it merges with <<.
func (n *normalizer) appendEntries(all []entry, node *yaml.Node, path string, taken map[string]bool) ([]entry, error) {
	if node.Kind != yaml.MappingNode {
		return nil, mismatchError(node, path, "keys with values, such as `key: value` with a space after the colon")
	}
	var merged []*yaml.Node
	own := map[string]bool{}
	for key, value := range allEntries(node) {
		name := n.resolve(key)
		switch {
		case name.Kind != yaml.ScalarNode || isNull(name):
			return nil, errorAt(key, "a key in %s must be text: put it in quotes", cmp.Or(path, "the file"))
		case own[name.Value]:
			return nil, errorAt(key, "key %.128q is already defined", name.Value)
		case key.Tag == mergeTag && n.resolve(value).Kind == yaml.SequenceNode:
			merged = n.resolve(value).Content
		case key.Tag == mergeTag:
			merged = []*yaml.Node{value}
		case taken[name.Value]:
			n.skipped[key] = "has no effect, because it is overridden wherever it is merged"
		default:
			taken[name.Value] = true
			all = append(all, entry{name.Value, key, value})
		}
		own[name.Value] = true
	}
	for _, source := range merged {
		var err error
		if all, err = n.appendEntries(all, n.resolve(source), path, taken); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// findValueType returns the type of a key's value in a map or a struct, or nil if the struct has no such key.
func findValueType(t reflect.Type, key string) reflect.Type {
	if t.Kind() == reflect.Map {
		return t.Elem()
	}
	for field := range t.Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("yaml"), ",")
		if field.IsExported() && name != "-" && cmp.Or(name, strings.ToLower(field.Name)) == key {
			return field.Type
		}
	}
	return nil
}

func (n *normalizer) unknownKeyError(e entry, path string) error {
	key := shorten(e.name, maxShownKey)
	err := errorAt(e.key, "unknown field %q", key)
	if path != "" {
		err.what += " in " + path
	}
	switch keys := suggestKeys(key, n.root); {
	case len(keys) == 1 && keys[0] == key:
		err.what += "\nit belongs in another section: check the indentation"
	case len(keys) > 0:
		err.what += "\ndid you mean " + strings.Join(keys, " or ") + "?"
	case n.allowsSections && path == "" && e.value.Anchor != "":
		err.what += "\nto share an anchor, name the key " + anchorSectionPrefix + strings.TrimPrefix(key, "x_")
	}
	return err
}

// checkSections refuses a part of an x- section that no alias has used. Otherwise x-defaults, or a key beside an
// anchor, would look as if it had an effect.
func (n *normalizer) checkSections() error {
	for _, e := range n.sections {
		if node := n.findUnused(e.value); node != nil {
			return errorAt(node, "nothing uses this part of %s, which only holds anchors: refer to it with an alias, or "+
				"remove it", shorten(e.name, maxShownKey))
		}
	}
	return nil
}

// findUnused returns the first anchor or value in node that is not part of an alias's target, or nil.
func (n *normalizer) findUnused(node *yaml.Node) *yaml.Node {
	if n.aliased[node] {
		return nil
	}
	if node.Anchor != "" || len(node.Content) == 0 {
		return node
	}
	for i, part := range node.Content {
		if node.Kind == yaml.MappingNode && i%2 == 0 {
			continue // a key
		}
		if unused := n.findUnused(part); unused != nil {
			return unused
		}
	}
	return nil
}

// listIneffective returns the keys that are valid YAML but never have an effect, in the order of the file.
func (n *normalizer) listIneffective() (all []positionError) {
	for key, reason := range n.skipped {
		if !n.used[key] {
			all = append(all, errorAt(key, "%s %s", shorten(key.Value, maxShownKey), reason))
		}
	}
	slices.SortFunc(all, func(a, b positionError) int { return cmp.Or(a.line-b.line, a.column-b.column) })
	return all
}
