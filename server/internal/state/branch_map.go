package state

import "hash/maphash"

// branchMap is a set of branches. The zero value is empty. It has hashes for keys, because most entries are outcomes that nobody asks for:
// adding and removing those must not read their IDs, which have long left the processor's cache.
type branchMap struct {
	byHash      map[uint64]*branch
	count, peak int
}

var branchSeed = maphash.MakeSeed()

func hashOf(id BranchID) uint64 { return maphash.Comparable(branchSeed, id) }

func (m *branchMap) find(id BranchID, hash uint64) *branch {
	br := m.byHash[hash]
	for br != nil && br.id != id {
		br = br.next
	}
	return br
}

func (m *branchMap) put(br *branch) {
	if m.byHash == nil {
		m.byHash = make(map[uint64]*branch)
	}
	br.next, m.byHash[br.hash] = m.byHash[br.hash], br
	m.count++
	m.peak = max(m.peak, m.count)
}

// remove removes a branch, if the set has it. A map never shrinks, so remove lets go of a large one once it is empty.
func (m *branchMap) remove(br *branch) {
	const small = 8 << 10
	first := m.byHash[br.hash]
	link := &first
	for *link != nil && *link != br {
		link = &(*link).next
	}
	if *link == nil {
		return
	}
	if *link = br.next; first != nil {
		m.byHash[br.hash] = first
	} else {
		delete(m.byHash, br.hash)
	}
	if m.count--; m.count == 0 && m.peak > small {
		*m = branchMap{}
	}
}

func (m *branchMap) all(yield func(*branch) bool) {
	for _, br := range m.byHash {
		for ; br != nil; br = br.next {
			if !yield(br) {
				return
			}
		}
	}
}
