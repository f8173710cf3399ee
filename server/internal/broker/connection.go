package broker

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/deadletter"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

// Sink is the broker's view of a connection. Its methods only queue output: they must not block and must not call back
// into the broker.
type Sink interface {
	// Deliver queues deliveries to be sent in order. The slice belongs to the broker. The connection calls
	// [Connection.Sent] once it has sent or dropped them.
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

// Replier is a [Sink] whose protocol has returned messages and direct replies. Only a Replier may call [Session.Return]
// and [Session.ConsumeReplies].
type Replier interface {
	// Return sends the frames given to [Session.Return], before the message's confirm.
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

// Limits on the unsent deliveries of a connection. Past either limit, its consumers are skipped until its writer has
// caught up (FLOW-03).
const (
	maxOutletBytes    = 4 << 20
	maxOutletMessages = 8192
)

// Connection is a client's connection to a virtual host. It stages publishes and settlements and applies them to the
// log and the queues in batches: the connection's reader calls Flush once for each buffer it reads.
type Connection struct {
	// Immutable.
	vhost           *VHost
	host            *state.Host // vhost's state
	sink            Sink
	sender          Sender // sink as a Sender, or nil
	user            *User
	expiry          *time.Timer // closes the connection when the login expires, or nil; only the reader replaces it
	topology.Caller             // for topology changes

	login  atomic.Pointer[access.Login] // as last renewed; only the reader replaces it
	rights rights

	*reader // owned by the connection's reader; nil while idle, see [Connection.Rest]

	// Also owned by the connection's reader.
	exclusive []*queue.Queue          // to be deleted with the connection (QUEUE-10)
	sweep     int                     // length of exclusive at which deleted queues are pruned
	noLocal   func(*queue.Queue) bool // see SkipLocal; usually nil

	// Guarded by the state lock of the virtual host.
	pending      []queue.Delivery
	pendingBytes int64 // total body size of pending
	// sessions are the open channels, which are resumed when the outlet has room again.
	sessions []*Session

	// Unsent deliveries. The counts grow under the state lock, and the connection's writer reduces them.
	outlet struct {
		bytes, messages atomic.Int64
		starved         atomic.Bool

		// handed records which part of the log must be kept for deliveries that the connection has not sent yet. No-ack
		// deliveries have already left their queues.
		sync.Mutex
		handed []handed // oldest first
	}

	confirms struct {
		sync.Mutex
		waiting  []*Session    // sessions with publishes that wait for a sync
		answered time.Duration // time of the latest confirm, since the broker started
	}
	listed   bool           // in the confirmer's wait list; guarded by the confirmer
	protocol queue.Protocol // guarded by the virtual host's connections; fixed before the first session

	traces     traces
	charged    charged
	memoryHold memoryHold
	publishing atomic.Pointer[publishCounts] // &nothingPublished while idle, if it has never published
	pace       pace

	drain drain // owned by the writer
}

// reader holds the state that a connection's reader needs only while it is active.
type reader struct {
	batch      state.Batch // staged publishes
	settles    []stagedSettle
	safely     []safeSettle
	reserving  []*Session // sessions with settlements that take effect with the batch
	confirming []*Session // sessions with staged publishes to confirm
	answered   []Sender   // requesters with direct replies to send
	routes     routes
	copies     [][]byte              // scratch
	forward    *deadletter.Forwarder // for dead letters that were never in a queue; created on first use
	waited     bool                  // the batch was already refused once because the disk was full
	flow       flow                  // detects a heavy publisher
	stride     stride                // detects a publisher that waits for its confirms
	rationed   []*queue.Consumer     // consumers added since the last call to Handled
	toSame     runToSame
	runs       []runToSame // publishes that their queues have not counted by exchange yet
	appended   segment.LSN // the last record of the last batch

	transactional *transactional // created on first use
	borrowed      *borrowed      // created on first use

	steps     []numberedStep // of transactional messages
	deciding  int            // how many of the batch's messages belong to decisions
	heldStore *heldStore     // created on first use
}

// nothingPublished is the zero count shared by idle connections that have never published.
var nothingPublished publishCounts

// Rest frees the memory that the reader needs only to handle input, and reports whether it did. It fails if anything
// is staged. The reader must call [Connection.Wake] before it uses the connection again. Deliveries, confirms and
// operator requests continue in the meantime.
func (c *Connection) Rest() bool {
	if c.batch.Count() > 0 || len(c.settles)+len(c.safely)+len(c.reserving)+len(c.confirming)+len(c.rationed)+len(c.runs)+len(c.answered) > 0 {
		return false
	}
	c.confirms.Lock()
	waits := len(c.confirms.waiting) > 0
	c.confirms.Unlock()
	if waits {
		return false
	}
	if c.Published().Messages == 0 {
		c.publishing.Store(&nothingPublished)
	}
	c.reader, c.Permits = nil, nil
	c.rights.topics.Store(nil)
	return true
}

// Wake undoes [Connection.Rest].
func (c *Connection) Wake() {
	if c.reader != nil {
		return
	}
	c.reader, c.Permits = &reader{}, access.NewCache(c.vhost.broker.state.Control, c.login.Load().In(c.vhost.Name))
	c.routes.init(c.vhost.Topology.Router)
	c.batch.Begin(c.host)
	if c.publishing.Load() == &nothingPublished {
		c.publishing.Store(&publishCounts{})
	}
}

// AppendSending implements [state.Leader].
func (vh *VHost) AppendSending(dst []segment.Range, from, to segment.LSN) []segment.Range {
	vh.connections.Lock()
	defer vh.connections.Unlock()
	for c := range vh.connections.open {
		dst = c.appendHanded(dst, from, to)
	}
	return dst
}

// SendingFloor implements [state.Leader].
func (vh *VHost) SendingFloor() segment.LSN {
	floor := ^segment.LSN(0)
	vh.connections.Lock()
	defer vh.connections.Unlock()
	for c := range vh.connections.open {
		floor = min(floor, c.floor())
	}
	return floor
}

// handed describes one batch of deliveries passed to a connection.
type handed struct {
	messages       int
	floor, ceiling segment.LSN // lowest and highest LSN in the batch
}

func newConnection(vh *VHost, user *User, sink Sink) *Connection {
	c := &Connection{
		vhost: vh, host: vh.Host.Host, sink: sink, user: user, Caller: topology.Caller{Host: vh.Host}, protocol: protocolOf(sink.Facts()),
	}
	c.login.Store(&user.login)
	c.rights.connection = c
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
	if c.reader != nil && c.borrowed.pending() { // another connection waits for them
		c.Drop()
	}
	for _, q := range c.exclusive {
		c.vhost.DeleteIf(q, func() bool { return true })
	}
	c.exclusive = nil
}

// Gone records that the connection will send nothing more.
func (c *Connection) Gone() {
	c.memoryHold.stop()
	c.releaseAll()
	if c.expiry != nil {
		c.expiry.Stop()
	}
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

// Room implements [queue.Outlet].
func (c *Connection) Room() bool {
	if c.heldForMemory() {
		return false
	}
	if c.hasRoom() {
		return true
	}
	// Set the flag first, then check again: the writer may have emptied the outlet in between, without seeing that a
	// consumer is waiting.
	c.outlet.starved.Store(true)
	return c.hasRoom()
}

// floor returns the lowest LSN that the connection has yet to send.
func (c *Connection) floor() segment.LSN {
	c.outlet.Lock()
	defer c.outlet.Unlock()
	lowest := ^segment.LSN(0)
	for _, h := range c.outlet.handed {
		lowest = min(lowest, h.floor)
	}
	return lowest
}

// appendHanded appends the parts of an LSN range that the connection may still have to send.
func (c *Connection) appendHanded(dst []segment.Range, from, to segment.LSN) []segment.Range {
	c.outlet.Lock()
	defer c.outlet.Unlock()
	for _, h := range c.outlet.handed {
		if h.floor <= to && h.ceiling >= from {
			dst = append(dst, segment.Range{From: max(h.floor, from), To: min(h.ceiling, to)})
		}
	}
	return dst
}

func (c *Connection) hasRoom() bool {
	return c.outlet.bytes.Load()+c.pendingBytes < maxOutletBytes &&
		c.outlet.messages.Load()+int64(len(c.pending)) < c.memoryHold.outletMessages()
}

// Deliver implements [queue.Outlet].
func (c *Connection) Deliver(d queue.Delivery) {
	if len(c.pending) == 0 {
		c.vhost.serving.touched = append(c.vhost.serving.touched, c)
	}
	c.pending = append(c.pending, d)
	c.pendingBytes += int64(d.Size)
	c.memoryHold.untilCount--
}

// passOn hands the pending deliveries to the sink. The caller holds the state lock, which keeps a connection's
// deliveries in tag order.
func (c *Connection) passOn() {
	floor, ceiling := c.pending[0].LSN, c.pending[0].LSN
	for i := range c.pending {
		floor, ceiling = min(floor, c.pending[i].LSN), max(ceiling, c.pending[i].LSN)
	}
	c.outlet.Lock()
	c.outlet.handed = append(c.outlet.handed, handed{len(c.pending), floor, ceiling})
	c.outlet.Unlock()
	c.outlet.bytes.Add(c.pendingBytes) // before the sink can report them as sent
	c.outlet.messages.Add(int64(len(c.pending)))
	c.sink.Deliver(c.pending)
	clear(c.pending)
	c.pending, c.pendingBytes = c.pending[:0], 0
}

// Sent records that the connection has sent deliveries with the given total body size. Consumers that were skipped
// because the outlet was full are resumed once it is half empty.
func (c *Connection) Sent(messages int, bytes int64) {
	if c.SentSome(messages, bytes) {
		c.Resume()
	}
}

// SentSome is Sent for a caller that cannot wait for the queues. If it returns true, another goroutine must call
// [Connection.Resume].
func (c *Connection) SentSome(messages int, bytes int64) (resume bool) {
	c.traces.flush()
	c.outlet.Lock()
	n, rest := 0, messages
	for ; n < len(c.outlet.handed) && c.outlet.handed[n].messages <= rest; n++ {
		rest -= c.outlet.handed[n].messages
	}
	c.outlet.handed = slices.Delete(c.outlet.handed, 0, n)
	if rest > 0 && len(c.outlet.handed) > 0 {
		c.outlet.handed[0].messages -= rest
	}
	c.outlet.Unlock()
	left := c.outlet.messages.Add(-int64(messages))
	leftBytes := c.outlet.bytes.Add(-bytes)
	return left <= maxOutletMessages/2 && leftBytes <= maxOutletBytes/2 && c.outlet.starved.Swap(false)
}

// Resume resumes the consumers that were skipped because the outlet was full.
func (c *Connection) Resume() {
	c.vhost.LockQueues()
	for _, s := range c.sessions {
		s.Session.Resume()
	}
	c.vhost.UnlockAndDispatch()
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
	return d.Session.Settle(d.Tag, false, outcome) == nil && !damaged
}
