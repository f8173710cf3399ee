package frontend

import (
	"net"

	"github.com/millrace-mq/millrace/server/internal/broker"
)

// Multiplexed is one client's stream on a connection between two nodes. It has no socket, so it answers the questions that are otherwise
// put to the kernel. Close, CloseWrite and Reset do not block.
type Multiplexed interface {
	net.Conn
	broker.Relay
	// HasInput reports whether Read would return bytes at once, and AwaitInput waits for that. Only the reader may call them.
	HasInput() bool
	AwaitInput() error
	// HungUp reports whether the other node has closed its side, even if input is still unread.
	HungUp() bool
	// Progress returns how many bytes the other node has read, and whether more are waiting.
	Progress() (taken uint64, pending bool)
	CloseWrite() error
	// Reset is Close, and has the other node reset the client's connection as [Conn.Reset] does.
	Reset()
}

// readMultiplexed reads once, and holds no buffer while it waits.
func (c *Conn) readMultiplexed(from Multiplexed, into ReadBuffer) (int, error) {
	if c.blocked = !from.HasInput(); c.blocked {
		into.Idle()
		if err := from.AwaitInput(); err != nil {
			return 0, err
		}
	}
	return from.Read(c.room(into))
}

// WaitsWithBuffer reports whether Read holds a [ReadBuffer]'s memory while it waits for input.
func (c *Conn) WaitsWithBuffer() bool {
	_, multiplexed := c.net.(Multiplexed)
	return !multiplexed && !c.NonBlocking()
}

// RelayInterrupted reports whether the connection ends because of the node that relays it. The client has then not failed.
func (c *Conn) RelayInterrupted() bool {
	stream, ok := c.net.(Multiplexed)
	return ok && stream.Interrupted()
}

// StopInterrupted is [Group.Stop] for the connections whose relaying node has stopped or is lost.
func (g *Group) StopInterrupted() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for c := range g.mu.conns {
		if !c.Stopping() && c.RelayInterrupted() {
			c.stop()
		}
	}
}
