package httpauth

import (
	"crypto/sha256"
	"sync"
	"time"
)

// key identifies a query. It is a hash with a per-process salt, so no password is kept.
type key [sha256.Size]byte

// cache keeps answers for a limited time. It has two generations: when recent is full, it replaces older.
type cache struct {
	keep time.Duration

	mu struct {
		sync.Mutex
		recent, older map[key]cacheEntry
	}
}

type cacheEntry struct {
	answer answer
	until  time.Time
}

// generationSize is the capacity of each generation.
const generationSize = 8192

func (m *cache) find(k key, now time.Time) (answer, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	found, ok := m.mu.recent[k]
	if !ok {
		found, ok = m.mu.older[k]
	}
	return found.answer, ok && now.Before(found.until)
}

func (m *cache) add(k key, a answer, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mu.recent == nil || len(m.mu.recent) == generationSize {
		m.mu.older, m.mu.recent = m.mu.recent, make(map[key]cacheEntry)
	}
	m.mu.recent[k] = cacheEntry{a, now.Add(m.keep)}
}
