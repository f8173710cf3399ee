package httpauth

import (
	"crypto/sha256"
	"sync"
	"time"
)

// key stands for a question. It holds a password at most as a hash with a salt that only this process knows.
type key [sha256.Size]byte

// memory keeps answers for a while. It is bounded: when there are enough new ones, those before them are forgotten.
type memory struct {
	keep time.Duration

	mu struct {
		sync.Mutex
		recent, older map[key]remembered
	}
}

type remembered struct {
	answer answer
	until  time.Time
}

// half is how many answers are in one of the maps.
const half = 8192

func (m *memory) find(k key, now time.Time) (answer, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	found, ok := m.mu.recent[k]
	if !ok {
		found, ok = m.mu.older[k]
	}
	return found.answer, ok && now.Before(found.until)
}

func (m *memory) add(k key, a answer, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mu.recent == nil || len(m.mu.recent) == half {
		m.mu.older, m.mu.recent = m.mu.recent, make(map[key]remembered)
	}
	m.mu.recent[k] = remembered{a, now.Add(m.keep)}
}
