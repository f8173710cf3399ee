package broker

import (
	"slices"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Sink is the broker's view of a connection. Its methods only queue output: they must not block and must not call back
// into the broker.
type Sink interface {
	// Deliver queues deliveries to be sent in order. The slice belongs to the broker. The connection calls
	// [Outlet.Sent] once it has sent or dropped them.
	Deliver([]queue.Delivery)
	// Confirm reports to a publisher that its messages up to seq are safe. multiple is true if the confirm covers more
	// than one message (CONF-03).
	Confirm(channel uint16, seq uint64, multiple bool)
	// Refuse reports to a publisher that a queue rejected its message (CONF-05).
	Refuse(channel uint16, seq uint64)
	// Facts describes the connection to operators. It returns nil if the connection is hidden from them.
	Facts() *Facts
	// Cancel notifies the client that the broker cancelled a consumer (QUEUE-13).
	Cancel(channel uint16, consumer string)
	// CloseSession and CloseConnection ask the connection to close a channel, or itself, with the given reason. The reader
	// does so asynchronously and releases resources as it does after any other error.
	CloseSession(*queue.Session, *refusal.Error)
	CloseConnection(*refusal.Error)
}

// Replier is a [Sink] whose protocol has returned messages and direct replies. Only a Replier may call [SessionConfirms.Return]
// and [Replies.Consume].
type Replier interface {
	// Return sends the frames given to [SessionConfirms.Return], before the message's confirm.
	Return(frames []byte)
	// Reply sends a reply that is in no queue and no log (REPLY-03). It takes ownership of both slices.
	Reply(channel uint16, consumer string, tag queue.Tag, keys amqp.Keys, content []byte)
	// Content encodes a message for Reply. The caller need not hold a lock.
	Content(channel uint16, p *message.Message) []byte
}

// Sender is a [Sink] that the broker prompts to send the output of Deliver, Confirm, Return, Refuse and Reply. Other sinks send on their own.
type Sender interface {
	// SendLater sends the queued output from one of the sink's goroutines.
	SendLater()
	// SendNow sends as much as it can without blocking on the caller's goroutine, which saves two thread switches. The caller
	// holds no lock. The log's syncer must not wait for a queue, so if syncer is true, deliveries are left to SendLater.
	SendNow(syncer bool)
}

// Connection is a client's connection to a virtual host. It stages publishes and settlements and applies them to the
// log and the queues in batches: the connection's reader calls Flush once for each buffer it reads.
//
// The input sets the size of a batch, so batching needs no timer. A lone publish is appended at once, and a busy client pays for one
// append and one state lock per buffer.
//
// A Connection runs on its callers' goroutines. The reader owns everything that is staged. Other connections and the log's syncer
// produce its deliveries and confirms, possibly under a lock. That is why a [Sink] must not block, and why other goroutines ask the
// reader to close a channel instead of closing it themselves.
//
// Invariants:
//   - A staged publish is in no queue, and its confirm is registered only after the append. So a batch that meets a full disk can be
//     flushed again or dropped.
//   - Ordinary acks are staged outside the batch, and the journal logs them later. FlushSettles can therefore apply them while the log
//     refuses publishes.
//   - After a publish is dropped, its session confirms no later one, because a confirm covers all earlier numbers.
//   - Only the reader's goroutine may use the fields of the embedded reader. They look like any other field, but Rest frees them.
//
// A connection ends in two steps, because its writer can outlive its reader. Close releases the exclusive queues. Gone follows the last
// write; until then, deliveries in the outlet still need their records in the log.
type Connection struct {
	// Immutable.
	vhost           *VHost
	host            *state.Host // vhost's state
	sink            Sink
	sender          Sender // sink as a Sender, or nil
	user            *User
	topology.Caller      // identifies the connection in topology changes
	operator        bool // the connection is exempt from permissions and limits

	protocol queue.Protocol // guarded by the virtual host's connections; fixed before the first session
	sessions []*Session     // the open channels; guarded by the state lock

	// The parts: see the package comment.
	Rights     Rights
	Confirms   Confirms
	Outlet     Outlet
	Throttle   Throttle
	Quota      Quota
	Memory     Memory
	Traces     Traces
	publishing atomic.Pointer[publishCounts] // &nothingPublished while idle, if it has never published

	// Owned by the connection's reader.
	*reader                           // nil while idle, see [Connection.Rest]
	exclusive []*queue.Queue          // queues to delete with the connection (QUEUE-10)
	sweep     int                     // length of exclusive at which deleted queues are pruned
	noLocal   func(*queue.Queue) bool // see SkipLocal; usually nil
	replay    *republishing           // see BeginReplay; usually nil
	tally     *Tally                  // usually nil

	awaitedConfirms bool // AwaitLastConfirms has waited
}

// reader holds the state that a connection's reader needs only while it is active.
type reader struct {
	batch    state.Batch       // staged publishes
	retrying bool              // the batch was already refused once because the disk was full
	appended segment.LSN       // the last record of the last batch
	rationed []*queue.Consumer // consumers added since the last call to Handled

	routes      routes
	routeCounts routeCounts
	settlements settlements
	confirming  stagedConfirms
	replies     replySender
	flow        flow
	stride      stride

	// Created on first use.
	transactional *transactional
	borrowed      *borrowed
}

// Rest frees the memory that the reader needs only to handle input, and reports whether it did. It fails if anything
// is staged. The reader must call [Connection.Wake] before it uses the connection again. Deliveries, confirms and
// operator requests continue in the meantime.
func (c *Connection) Rest() bool {
	if c.batch.Count() > 0 || len(c.rationed) > 0 || c.settlements.pending() || c.confirming.pending() || c.routeCounts.pending() ||
		c.replies.pending() || c.Confirms.outstanding() {
		return false
	}
	if c.Published().Messages == 0 {
		c.publishing.Store(&nothingPublished)
	}
	c.reader, c.Permits = nil, nil
	c.Rights.forgetTopics()
	return true
}

// Wake undoes [Connection.Rest].
func (c *Connection) Wake() {
	if c.reader != nil {
		return
	}
	c.reader, c.Permits = &reader{}, c.vhost.permitsOf(c.Rights.currentLogin())
	c.routeCounts.conn, c.settlements.conn = c, c
	c.routes.init(c.vhost)
	c.batch.Begin(c.host)
	c.batch.SkipsFullSessions = c.vhost.broker.cfg.SkipFullSessions
	if c.publishing.Load() == &nothingPublished {
		c.publishing.Store(&publishCounts{})
	}
}

func newConnection(vh *VHost, user *User, sink Sink) *Connection {
	c := &Connection{
		vhost: vh, host: vh.Host.Host, sink: sink, user: user, Caller: topology.Caller{Host: vh.Host}, protocol: protocolOf(sink.Facts()),
	}
	c.Rights.init(c)
	c.Outlet.init(c)
	c.Confirms.conn, c.Throttle.conn, c.Quota.conn, c.Memory.conn, c.Traces.conn = c, c, c, c, c
	c.publishing.Store(&nothingPublished)
	c.Wake()
	c.Owner, c.Peer = c, user.Peer
	c.sender, _ = sink.(Sender)
	vh.connections.Lock()
	vh.connections.open[c] = struct{}{}
	vh.connections.Unlock()
	return c
}

// VHost returns the virtual host that the client is connected to.
func (c *Connection) VHost() *VHost { return c.vhost }

// Own implements [topology.Owner]. It records an exclusive queue of the connection, and prunes deleted queues each
// time the list has doubled.
func (c *Connection) Own(q *queue.Queue) {
	const few = 16
	if len(c.exclusive) >= max(c.sweep, few) {
		c.vhost.LockQueues()
		c.exclusive = slices.DeleteFunc(c.exclusive, (*queue.Queue).Deleted)
		c.vhost.UnlockQuiet()
		c.sweep = 2 * len(c.exclusive)
	}
	c.exclusive = append(c.exclusive, q)
}

// Close deletes the connection's exclusive queues and stops counting the connection against any limit. Its channels
// must already be closed.
func (c *Connection) Close() {
	defer c.vhost.broker.connected.leave(c)
	if c.reader != nil && c.borrowed.pending() { // another connection waits for the borrowed entries
		c.Drop()
	}
	c.EndReplay()
	for _, q := range c.exclusive {
		c.vhost.DeleteIf(q, func() bool { return true })
	}
	c.exclusive = nil
}

// Gone records that the connection will send nothing more.
func (c *Connection) Gone() {
	c.Outlet.stop()
	c.Outlet.closeAutoAcks()
	c.Memory.releaseAll()
	c.Rights.stopExpiry()
	c.vhost.connections.Lock()
	if _, open := c.vhost.connections.open[c]; open {
		delete(c.vhost.connections.open, c)
		c.vhost.connections.past.add(c)
	}
	c.vhost.connections.Unlock()
}

// Handled signals that the reader has handled all its input or is about to wait. Consumers added since the last call
// were limited to a few messages. Now that all of them are registered, they are served in turn without that limit.
func (c *Connection) Handled() {
	if len(c.rationed) == 0 {
		return
	}
	c.vhost.LockQueues()
	c.endRationsLocked()
	c.vhost.UnlockAndDispatch()
}

// endRationsLocked is like Handled, for a reader that holds the state lock and will dispatch when it unlocks.
func (c *Connection) endRationsLocked() {
	for _, consumer := range c.rationed {
		consumer.EndRation()
	}
	clear(c.rationed)
	c.rationed = c.rationed[:0]
}

// SkipErased ends a delivery whose message has been erased since it left its queue.
func (c *Connection) SkipErased(d *queue.Delivery) {
	c.vhost.LockQueues()
	defer c.vhost.UnlockAndDispatch()
	if !d.StillQueued { // otherwise it leaves as if it had been sent
		d.Session.SettleErased(d.Tag)
	}
}

// Unreadable handles a delivery that could not be read from the log. A damaged message is removed from its queue,
// because it would fail for every consumer. After a disk error the message stays and is retried later, unless it was a
// no-ack delivery and has already left its queue; then kept is false. A record that [Broker.AwaitsRepair] does not
// count as damaged here.
func (c *Connection) Unreadable(d *queue.Delivery, damaged bool) (kept bool) {
	outcome := queue.Unread
	if damaged {
		outcome = queue.Lost
	}
	c.vhost.LockQueues()
	defer c.vhost.UnlockAndDispatch()
	if d.StillQueued {
		return !damaged && c.Outlet.postponeLocked(d)
	}
	return d.Session.Settle(d.Tag, false, outcome) == nil && !damaged
}

// HasUnacked reports whether the client has deliveries to settle. The caller must hold no lock.
func (c *Connection) HasUnacked() bool {
	c.vhost.LockQueues()
	defer c.vhost.UnlockQuiet()
	return slices.ContainsFunc(c.sessions, func(s *Session) bool { return s.Unsettled() > 0 })
}

// Consumes reports whether the client has consumers, or deliveries to settle. The caller must hold no lock.
func (c *Connection) Consumes() bool {
	c.vhost.LockQueues()
	defer c.vhost.UnlockQuiet()
	return slices.ContainsFunc(c.sessions, func(s *Session) bool { return s.Unsettled() > 0 || len(s.Consumers()) > 0 })
}
