package configfile

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"reflect"
	"strings"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"
)

// decoder fills a configuration from a parsed file. The destination's type determines how a value is parsed. The
// library's decoder infers the type from the value instead, which turns the host 007 into "7".
type decoder struct {
	aliases map[*ast.AliasNode]ast.Node
	root    reflect.Type // for suggestions of keys
	lines   Lines
	usage   *usage
	// allowsSections permits top-level keys that only hold anchors.
	allowsSections bool
}

// decode sets into from node. path names the key in errors.
func (d decoder) decode(node ast.Node, into reflect.Value, path string) error {
	if node = d.resolveNode(node); node == nil {
		return nil
	}
	if custom, ok := reflect.TypeAssert[yaml.InterfaceUnmarshaler](into.Addr()); ok {
		return custom.UnmarshalYAML(func(v any) error { return d.decode(node, reflect.ValueOf(v).Elem(), path) })
	}
	switch into.Kind() {
	case reflect.Pointer:
		if into.IsNil() {
			into.Set(reflect.New(into.Type().Elem()))
		}
		return d.decode(node, into.Elem(), path)
	case reflect.Struct:
		return d.decodeStruct(node, into, path)
	case reflect.Map:
		return d.decodeMap(node, into, path)
	case reflect.Slice:
		return d.decodeList(node, into, path)
	default:
		text, ok := scalarText(node)
		if !ok {
			return mismatchError(node, path, "a single value, not a list or keys; put text with [, { or a colon in quotes")
		}
		if expected := setScalar(text, into); expected != "" {
			return mismatchError(node, path, expected)
		}
		return nil
	}
}

func mismatchError(node ast.Node, path, expected string) error {
	return errorAt(node.GetToken(), "%s must be %s", cmp.Or(path, "the file"), expected)
}

// resolveNode removes anchors and tags and follows aliases. It returns nil for a missing value.
func (d decoder) resolveNode(node ast.Node) ast.Node {
	switch n := node.(type) {
	case *ast.NullNode:
		return nil
	case *ast.AnchorNode:
		return d.resolveNode(n.Value)
	case *ast.AliasNode:
		d.usage.aliased[d.aliases[n]] = true
		return d.resolveNode(d.aliases[n])
	case *ast.MappingKeyNode:
		return d.resolveNode(n.Value)
	case *ast.TagNode:
		value := d.resolveNode(n.Value)
		text, isScalar := scalarText(value)
		switch tag := token.ReservedTagKeyword(n.Start.Value); {
		case tag == token.NullTag:
			return nil
		case tag == token.BinaryTag && isScalar:
			if decoded, err := base64.StdEncoding.DecodeString(text); err == nil {
				return &ast.StringNode{BaseNode: &ast.BaseNode{}, Token: value.GetToken(), Value: string(decoded)}
			}
		}
		return value
	default:
		return node
	}
}

// scalarText returns a single value as it was typed, without its quotes.
func scalarText(node ast.Node) (string, bool) {
	switch n := node.(type) {
	case *ast.StringNode:
		return n.Value, true
	case *ast.LiteralNode:
		return n.Value.Value, true
	case ast.ScalarNode:
		return n.GetToken().Value, true
	default:
		return "", false
	}
}

// entry is one key of a mapping with its value.
type entry struct {
	key   string
	at    *token.Token
	value ast.Node
}

// listEntries lists a mapping. Its own keys override those that it merges with <<.
func (d decoder) listEntries(node ast.Node, path string) ([]entry, error) {
	mapping, ok := node.(ast.MapNode)
	if !ok {
		return nil, mismatchError(node, path, "keys with values, such as `key: value` with a space after the colon")
	}
	var all, merged []entry
	seen := map[string]bool{}
	for i := mapping.MapRange(); i.Next(); {
		if i.Key().IsMergeKey() {
			more, err := d.mergedEntries(i.Value(), path)
			if err != nil {
				return nil, err
			}
			merged = append(merged, more...)
			continue
		}
		key, ok := scalarText(d.resolveNode(i.Key()))
		switch {
		case !ok:
			return nil, errorAt(i.Key().GetToken(), "a key must be text: put it in quotes")
		case seen[key]:
			return nil, errorAt(i.Key().GetToken(), "key %.128q is already defined", key)
		}
		seen[key] = true
		all = append(all, entry{key, i.Key().GetToken(), i.Value()})
	}
	for _, e := range merged {
		if seen[e.key] {
			d.usage.skipped[e.at] = "has no effect, because it is overridden wherever it is merged"
			continue
		}
		seen[e.key] = true
		all = append(all, e)
	}
	return all, nil
}

// mergedEntries lists the value of a << key: a mapping, or a list of mappings.
func (d decoder) mergedEntries(node ast.Node, path string) (all []entry, err error) {
	sources := []ast.Node{node}
	if list, ok := d.resolveNode(node).(*ast.SequenceNode); ok {
		sources = list.Values
	}
	for _, source := range sources {
		more, err := d.listEntries(cmp.Or(d.resolveNode(source), source), path)
		if err != nil {
			return nil, err
		}
		all = append(all, more...)
	}
	return all, nil
}

func childPath(path, key string) string { return strings.TrimPrefix(path+"."+key, ".") }

func (d decoder) decodeStruct(node ast.Node, into reflect.Value, path string) error {
	entries, err := d.listEntries(node, path)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if d.allowsSections && path == "" && strings.HasPrefix(e.key, anchorSectionPrefix) {
			d.usage.sections = append(d.usage.sections, e)
			continue
		}
		field, found := fieldOf(into, e.key)
		if !found {
			return d.unknownKey(e, path)
		}
		if err := d.decodeEntry(e, field, childPath(path, e.key)); err != nil {
			return err
		}
	}
	return nil
}

func (d decoder) decodeEntry(e entry, into reflect.Value, path string) error {
	d.lines[path] = e.at.Position.Line
	if d.resolveNode(e.value) == nil {
		d.usage.skipped[e.at] = "has no value, and counts as omitted"
		return nil
	}
	d.usage.used[e.at] = true
	return d.decode(e.value, into, path)
}

func fieldOf(v reflect.Value, key string) (reflect.Value, bool) {
	for field := range v.Type().Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("yaml"), ",")
		if field.IsExported() && name != "-" && cmp.Or(name, strings.ToLower(field.Name)) == key {
			return v.FieldByIndex(field.Index), true
		}
	}
	return reflect.Value{}, false
}

func (d decoder) unknownKey(e entry, path string) error {
	key := shorten(e.key, maxKeyLength)
	err := errorAt(e.at, "unknown field %q", key)
	if path != "" {
		err.what += " in " + path
	}
	_, hasAnchor := e.value.(*ast.AnchorNode)
	switch keys := suggestKeys(key, d.root); {
	case len(keys) == 1 && keys[0] == key:
		err.what += "\nit belongs in another section: check the indentation"
	case len(keys) > 0:
		err.what += "\ndid you mean " + strings.Join(keys, " or ") + "?"
	case d.allowsSections && path == "" && hasAnchor:
		err.what += "\nto share an anchor, name the key " + anchorSectionPrefix + strings.TrimPrefix(key, "x_")
	}
	return err
}

func (d decoder) decodeMap(node ast.Node, into reflect.Value, path string) error {
	entries, err := d.listEntries(node, path)
	if err != nil {
		return err
	}
	into.Set(reflect.MakeMapWithSize(into.Type(), len(entries)))
	for _, e := range entries {
		value := reflect.New(into.Type().Elem()).Elem()
		if err := d.decodeEntry(e, value, childPath(path, shorten(e.key, maxKeyLength))); err != nil {
			return err
		}
		into.SetMapIndex(reflect.ValueOf(e.key).Convert(into.Type().Key()), value)
	}
	return nil
}

func (d decoder) decodeList(node ast.Node, into reflect.Value, path string) error {
	list, ok := node.(*ast.SequenceNode)
	if !ok {
		return mismatchError(node, path, "a list: write [a, b], or one item to a line after a dash")
	}
	into.Set(reflect.MakeSlice(into.Type(), len(list.Values), len(list.Values)))
	for i, item := range list.Values {
		child := fmt.Sprintf("%s[%d]", path, i)
		if item != nil {
			d.lines[child] = item.GetToken().Position.Line
		}
		if err := d.decode(item, into.Index(i), child); err != nil {
			return err
		}
	}
	return nil
}
