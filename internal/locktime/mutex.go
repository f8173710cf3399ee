package locktime

import (
	"sync"
	"sync/atomic"
	"time"
)

// sampled is the number of uses of which one is timed, because the clock costs more than the lock. It is prime, so that the samples do not
// follow a pattern of callers.
const sampled = 31

// Account sums the times of any number of locks. It is safe for concurrent use.
type Account struct{ held, waited atomic.Int64 }

// Times returns the estimated time for which the locks were held, and the time that goroutines have waited for them.
func (a *Account) Times() (held, waited time.Duration) {
	return time.Duration(a.held.Load()), time.Duration(a.waited.Load())
}

func (a *Account) add(held, waited time.Duration) {
	if a != nil {
		a.held.Add(int64(held))
		a.waited.Add(int64(waited))
	}
}

// Mutex is a sync.Mutex that adds its times to an account.
type Mutex struct {
	// Account is set before the first use. If it is nil, the times are dropped.
	Account *Account

	mu    sync.Mutex
	uses  int       // since the last sample
	since time.Time // when the sampled use began
}

// Lock locks m.
func (m *Mutex) Lock() {
	if !m.mu.TryLock() {
		start := time.Now()
		m.mu.Lock()
		m.Account.add(0, time.Since(start))
	}
	if m.uses++; m.uses == sampled {
		m.since = time.Now()
	}
}

// TryLock locks m if it is free. That use is not timed.
func (m *Mutex) TryLock() bool { return m.mu.TryLock() }

// Unlock unlocks m.
func (m *Mutex) Unlock() {
	if m.uses == sampled {
		m.uses = 0
		m.Account.add(sampled*time.Since(m.since), 0)
	}
	m.mu.Unlock()
}
