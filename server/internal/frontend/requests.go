package frontend

import (
	"sync"
	"sync/atomic"
)

// Requests holds the work that other goroutines leave to a connection's reader, because it owns the sessions. The protocol must bound
// their number, and a request must allow for its session having ended. The zero value is ready to use.
type Requests struct {
	any  atomic.Bool
	mu   sync.Mutex
	list []func() error
}

// Request has the reader call do. Any goroutine may call it, with any lock held.
func (c *AMQPConn) Request(do func() error) {
	r := &c.Requests
	r.mu.Lock()
	r.list = append(r.list, do)
	first := !r.any.Swap(true)
	r.mu.Unlock()
	if first {
		c.Wake()
	}
}

// Handle makes the calls that are waiting, up to the first error. The reader must also call it between a read and its frames: a read can
// miss the wake-up, and the client may have sent those frames after the request, such as a commit after its permission was withdrawn.
func (r *Requests) Handle() error {
	if !r.any.Load() {
		return nil
	}
	r.mu.Lock()
	list := r.list
	r.list = nil
	r.any.Store(false)
	r.mu.Unlock()
	for _, do := range list {
		if err := do(); err != nil {
			return err
		}
	}
	return nil
}
