package frontend

import "github.com/millrace-mq/millrace/server/internal/access"

// Estimates of the memory that every connection takes, apart from what its protocol adds.
const (
	connBytes  = 5 << 10
	layerBytes = 48 << 10 // for TLS or WebSocket: their buffers, and a goroutine that cannot be parked
	// countStep is the size from which a buffer for output is counted by itself.
	countStep = 16 << 10
)

// baseMemory estimates the memory of the connection while it is idle.
func (c *Conn) baseMemory() int {
	if c.Direct() {
		return connBytes
	}
	return connBytes + layerBytes
}

// permissionMemory estimates the memory of the topic permissions that the connection compiles for its client identifier. An ordinary
// expression is not counted: it is small, and an idle connection drops it.
func (c *Conn) permissionMemory(who access.Subject) int {
	const ordinary = 8 << 10
	return max(0, c.Config.Broker.Access().ClientMemory(who)-ordinary)
}

// recountOutput updates the count of a buffer that waits to be sent. If the virtual host has no memory for it, the connection is closed,
// and its client has only a moment to take the rest.
func (c *Conn) recountOutput(counted *int, bytes int) {
	if c.Client != nil && !c.Client.Recount(counted, bytes) {
		c.LimitWrites(LingerTimeout)
	}
}
