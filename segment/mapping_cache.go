package segment

import (
	"container/list"
	"os"
	"sync"
)

// MappingCache bounds the number of files that are mapped without a reader. It holds a lease on those that were mapped last.
// Reads do not change that order: this keeps them free of locks, and mapping a busy file once more costs only microseconds.
type MappingCache struct {
	// Limit is the number of files. It must not change after the first use.
	Limit int

	mu     sync.Mutex // taken after that of a Mapping
	leased list.List  // of *Mapping, oldest first
}

// Add passes the owners' lease to the cache. From then on they need [Mapping.Lease] to read, and must end with [Mapping.Close]. open
// returns the file whenever it has to be mapped again. Add does nothing if m is closed, or was added before.
func (c *MappingCache) Add(m *Mapping, open func() (*os.File, error)) {
	defer c.trim()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.owners > 0 && m.cache == nil {
		m.cache, m.open = c, open
		c.push(m)
	}
}

// push takes over a lease on m.
func (c *MappingCache) push(m *Mapping) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m.cached = c.leased.PushBack(m)
}

// remove reports whether the cache had a lease on m, which is then the caller's.
func (c *MappingCache) remove(m *Mapping) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if m.cached == nil {
		return false
	}
	c.leased.Remove(m.cached)
	m.cached = nil
	return true
}

// trim follows each push. The caller must not hold the lock of a Mapping.
func (c *MappingCache) trim() {
	c.mu.Lock()
	if c.leased.Len() <= max(c.Limit, 0) {
		c.mu.Unlock()
		return
	}
	oldest := c.leased.Remove(c.leased.Front()).(*Mapping)
	oldest.cached = nil
	c.mu.Unlock()
	oldest.Release()
}
