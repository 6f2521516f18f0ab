package configfile

import (
	"cmp"
	"slices"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"
)

// anchorSectionPrefix begins the top-level keys of an inventory that only hold anchors, as in a Compose file.
const anchorSectionPrefix = "x-"

// usage records which parts of a file have reached the result.
type usage struct {
	sections []entry                 // see anchorSectionPrefix
	aliased  map[ast.Node]bool       // the targets of the aliases that were followed
	used     map[*token.Token]bool   // keys whose value was decoded at least once
	skipped  map[*token.Token]string // keys that were passed over at least once, with the reason
}

func newUsage() *usage {
	return &usage{aliased: map[ast.Node]bool{}, used: map[*token.Token]bool{}, skipped: map[*token.Token]string{}}
}

// checkSections refuses a part of an x- section that no alias has used. Otherwise x-defaults, or a key beside an
// anchor, would look as if it had an effect.
func (u *usage) checkSections() error {
	for _, e := range u.sections {
		if node := u.findUnused(e.value); node != nil {
			return errorAt(cmp.Or(node.GetToken(), e.at), "nothing uses this part of %s, which only holds anchors: refer to "+
				"it with an alias, or remove it", shorten(e.key, maxKeyLength))
		}
	}
	return nil
}

// findUnused returns the first anchor or value in node that is not part of an alias's target, or nil.
func (u *usage) findUnused(node ast.Node) ast.Node {
	var parts []ast.Node
	switch n := node.(type) {
	case *ast.AnchorNode:
		if u.aliased[n.Value] {
			return nil
		}
		return n
	case *ast.SequenceNode:
		parts = n.Values
	case ast.MapNode:
		for i := n.MapRange(); i.Next(); {
			parts = append(parts, i.Value())
		}
	}
	if len(parts) == 0 {
		return node
	}
	for _, part := range parts {
		if unused := u.findUnused(part); unused != nil {
			return unused
		}
	}
	return nil
}

// listIneffective returns the keys that are valid YAML but never have an effect, in the order of the file.
func (u *usage) listIneffective() (all []positionError) {
	for at := range u.skipped {
		if !u.used[at] {
			all = append(all, errorAt(at, "%s %s", shorten(at.Value, maxKeyLength), u.skipped[at]))
		}
	}
	slices.SortFunc(all, func(a, b positionError) int { return cmp.Or(a.line-b.line, a.column-b.column) })
	return all
}
