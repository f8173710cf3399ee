package state

import (
	"hash/maphash"
	"math/bits"
)

// outcomeList has the decided transactional messages, the oldest first, and finds them by ID. The zero value is empty.
//
// Every message adds an outcome and removes an old one, and lookups rarely find one. In a map each of these steps would be a cache
// miss. The list has hash chains instead, from newer to older outcomes. A chain ends where the list does, so a removal changes no chain.
// New outcomes join their chains together, in a loop whose reads can overlap.
type outcomeList struct {
	all    []*branch     // includes those that a later record has replaced
	links  []outcomeLink // one for each of all
	first  uint32        // the number of all[0]; numbers wrap around
	heads  []uint32      // by hash, the number of the newest outcome; the length is a power of two
	linked int           // how many of all are in their chains
	bytes  int64         // charged for them
}

type outcomeLink struct{ hash, older uint32 }

var outcomeSeed = maphash.MakeSeed()

func hashOf(id BranchID) uint32 { return uint32(maphash.Comparable(outcomeSeed, id)) }

func (l *outcomeList) add(br *branch) {
	l.all, l.links = append(l.all, br), append(l.links, outcomeLink{hash: hashOf(br.id)})
	l.bytes += br.charged
}

// removeOldest removes all[0].
func (l *outcomeList) removeOldest() {
	if len(l.all) == 1 {
		*l = outcomeList{}
		return
	}
	l.all[0] = nil
	l.all, l.links, l.first, l.linked = l.all[1:], l.links[1:], l.first+1, max(l.linked-1, 0)
}

// link puts the new outcomes into their chains.
func (l *outcomeList) link() {
	if len(l.heads) < 2*len(l.all) {
		l.heads, l.linked = make([]uint32, 2<<bits.Len(uint(len(l.all)))), 0
		for i := range l.heads {
			l.heads[i] = l.first - 1
		}
	}
	mask := uint32(len(l.heads) - 1)
	for i := l.linked; i < len(l.links); i++ {
		head := &l.heads[l.links[i].hash&mask]
		l.links[i].older, *head = *head, l.first+uint32(i)
	}
	l.linked = len(l.links)
}

// find returns nil if the list has no outcome for the ID. A stale number that has wrapped around only leads into another chain.
func (l *outcomeList) find(id BranchID) *branch {
	if len(l.all) == 0 {
		return nil
	}
	if l.linked < len(l.all) {
		l.link()
	}
	hash := hashOf(id)
	for end, i := uint32(len(l.all)), l.heads[hash&uint32(len(l.heads)-1)]-l.first; i < end; end, i = i, l.links[i].older-l.first {
		if l.links[i].hash == hash && l.all[i].id == id && !l.all[i].dropped() {
			return l.all[i]
		}
	}
	return nil
}
