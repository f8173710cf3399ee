package broker

import (
	"sync"

	"github.com/millrace-mq/millrace/internal/refusal"
)

// Memory accounts for a connection's share of its virtual host's max-client-memory. Any goroutine may use it.
type Memory struct {
	conn *Connection

	mu    sync.Mutex // only the account's lock is taken under it
	bytes int
	gone  bool // everything has been released
}

// Reserve takes memory from the virtual host's max-client-memory for something that the client asks for, such as a channel.
// [Connection.Gone] gives back whatever the connection has not released. Any goroutine may call Reserve. Errors are *refusal.Error.
func (m *Memory) Reserve(bytes int) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.gone {
		return nil
	}
	if err := m.conn.host.Memory.Clients.Reserve(int64(bytes)); err != nil {
		return notAllowed(err)
	}
	m.bytes += bytes
	return nil
}

// Release gives back memory that Reserve took.
func (m *Memory) Release(bytes int) { m.charge(-bytes) }

// Recount updates the count of a buffer that has changed its size. The caller owns counted, which starts at 0. If the buffer has grown
// and the virtual host is far above its limit, Recount asks the sink to close the connection and returns false. The margin lets open
// connections go on working when the limit refuses new ones.
func (m *Memory) Recount(counted *int, bytes int) (ok bool) {
	grown := bytes - *counted
	if grown == 0 {
		return true
	}
	*counted = bytes
	m.charge(grown)
	if grown < 0 {
		return true
	}
	err := m.conn.host.Memory.Clients.CheckMargin()
	if err != nil {
		m.conn.sink.CloseConnection(notAllowed(err))
	}
	return err == nil
}

// notAllowed gives a refusal of the account the same cause as the other limits on connections and channels.
func notAllowed(err error) *refusal.Error { return refusal.AtLimit(refusal.NotAllowed, "%s", err) }

// HasSpare reports whether the virtual host uses less than half of its client memory. If not, a connection should do without
// buffers that only make it faster.
func (m *Memory) HasSpare() bool {
	used, limit := m.conn.host.Memory.Clients.Usage()
	return used < limit/2
}

// Limit returns the virtual host's current max-client-memory.
func (m *Memory) Limit() int64 {
	_, limit := m.conn.host.Memory.Clients.Usage()
	return limit
}

// charge counts memory regardless of the limit.
func (m *Memory) charge(bytes int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.gone {
		m.bytes += bytes
		m.conn.host.Memory.Clients.Add(int64(bytes))
	}
}

func (m *Memory) releaseAll() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.conn.host.Memory.Clients.Add(-int64(m.bytes))
	m.bytes, m.gone = 0, true
}
