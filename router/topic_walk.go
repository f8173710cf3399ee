package router

import (
	"bytes"
	"math/bits"
)

// A key is matched by one walk through the trie of patterns. For each node the walk knows how many words of the key the
// way to it may have used. Before the first '#' that is one number. Behind it there are several, which are stored as a
// bit set. A word, a '*' or a '#' computes the next set from it, 64 numbers at a time. So a node is visited at most
// once, however many ways there are to stretch the '#' before it, and the work is linear in the patterns (TOPIC-05).
//
// Two other ways were dropped. To try the ways to stretch each '#' one after the other, as the obvious recursion does,
// takes time exponential in their number. To walk along the key with the set of nodes that can be reached takes
// words × nodes: 1,000 patterns of 60 '#' cost a quarter of a second for a key of 120 words.

// topicWalk is the memory of a walk.
type topicWalk struct {
	words []uint32 // of the key: their ids, unknownWord for those that no pattern has

	// The fields below are computed at the first '#' that has a node behind it.
	ready    bool
	size     int      // of a set, in words of 64 bits
	distinct []uint32 // the known words of the key, each once
	first    uint64   // the mark of a word is this and its position in distinct
	places   []uint64 // sets: where any word stands, then where each of distinct does
	sets     []uint64 // a stack: those of the nodes on the way to the one at work
}

// unknownWord is never the id of a word.
const unknownWord = ^uint32(0)

func (m *topicMatcher[Q]) match(s *Scratch[Q]) {
	s.dependOn(OnKey)
	m.matchKey(s, s.message.Key)
	for _, key := range s.message.ExtraKeys {
		m.matchKey(s, key)
	}
}

func (m *topicMatcher[Q]) matchKey(s *Scratch[Q], key []byte) {
	w := &s.walk
	w.words, w.ready, w.sets = w.words[:0], false, w.sets[:0]
	for more := len(key) > 0; more; { // the empty key has no words (TOPIC-01)
		word := key
		if dot := bytes.IndexByte(key, '.'); dot >= 0 {
			word, key = key[:dot], key[dot+1:]
		} else {
			more = false
		}
		// The word is taken as it is: '*' and '#' mean nothing in a key (TOPIC-04), and no pattern has them here.
		id := unknownWord
		if known, ok := m.words[string(word)]; ok {
			id = known.id
		}
		w.words = append(w.words, id)
	}
	s.follow(&m.root, 0)
}

// takeNode takes the targets of the patterns that end at a node.
func (s *Scratch[Q]) takeNode(n *topicNode[Q]) {
	if s.message.Skips == nil {
		s.take(n.targets)
		return
	}
	s.dependOn(OnMessage)
	for i, b := range n.bindings {
		if !s.message.Skips(&b.declared) {
			s.take(n.targets[i : i+1])
		}
	}
}

// follow continues from a node that is reached with exactly the first used words of the key.
func (s *Scratch[Q]) follow(n *topicNode[Q], used int) {
	if s.err != nil {
		return // also if the router has changed during a Pause: n may be none of its nodes any more
	}
	words := s.walk.words
	if used == len(words) {
		s.takeNode(n)
	}
	if n.hash != nil {
		// '#' stands for zero words too (TOPIC-03), so it is reached by all numbers from this one on.
		s.takeNode(n.hash)
		if !n.hash.leaf() {
			s.followSet(n.hash, s.prepareWalk(used))
		}
	}
	if used == len(words) || s.err != nil {
		return
	}
	if n.star != nil {
		s.follow(n.star, used+1)
	}
	if words[used] != unknownWord {
		if child := n.children.find(words[used]); child != nil {
			s.follow(child, used+1)
		}
	}
}

// followSet goes on from a node that is reached by any of a set of numbers of words, and whose own targets are taken.
func (s *Scratch[Q]) followSet(n *topicNode[Q], set int) {
	s.work(1)
	if s.err != nil {
		return
	}
	w := &s.walk
	if n.hash != nil {
		s.takeNode(n.hash)
		if !n.hash.leaf() {
			s.followSet(n.hash, w.stretch(set))
			w.sets = w.sets[:set+w.size]
		}
	}
	if n.star != nil && s.err == nil {
		s.step(n.star, set, 0)
	}
	if len(n.children.list) <= len(w.distinct) {
		for i := 0; i < len(n.children.list) && s.err == nil; i++ {
			child := &n.children.list[i]
			if at := s.marks[child.word] - w.first; at < uint64(len(w.distinct)) {
				s.step(child.node, set, int(at)+1)
			}
		}
		return
	}
	for i, word := range w.distinct {
		if s.err != nil {
			return
		}
		if child := n.children.find(word); child != nil {
			s.step(child, set, i+1)
		}
	}
}

// step goes on to the node behind one word, which stands at the given places of the key.
func (s *Scratch[Q]) step(n *topicNode[Q], set, places int) {
	w := &s.walk
	next, reached, whole := w.advance(set, places)
	if whole {
		s.takeNode(n)
	}
	if reached && !n.leaf() {
		s.followSet(n, next)
	}
	w.sets = w.sets[:next]
}

// prepareWalk indexes the words of the key, once, and returns the set of all numbers from one on.
func (s *Scratch[Q]) prepareWalk(from int) int {
	w := &s.walk
	if !w.ready {
		w.ready = true
		w.size = len(w.words)/64 + 1
		w.distinct = w.distinct[:0]
		w.places = append(w.places[:0], make([]uint64, w.size)...)
		w.first = s.round + 1
		for i, id := range w.words {
			w.places[i/64] |= 1 << (i % 64)
			if id == unknownWord {
				continue
			}
			at := s.marks[id] - w.first
			if at >= uint64(len(w.distinct)) {
				at = uint64(len(w.distinct))
				s.marks[id] = w.first + at
				w.distinct = append(w.distinct, id)
				w.places = append(w.places, make([]uint64, w.size)...)
			}
			w.places[(int(at)+1)*w.size+i/64] |= 1 << (i % 64)
		}
		s.round += uint64(len(w.distinct)) // reserves these marks
	}
	set := w.push()
	w.sets[set+from/64] = ^uint64(0) << (from % 64)
	for i := from/64 + 1; i < w.size; i++ {
		w.sets[set+i] = ^uint64(0)
	}
	return set
}

// push makes room for a set, which is empty.
func (w *topicWalk) push() int {
	at := len(w.sets)
	for range w.size {
		w.sets = append(w.sets, 0)
	}
	return at
}

// stretch makes the set behind a '#': all numbers from the lowest on. Those beyond the key's length do no harm, for no word
// stands there.
func (w *topicWalk) stretch(set int) int {
	next := w.push()
	from, to := w.sets[set:set+w.size], w.sets[next:]
	i := 0
	for from[i] == 0 {
		i++
	}
	to[i] = ^uint64(0) << bits.TrailingZeros64(from[i])
	for i++; i < w.size; i++ {
		to[i] = ^uint64(0)
	}
	return next
}

// advance makes the set behind a word: of the numbers at whose place in the key it stands, the next ones. It tells whether
// there are any, and whether the whole key is among them.
func (w *topicWalk) advance(set, places int) (next int, reached, whole bool) {
	next = w.push()
	from, to, stands := w.sets[set:next], w.sets[next:], w.places[places*w.size:]
	var carry, all uint64
	for i := range from {
		moved := from[i] & stands[i]
		to[i] = moved<<1 | carry
		carry = moved >> 63
		all |= to[i]
	}
	end := len(w.words)
	return next, all != 0, to[end/64]>>(end%64)&1 != 0
}
