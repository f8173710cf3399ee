package mqtt

import (
	"bytes"
	"strings"
)

// filterNode is a node in a trie of filters. A run of levels without a branch is one node, so a filter adds at most two nodes however
// many levels it has.
type filterNode struct {
	levels string                 // the levels that lead here from the parent, joined by slashes; unused in the root
	ends   *subscription          // the subscription whose filter ends here, or nil
	below  map[string]*filterNode // by their first level
}

func firstLevel(levels string) string {
	level, _, _ := strings.Cut(levels, "/")
	return level
}

// commonLevels returns the length in bytes of the leading levels that a and b share. Their first levels must be equal.
func commonLevels(a, b string) int {
	n := len(firstLevel(a))
	for n < len(a) && n < len(b) {
		level := firstLevel(a[n+1:])
		if level != firstLevel(b[n+1:]) {
			break
		}
		n += 1 + len(level)
	}
	return n
}

func (n *filterNode) attach(child *filterNode) {
	if n.below == nil {
		n.below = make(map[string]*filterNode)
	}
	n.below[firstLevel(child.levels)] = child
}

// add adds a subscription. filter is the part of its filter below n.
func (n *filterNode) add(filter string, sub *subscription) {
	next := n.below[firstLevel(filter)]
	if next == nil {
		n.attach(&filterNode{levels: filter, ends: sub})
		return
	}
	common := commonLevels(next.levels, filter)
	if common < len(next.levels) {
		lower := *next
		lower.levels = next.levels[common+1:]
		*next = filterNode{levels: next.levels[:common]}
		next.attach(&lower)
	}
	if common == len(filter) {
		next.ends = sub
	} else {
		next.add(filter[common+1:], sub)
	}
}

// remove removes a filter, which must exist, and the nodes that only it needed.
func (n *filterNode) remove(filter string) {
	next := n.below[firstLevel(filter)]
	if len(filter) > len(next.levels) {
		next.remove(filter[len(next.levels)+1:])
	} else {
		next.ends = nil
	}
	if next.ends != nil || len(next.below) > 1 {
		return
	}
	delete(n.below, firstLevel(filter))
	for _, only := range next.below {
		only.levels = next.levels + "/" + only.levels
		n.attach(only)
	}
}

// appendMatching appends the subscriptions below n that match the rest of a topic. more is false at the topic's end.
func (n *filterNode) appendMatching(dst []*subscription, rest []byte, more bool) []*subscription {
	if len(n.below) == 0 {
		return dst
	}
	if dst = n.below["#"].follow(dst, rest, more); more {
		dst = n.below["+"].follow(n.literal(rest).follow(dst, rest, more), rest, more)
	}
	return dst
}

// literal returns the child for the first level of a topic, or nil. A topic has no wildcards.
func (n *filterNode) literal(topic []byte) *filterNode {
	level, _, _ := bytes.Cut(topic, []byte("/"))
	return n.below[string(level)]
}

// follow is appendMatching for the rest of a topic that begins with n's own levels. n may be nil.
func (n *filterNode) follow(dst []*subscription, rest []byte, more bool) []*subscription {
	if n == nil {
		return dst
	}
	for want := range strings.SplitSeq(n.levels, "/") {
		if want == "#" {
			return append(dst, n.ends)
		}
		if !more {
			return dst
		}
		var level []byte
		if level, rest, more = bytes.Cut(rest, []byte("/")); want != "+" && want != string(level) {
			return dst
		}
	}
	if !more && n.ends != nil {
		dst = append(dst, n.ends)
	}
	return n.appendMatching(dst, rest, more)
}
