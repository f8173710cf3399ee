package selector

import (
	"slices"
	"strings"
)

// Or returns a selector that is true if one of the given ones is. There must be at least one. Any may be nil.
func Or(all ...*Selector) *Selector {
	if slices.Contains(all, nil) {
		return nil
	}
	texts, roots := make([]string, len(all)), make([]*node, len(all))
	for i, s := range all {
		texts[i], roots[i] = s.text, s.root
	}
	return &Selector{text: "(" + strings.Join(texts, ") OR (") + ")", root: apply(opOr, roots...)}
}

// Reads reports whether s may read one of the given headers or properties.
func (s *Selector) Reads(headers []string, properties []Property) bool {
	var reads func(*node) bool
	reads = func(n *node) bool {
		if f := n.field; f != nil {
			return slices.Contains(headers, f.header) || slices.Contains(properties, f.property)
		}
		return slices.ContainsFunc(n.args, reads)
	}
	return s != nil && reads(s.root)
}
