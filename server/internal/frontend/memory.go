package frontend

import (
	"time"

	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
)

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
	if c.Client != nil && !c.Client.Memory.Recount(counted, bytes) {
		c.LimitWrites(LingerTimeout)
	}
}

const (
	// LargeMessage is the size above which a protocol calls [Conn.ReserveMessage] before it reads a message.
	LargeMessage = 256 << 10
	// messageWait is how long a large message waits for memory, and messageRetry how often it checks.
	messageWait  = 30 * time.Second
	messageRetry = 10 * time.Millisecond
)

// ReserveMessage reserves memory for a large message and its copy in the batch, and returns the bytes that the caller must release. If
// it has to wait, it calls beforeWait first. It returns a *refusal.Error if no memory becomes free.
//
// Reserving all of it at once lets many publishers of large messages take turns. If each took memory as it read, they would all run out
// halfway.
func (c *Conn) ReserveMessage(size int, beforeWait func() error) (bytes int, err error) {
	limit := c.Client.Memory.Limit()
	bytes = max(size, int(min(int64(2*size), limit/2)))
	if err = c.Client.Memory.Reserve(bytes); err == nil || int64(bytes) > limit {
		return bytes, err
	}
	c.Logger().Info("large message is waiting for memory", "size", size, "reason", err)
	if err := beforeWait(); err != nil {
		return 0, err
	}
	for deadline := time.Now().Add(messageWait); err != nil && time.Now().Before(deadline); err = c.Client.Memory.Reserve(bytes) {
		if err := c.Pause(messageRetry); err != nil {
			return 0, err
		}
	}
	return bytes, err
}

// Reservation counts the bytes of client memory that a channel, session or link must release when it ends.
type Reservation int

// Reserve takes memory from the virtual host and adds it to r.
func (c *Conn) Reserve(r *Reservation, bytes int) error {
	err := c.Client.Memory.Reserve(bytes)
	if err == nil {
		*r += Reservation(bytes)
	}
	return err
}

// Unreserve releases a part of r.
func (c *Conn) Unreserve(r *Reservation, bytes int) {
	c.Client.Memory.Release(bytes)
	*r -= Reservation(bytes)
}

// Estimates of what a consumer takes to find its messages.
const (
	observerBytes = 160 << 10 // what one that replays or browses has found ahead
	filterBytes   = 32 << 10  // the same for one that has a filter or a selector
)

// SearchMemory estimates the memory of the messages that a consumer has found ahead, if it observes its queue or filters it.
func SearchMemory(observes, filters bool) int {
	switch {
	case observes:
		return observerBytes
	case filters:
		return filterBytes
	}
	return 0
}

// readerStep is the step in which the reader's buffers are counted.
const readerStep = 8 << 10

// Recount counts the reader's buffers after it has handled its input: in, the broker's batch, and the protocol's own bytes. While the
// virtual host is short of memory, the reader keeps only the buffers that hold something.
func (c *Conn) Recount(in *Input, own int) {
	memory := func() int { return (in.Size() + c.Client.BatchMemory() + own) &^ (readerStep - 1) }
	if memory() == in.counted {
		return
	}
	if !c.Client.Memory.HasSpare() {
		in.Shrink()
		c.Client.FreeBatch()
	}
	c.Client.Memory.Recount(&in.counted, memory())
}

// TableMemory estimates the memory of a decoded field table.
func TableMemory(t map[string]any) int { return int(router.TableFootprint(t).Heap) }
