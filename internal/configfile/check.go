package configfile

import (
	"fmt"
	"strings"

	"go.yaml.in/yaml/v4"
)

// Limits of a YAML file, which docs/reference/configuration.md states.
const (
	maxValues      = 20_000 // keys, values and list items, with aliases expanded
	maxMappingKeys = 1_000
	maxListItems   = 5_000
	maxDepth       = 16

	// An inventory is longer than a configuration, but flatter.
	maxInventoryValues = 100_000
	maxInventoryDepth  = 7

	maxCommas     = maxInventoryValues
	maxDirectives = 100

	limitFormat = "more than the limit of %d %s: check that it is the right file"
)

// limits holds the limits that depend on the kind of file.
type limits struct{ values, depth int }

// checkSize refuses what would be expensive to parse, before the checker could see it. The library takes a GiB for a
// MiB of items between brackets, and quadratic time for %TAG directives.
func checkSize(text string) error {
	if len(text) > MaxSize {
		return fmt.Errorf("larger than the limit of %d MiB: check that it is the right file", MaxSize>>20)
	}
	var number, commas, directives int
	for line := range strings.Lines(text) {
		number++
		if strings.HasPrefix(line, "%TAG") {
			directives++
		}
		if !strings.HasPrefix(strings.TrimLeft(line, " "), "#") {
			commas += strings.Count(line, ",")
		}
		switch {
		case commas > maxCommas:
			return positionError{number, 1, fmt.Sprintf(limitFormat, maxCommas, "commas")}
		case directives > maxDirectives:
			return positionError{number, 1, fmt.Sprintf(limitFormat, maxDirectives, "%TAG directives")}
		}
	}
	return nil
}

// checker refuses a document that is too large, or has a tag or a character that would be misread under any key.
type checker struct {
	text      string
	maxValues int

	values, bytes int // so far, with aliases expanded
}

// check visits the target of an alias once for each use, so the limits also end an alias that contains itself. key is
// the nearest key, for errors.
func (c *checker) check(node *yaml.Node, key string) error {
	node = followAlias(node)
	c.values++
	c.bytes += len(node.Value)
	switch {
	case c.values > c.maxValues:
		return errorAt(node, limitFormat, c.maxValues, "keys and values, with aliases expanded")
	case c.bytes > MaxSize:
		return errorAt(node, limitFormat, MaxSize>>20, "MiB, with aliases expanded")
	case node.Kind == yaml.MappingNode && len(node.Content) > 2*maxMappingKeys:
		return errorAt(node, limitFormat, maxMappingKeys, "keys in one mapping")
	case node.Kind == yaml.SequenceNode && len(node.Content) > maxListItems:
		return errorAt(node, limitFormat, maxListItems, "items in one list")
	case node.Tag == nullTag && !isNull(node):
		return errorAt(node, "the value after !!null in %s would be ignored: remove one of the two", key)
	case !isHarmlessTag(node.Tag): // The tag is not quoted, because it may be a password that begins with !.
		return errorAt(node, "%s has a tag, such as !vault or !include, which is not supported; if the ! is text, put "+
			"the value in quotes", key)
	case strings.ContainsRune(node.Value, mask):
		return locateRune(c.text, mask, errorAt(node, " (in %s)", key))
	}
	if r, found := findEdgeLookalike(node.Value); found && isPlain(node) {
		return locateRune(c.text, r, errorAt(node, "; if it is intended, put the whole value between plain quotes (in %s)",
			key))
	}
	for i, child := range node.Content {
		childKey := key
		if node.Kind == yaml.MappingNode && i%2 == 1 {
			childKey = shorten(followAlias(node.Content[i-1]).Value, maxShownKey)
		}
		if err := c.check(child, childKey); err != nil {
			return err
		}
	}
	return nil
}

// isHarmlessTag reports whether a tag only names a type, which the key decides anyway. Ansible's !unsafe means text.
func isHarmlessTag(tag string) bool {
	return strings.HasPrefix(tag, "!!") || tag == "!" || tag == "!unsafe"
}
