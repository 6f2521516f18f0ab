package configfile

import (
	"bytes"
	"encoding/json/jsontext"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v4"
)

// EncodeYAML encodes a configuration so that it decodes to the same value.
func EncodeYAML(value any) (string, error) {
	var root yaml.Node
	if err := root.Encode(value); err != nil {
		return "", err
	}
	return dump(&root)
}

// ConvertJSON returns a JSON document as YAML, with its keys in the same order.
func ConvertJSON(raw []byte) (string, error) {
	root, err := readJSON(jsontext.NewDecoder(bytes.NewReader(raw)))
	if err != nil {
		return "", err
	}
	return dump(root)
}

// readJSON reads one value. The YAML parser would take some characters in JSON's strings for line breaks.
func readJSON(d *jsontext.Decoder) (*yaml.Node, error) {
	token, err := d.ReadToken()
	if err != nil {
		return nil, err
	}
	node := &yaml.Node{Kind: yaml.MappingNode}
	switch token.Kind() {
	case '{':
	case '[':
		node.Kind = yaml.SequenceNode
	case '"':
		return newScalar(stringTag, token.String()), nil
	default:
		return newScalar("", token.String()), nil
	}
	for d.PeekKind() != '}' && d.PeekKind() != ']' {
		child, err := readJSON(d)
		if err != nil {
			return nil, err
		}
		node.Content = append(node.Content, child)
	}
	_, err = d.ReadToken()
	return node, err
}

// specialInYAML11 matches text that a YAML 1.1 reader takes for a boolean, a number in base 60 or an operator.
var specialInYAML11 = regexp.MustCompile(`^(?i:y|yes|n|no|on|off|<<|=|[-+]?\d[\d_]*(:[0-5]?\d)+(\.[\d_]*)?)$`)

// dump puts text in double quotes where [DecodeYAML] or another reader needs them.
func dump(root *yaml.Node) (string, error) {
	for node := range allNodes(root) {
		if node.Kind != yaml.ScalarNode || node.ShortTag() != stringTag {
			continue
		}
		_, hasLookalike := findEdgeLookalike(node.Value)
		needsEscape := strings.ContainsFunc(node.Value, isUnreadable)
		if hasLookalike || needsEscape || node.Style == yaml.SingleQuotedStyle || specialInYAML11.MatchString(node.Value) {
			node.Style = yaml.DoubleQuotedStyle
		}
	}
	text, err := yaml.Dump(root, yaml.WithLineWidth(-1), yaml.WithQuotePreference(yaml.QuoteDouble))
	return string(text), err
}
