package broker

import (
	"sync"
	"unsafe"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// charged is the part of its virtual host's client memory that a connection uses. Its lock is a leaf, but for the account's.
type charged struct {
	sync.Mutex
	bytes int
	gone  bool // everything has been given back
}

// Reserve takes memory from the virtual host's max-client-memory for something that the client asks for, such as a channel.
// [Connection.Gone] gives back whatever the connection has not released. Any goroutine may call Reserve. Errors are *refusal.Error.
func (c *Connection) Reserve(bytes int) error {
	c.charged.Lock()
	defer c.charged.Unlock()
	if c.charged.gone {
		return nil
	}
	if err := c.host.Memory.Clients.Reserve(int64(bytes)); err != nil {
		return notAllowed(err)
	}
	c.charged.bytes += bytes
	return nil
}

// Release gives back memory that Reserve took.
func (c *Connection) Release(bytes int) { c.charge(-bytes) }

// Recount updates the count of a buffer that has changed its size. The caller owns counted, which starts at 0. If the buffer has grown
// and the virtual host is far above its limit, Recount asks the sink to close the connection and returns false. The margin lets open
// connections go on working when the limit refuses new ones.
func (c *Connection) Recount(counted *int, bytes int) (ok bool) {
	grown := bytes - *counted
	if grown == 0 {
		return true
	}
	*counted = bytes
	if c.charge(grown); grown < 0 {
		return true
	}
	err := c.host.Memory.Clients.CheckMargin()
	if err != nil {
		c.sink.CloseConnection(notAllowed(err))
	}
	return err == nil
}

// notAllowed gives a refusal of the account the same cause as the other limits on connections and channels.
func notAllowed(err error) *refusal.Error { return refusal.AtLimit(refusal.NotAllowed, "%s", err) }

// HasSpareMemory reports whether the virtual host uses less than half of its client memory. If not, a connection should do without
// buffers that only make it faster.
func (c *Connection) HasSpareMemory() bool {
	used, limit := c.host.Memory.Clients.Usage()
	return used < limit/2
}

// MemoryLimit returns the virtual host's current max-client-memory.
func (c *Connection) MemoryLimit() int64 {
	_, limit := c.host.Memory.Clients.Usage()
	return limit
}

// charge counts memory regardless of the limit.
func (c *Connection) charge(bytes int) {
	c.charged.Lock()
	defer c.charged.Unlock()
	if !c.charged.gone {
		c.charged.bytes += bytes
		c.host.Memory.Clients.Add(int64(bytes))
	}
}

func (c *Connection) releaseAll() {
	c.charged.Lock()
	defer c.charged.Unlock()
	c.host.Memory.Clients.Add(-int64(c.charged.bytes))
	c.charged.bytes, c.charged.gone = 0, true
}

// BatchMemory returns the bytes that the reader keeps for staging publishes and settlements.
func (c *Connection) BatchMemory() int {
	return c.batch.Memory() + cap(c.settles)*int(unsafe.Sizeof(stagedSettle{}))
}

// FreeBatch frees the memory that [Connection.BatchMemory] counts, unless something is staged.
func (c *Connection) FreeBatch() {
	if c.batch.Count() == 0 && len(c.settles) == 0 {
		c.batch, c.settles = state.Batch{}, nil
		c.batch.Begin(c.host)
	}
}
