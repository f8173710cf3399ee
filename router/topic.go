package router

import (
	"slices"
	"strings"
)

// topicMatcher keeps patterns in a trie of their words. topicWalk matches a key with it.
type topicMatcher[Q comparable] struct {
	root topicNode[Q]
	// words has every word of the patterns but '*' and '#'.
	words map[string]*topicWord
	peak  int // of words: see without
	ids   *idPool
	bytes int64 // the footprint of the nodes and words
}

// topicWord is a word of patterns. Its id is what a Scratch marks it by.
type topicWord struct {
	id   uint32
	uses int // children of the trie that stand for it
}

// topicNode is a place in the trie: the patterns that begin with the words on the way to it.
type topicNode[Q comparable] struct {
	bucket[Q] // the patterns that end here
	children  topicChildren[Q]
	star      *topicNode[Q]
	hash      *topicNode[Q]
}

func newTopicMatcher[Q comparable](ids *idPool) *topicMatcher[Q] {
	return &topicMatcher[Q]{ids: ids, words: make(map[string]*topicWord)}
}

func (m *topicMatcher[Q]) check(*Binding) error { return nil }

func (m *topicMatcher[Q]) add(b *binding[Q]) {
	at := &m.root
	for word := range patternWords(b.declared.Key) {
		at = m.child(at, word)
	}
	at.bucket.add(b)
}

// child finds or makes the node one word further.
func (m *topicMatcher[Q]) child(at *topicNode[Q], word string) *topicNode[Q] {
	switch word {
	case "*":
		if at.star == nil {
			at.star = &topicNode[Q]{}
			m.bytes += nodeBytes
		}
		return at.star
	case "#":
		if at.hash == nil {
			at.hash = &topicNode[Q]{}
			m.bytes += nodeBytes
		}
		return at.hash
	}
	w, ok := m.words[word]
	if !ok {
		w = &topicWord{id: m.ids.take()}
		m.words[strings.Clone(word)] = w // cloned, or the map would hold the whole key for one word
		m.bytes += wordBytes + int64(len(word))
	}
	if found := at.children.find(w.id); found != nil {
		return found
	}
	w.uses++
	m.bytes += nodeBytes
	return at.children.add(w.id)
}

func (m *topicMatcher[Q]) remove(b *binding[Q]) {
	m.removeBelow(&m.root, slices.Collect(patternWords(b.declared.Key)), b)
}

// removeBelow removes b, whose pattern continues with words from node at on, and prunes nodes that are no longer needed.
func (m *topicMatcher[Q]) removeBelow(at *topicNode[Q], words []string, b *binding[Q]) {
	if len(words) == 0 {
		at.bucket.remove(b)
		return
	}
	child := m.child(at, words[0])
	m.removeBelow(child, words[1:], b)
	if !child.useless() {
		return
	}
	m.bytes -= nodeBytes
	switch words[0] {
	case "*":
		at.star = nil
	case "#":
		at.hash = nil
	default:
		w := m.words[words[0]]
		at.children.remove(w.id)
		if w.uses--; w.uses == 0 {
			m.words = without(m.words, words[0], &m.peak)
			m.bytes -= wordBytes + int64(len(words[0]))
			m.ids.give(w.id)
		}
	}
}

func (n *topicNode[Q]) useless() bool { return n.empty() && n.leaf() }

func (n *topicNode[Q]) leaf() bool {
	return len(n.children.list) == 0 && n.star == nil && n.hash == nil
}

// patternWords splits a binding key; the empty pattern has no words (TOPIC-01).
func patternWords(key string) func(yield func(string) bool) {
	if key == "" {
		return func(func(string) bool) {}
	}
	return strings.SplitSeq(key, ".")
}

// topicChildren are the nodes one literal word further: a list, which a walk goes through when it is shorter than the
// key, and an index where that is not quick.
type topicChildren[Q comparable] struct {
	list  []topicChild[Q]
	index map[uint32]int // positions in the list by word; nil while the list is short
}

type topicChild[Q comparable] struct {
	word uint32
	node *topicNode[Q]
}

// indexFrom is the length from which a list of children has an index.
const indexFrom = 9

func (c *topicChildren[Q]) find(word uint32) *topicNode[Q] {
	if c.index != nil {
		if at, ok := c.index[word]; ok {
			return c.list[at].node
		}
		return nil
	}
	for i := range c.list {
		if c.list[i].word == word {
			return c.list[i].node
		}
	}
	return nil
}

func (c *topicChildren[Q]) add(word uint32) *topicNode[Q] {
	node := &topicNode[Q]{}
	c.list = append(c.list, topicChild[Q]{word, node})
	switch {
	case c.index != nil:
		c.index[word] = len(c.list) - 1
	case len(c.list) == indexFrom:
		c.reindex()
	}
	return node
}

// reindex builds the index, or drops it if the list is short.
func (c *topicChildren[Q]) reindex() {
	if c.index = nil; len(c.list) < indexFrom {
		return
	}
	c.index = make(map[uint32]int, 2*len(c.list))
	for i := range c.list {
		c.index[c.list[i].word] = i
	}
}

// remove moves the last child into the gap.
func (c *topicChildren[Q]) remove(word uint32) {
	last := len(c.list) - 1
	at := last
	if c.index != nil {
		at = c.index[word]
		delete(c.index, word)
	} else {
		for c.list[at].word != word {
			at--
		}
	}
	if at != last {
		c.list[at] = c.list[last]
		if c.index != nil {
			c.index[c.list[at].word] = at
		}
	}
	c.list[last] = topicChild[Q]{}
	c.list = c.list[:last]
	if last == 0 {
		*c = topicChildren[Q]{}
	} else if oversized(last, cap(c.list)) {
		c.list = shrunk(c.list)
		c.reindex()
	}
}
