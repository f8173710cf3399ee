package mqtt

import (
	"hash/maphash"
	"sync"
	"sync/atomic"
)

// twins stands for the retained wills with one user, topic and payload. A device that returns under another client identifier is
// recognized by setting a twin of its old will.
type twins struct {
	hash    uint64
	wills   int           // guarded by twinSets.mu
	arrived atomic.Uint64 // the highest will.connected of the accepted clients that did not renew a will; written under twinSets.mu
}

// twinSets holds the twins of a virtual host.
type twinSets struct {
	mu     sync.Mutex // a leaf lock
	byHash map[uint64]*twins
}

var twinSeed = maphash.MakeSeed()

// add counts a will that has its topic, and returns its twins.
func (all *twinSets) add(w *will) *twins {
	hash := maphash.Comparable(twinSeed, [...]any{w.topic, w.owner.Identity, maphash.Bytes(twinSeed, w.Payload)})
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byHash == nil {
		all.byHash = make(map[uint64]*twins)
	}
	t := all.byHash[hash]
	if t == nil {
		t = &twins{hash: hash}
		all.byHash[hash] = t
	}
	t.wills++
	return t
}

// remove undoes add.
func (all *twinSets) remove(t *twins) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if t.wills--; t.wills == 0 {
		delete(all.byHash, t.hash)
	}
}

// noteArrival notes that the client of w, which may be nil, is accepted. A client that renews its own will stands for no other.
func (w *will) noteArrival() {
	if w == nil || w.twins == nil || w.renewed {
		return
	}
	all := &w.topic.of.twins
	all.mu.Lock()
	defer all.mu.Unlock()
	w.twins.arrived.Store(max(w.twins.arrived.Load(), w.connected))
}
