package budget

import (
	"math"
	"sync"

	"github.com/millrace-mq/millrace/internal/refusal"
)

// Pool is memory that tenants share. It is safe for concurrent use.
type Pool struct {
	limitName string
	size      func() int64

	mu struct {
		sync.Mutex
		used int64 // by all open accounts
	}
}

// NewPool returns an empty pool. Refusals quote limitName. size returns the pool's current size in bytes, or 0 if it has no bound.
func NewPool(limitName string, size func() int64) *Pool {
	return &Pool{limitName: limitName, size: size}
}

// Account is one tenant's use of a pool. It is safe for concurrent use.
type Account struct {
	pool   *Pool
	tenant string
	fixed  func() (bytes int64, ok bool)

	// Guarded by the pool's lock.
	used   int64
	closed bool
}

// Open returns an empty account. Refusals quote tenant, as in "vhost 'shop'". fixed may be nil; if it reports a limit, that limit replaces
// the account's share of the pool, and a negative one means no limit. fixed must not block.
func (p *Pool) Open(tenant string, fixed func() (bytes int64, ok bool)) *Account {
	return &Account{pool: p, tenant: tenant, fixed: fixed}
}

// Check refuses if the account may not grow by the given number of bytes. It accepts any change that does not grow the account. Errors are
// *refusal.Error.
func (a *Account) Check(bytes int64) error {
	a.pool.mu.Lock()
	defer a.pool.mu.Unlock()
	return a.checkLocked(bytes)
}

// CheckMargin refuses if the account exceeds its limit by more than a quarter. It is for memory that can be counted only after it has been
// allocated. Errors are *refusal.Error.
func (a *Account) CheckMargin() error {
	a.pool.mu.Lock()
	defer a.pool.mu.Unlock()
	if limit := a.limitLocked(); a.used-limit > limit/4 {
		return a.reached(limit)
	}
	return nil
}

// Reserve is Check and Add in one step.
func (a *Account) Reserve(bytes int64) error {
	a.pool.mu.Lock()
	defer a.pool.mu.Unlock()
	if err := a.checkLocked(bytes); err != nil {
		return err
	}
	a.addLocked(bytes)
	return nil
}

// Add counts bytes regardless of the limit. A negative number gives them back.
func (a *Account) Add(bytes int64) {
	a.pool.mu.Lock()
	defer a.pool.mu.Unlock()
	a.addLocked(bytes)
}

// Usage returns the bytes in use and the current limit, which is [math.MaxInt64] if there is none.
func (a *Account) Usage() (used, limit int64) {
	a.pool.mu.Lock()
	defer a.pool.mu.Unlock()
	return a.used, a.limitLocked()
}

// Close gives everything back to the pool. Later changes have no effect, so a deleted tenant's objects need not be released one by one.
func (a *Account) Close() {
	a.pool.mu.Lock()
	defer a.pool.mu.Unlock()
	a.addLocked(-a.used)
	a.closed = true
}

func (a *Account) checkLocked(bytes int64) error {
	if bytes <= 0 {
		return nil
	}
	if limit := a.limitLocked(); bytes > limit-a.used {
		return a.reached(limit)
	}
	return nil
}

func (a *Account) reached(limit int64) error {
	return refusal.AtLimit(refusal.Precondition, "%s of %s (%d bytes) is reached", a.pool.limitName, a.tenant, limit)
}

func (a *Account) addLocked(bytes int64) {
	if !a.closed {
		a.used += bytes
		a.pool.mu.used += bytes
	}
}

func (a *Account) limitLocked() int64 {
	if a.fixed != nil {
		switch limit, ok := a.fixed(); {
		case ok && limit < 0:
			return math.MaxInt64
		case ok:
			return limit
		}
	}
	size := a.pool.size()
	if size <= 0 {
		return math.MaxInt64
	}
	// A tenant above its share, through a fixed limit or a replay, must not leave the others with nothing.
	free := max(size-(a.pool.mu.used-a.used), size/minFreeDivisor)
	return free / 4 * 3
}

// minFreeDivisor sets the part of a pool that counts as free however full the pool is.
const minFreeDivisor = 64
