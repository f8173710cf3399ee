package admin

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/rules/budget"
)

const (
	// The pool is a tenth of the memory limit. Its minimum keeps the API usable under a very low limit, and a broker without a limit
	// has a fixed size.
	poolDivisor = 10
	minPool     = 16 << 20
	defaultPool = 1 << 30

	// requestCost estimates the buffers and the stack of a request, fieldCost a header field without its text, and streamCost what
	// a streamed answer adds.
	requestCost = 48 << 10
	fieldCost   = 128
	streamCost  = 96 << 10

	// minOversize is the smallest reservation that may use an oversize slot.
	minOversize = 256 << 10
	// oversizeTimeout is how long a tenant's oversize request may take to send its body and to read its answer.
	oversizeTimeout = 30 * time.Second

	// maxTurns is how many requests of one user may collect objects at the same time. A list's memory is counted only once it is complete.
	maxTurns = 4
)

// memory bounds what the requests in progress hold, for each user and in total.
//
// A legal request can be larger than its user's share of the pool. Such a request runs outside the pool in an oversize slot, one at a
// time, so it takes no room from ordinary requests. Administrators have a slot of their own, which tenants cannot occupy.
type memory struct {
	pool                  *budget.Pool
	tenantSlot, adminSlot chan struct{}

	mu struct {
		sync.Mutex
		users map[access.Identity]*userMemory // those with a request in progress
	}
}

// userMemory is shared by the requests of one user.
type userMemory struct {
	account  *budget.Account
	turns    chan struct{}
	oversize atomic.Bool // a request holds an oversize slot or waits for it
	requests int         // guarded by memory.mu
}

func newMemory(memoryLimit func() int64) *memory {
	m := &memory{tenantSlot: make(chan struct{}, 1), adminSlot: make(chan struct{}, 1)}
	m.mu.users = make(map[access.Identity]*userMemory)
	m.pool = budget.NewPool("HTTP API memory limit", func() int64 {
		if limit := memoryLimit(); limit > 0 {
			return max(limit/poolDivisor, minPool)
		}
		return defaultPool
	})
	return m
}

// claim is the memory of one request. It belongs to the request's goroutine. A nil *claim, which the operator has, is unlimited.
type claim struct {
	user    *userMemory
	slot    chan struct{} // the oversize slot that the request may use
	trusted bool          // the user is an administrator
	ctx     context.Context
	control *http.ResponseController

	bytes  int64 // reserved in the user's account
	inSlot bool
}

// admit reserves the memory that every request needs. Unless it fails, the caller must call end.
func (m *memory) admit(w http.ResponseWriter, r *http.Request, login *access.Login) (c *claim, end func(), err error) {
	id := login.Identity()
	m.mu.Lock()
	user := m.mu.users[id]
	if user == nil {
		user = &userMemory{account: m.pool.Open("user '"+id.Name+"'", nil), turns: make(chan struct{}, maxTurns)}
		m.mu.users[id] = user
	}
	user.requests++
	m.mu.Unlock()

	c = &claim{user: user, slot: m.tenantSlot, trusted: login.MayAdminister(), ctx: r.Context(), control: http.NewResponseController(w)}
	if c.trusted {
		c.slot = m.adminSlot
	}
	end = func() {
		c.release()
		m.mu.Lock()
		defer m.mu.Unlock()
		if user.requests--; user.requests == 0 {
			user.account.Close()
			delete(m.mu.users, id)
		}
	}
	if err := c.reserve(requestCost + headerCost(r)); err != nil {
		end()
		return nil, nil, err
	}
	return c, end, nil
}

func headerCost(r *http.Request) int64 {
	n := len(r.RequestURI)
	for name, values := range r.Header {
		for _, value := range values {
			n += fieldCost + len(name) + len(value)
		}
	}
	return int64(n)
}

// sub returns an empty claim for a part of the request that ends sooner. The caller must release it.
func (c *claim) sub() *claim {
	if c == nil {
		return nil
	}
	part := *c
	part.bytes, part.inSlot = 0, false
	return &part
}

// reserve takes memory until release, or returns a *failure that names the limit.
func (c *claim) reserve(bytes int64) error {
	if c == nil || c.inSlot {
		return nil
	}
	err := c.user.account.Reserve(bytes)
	if err == nil {
		c.bytes += bytes
		return nil
	}
	if c.bytes+bytes >= minOversize && c.enterSlot() {
		return nil
	}
	return tooManyRequests(err)
}

// enterSlot waits for the oversize slot, behind at most one request of each other user. It fails at once if the user already has an
// oversize request.
func (c *claim) enterSlot() bool {
	if !c.user.oversize.CompareAndSwap(false, true) {
		return false
	}
	ctx, cancel := context.WithTimeout(c.ctx, oversizeTimeout+5*time.Second)
	defer cancel()
	select {
	case c.slot <- struct{}{}:
	case <-ctx.Done():
		c.user.oversize.Store(false)
		return false
	}
	if c.inSlot = true; !c.trusted {
		deadline := time.Now().Add(oversizeTimeout)
		_, _ = c.control.SetReadDeadline(deadline), c.control.SetWriteDeadline(deadline.Add(time.Second)) // a test's recorder has none
	}
	return true
}

// hold counts memory that can no longer be refused.
func (c *claim) hold(bytes int64) {
	if c != nil {
		c.user.account.Add(bytes)
		c.bytes += bytes
	}
}

// checkRoom fails while the user holds more than its share.
func (c *claim) checkRoom() error {
	if c == nil {
		return nil
	}
	if err := c.user.account.Check(1); err != nil {
		return tooManyRequests(err)
	}
	return nil
}

func (c *claim) release() {
	if c == nil {
		return
	}
	c.user.account.Add(-c.bytes)
	if c.inSlot {
		<-c.slot
		c.user.oversize.Store(false)
	}
	c.bytes, c.inSlot = 0, false
}

// inTurn waits for one of the user's turns and calls f, which must not read from the client or write to it.
func (c *claim) inTurn(f func() error) error {
	if c == nil {
		return f()
	}
	select {
	case c.user.turns <- struct{}{}:
	case <-c.ctx.Done():
		return &failure{http.StatusServiceUnavailable, "cancelled", "the request was cancelled"}
	}
	defer func() { <-c.user.turns }()
	return f()
}

func tooManyRequests(limit error) *failure {
	return &failure{http.StatusTooManyRequests, "too_many_requests", limit.Error() + "; try again when its other requests have ended"}
}
