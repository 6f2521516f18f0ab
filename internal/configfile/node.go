package configfile

import (
	"iter"
	"slices"

	"go.yaml.in/yaml/v4"
)

const (
	stringTag = "!!str"
	nullTag   = "!!null"
	mergeTag  = "!!merge"
)

func newScalar(tag, value string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: tag, Value: value}
}

func followAlias(node *yaml.Node) *yaml.Node {
	if node.Kind == yaml.AliasNode {
		return node.Alias
	}
	return node
}

// isPlain reports whether a node is a single value that is neither in quotes nor a block.
func isPlain(node *yaml.Node) bool {
	return node.Kind == yaml.ScalarNode && node.Style&^yaml.TaggedStyle == 0
}

// isNull reports whether a node stands for a missing value. Some programs write that as !!null "".
func isNull(node *yaml.Node) bool {
	if node.Tag == "!" || node.Tag == "!unsafe" { // These make the word null a text.
		return isPlain(node) && node.Value == ""
	}
	mayBeNull := isPlain(node) || (node.Kind == yaml.ScalarNode && node.Tag == nullTag)
	return mayBeNull && slices.Contains([]string{"", "~", "null", "Null", "NULL"}, node.Value)
}

// allEntries yields the keys of a mapping with their values, and nothing for another node.
func allEntries(node *yaml.Node) iter.Seq2[*yaml.Node, *yaml.Node] {
	return func(yield func(key, value *yaml.Node) bool) {
		for i := 0; node.Kind == yaml.MappingNode && i < len(node.Content); i += 2 {
			if !yield(node.Content[i], node.Content[i+1]) {
				return
			}
		}
	}
}

// allNodes yields a node and all that it contains. It follows no alias.
func allNodes(root *yaml.Node) iter.Seq[*yaml.Node] {
	return func(yield func(*yaml.Node) bool) {
		for queue := []*yaml.Node{root}; len(queue) > 0 && yield(queue[0]); {
			queue = append(queue[1:], queue[0].Content...)
		}
	}
}
