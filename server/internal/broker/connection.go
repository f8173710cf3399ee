package broker

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/deadletter"
	"github.com/millrace-mq/millrace/server/internal/message"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/refusal"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

// Sink is a connection as the broker sees it. Its methods only note what is to be sent: they must not
// block and must not call back into the broker.
type Sink interface {
	// Deliver notes deliveries to be sent in this order. The slice is the broker's. When they have been
	// sent, or dropped, the connection says so with [Connection.Sent].
	Deliver([]queue.Delivery)
	// Confirm tells a publisher that its messages up to seq are safe; multiple says that there is more
	// than one of them (CONF-03).
	Confirm(channel uint16, seq uint64, multiple bool)
	// Refuse tells a publisher that a queue did not take its message (CONF-05).
	Refuse(channel uint16, seq uint64)
	// Facts are for operators; nil if they need not know of the connection.
	Facts() *Facts
	// Cancel tells a client that the broker ended a subscription (QUEUE-13).
	Cancel(channel uint16, consumer string)
	// CloseSession and CloseConnection ask the connection to end a channel, or itself, with that reason. It
	// does so when its reader gets to it, and gives back what was held as after any other fault.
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

// Sender is a [Sink] that is told when to send what [Sink.Deliver], Confirm, Return and Refuse have noted. Others see to that themselves.
type Sender interface {
	// SendLater has a goroutine of the sink's send it.
	SendLater()
	// SendNow has the caller send it, which saves two switches of threads, as far as nothing must be waited for. The caller holds no
	// lock. If it is the log's syncer, which waits for no queue, it leaves deliveries to SendLater.
	SendNow(syncer bool)
}

// A connection that does not read gets no more than this ahead: past either limit its consumers are
// passed over until its writer has caught up (FLOW-03).
const (
	maxOutletBytes    = 4 << 20
	maxOutletMessages = 8192
)

// Connection is a client's way into a virtual host. It stages publishes and settlements and brings
// them to the log and the queues in batches: the reader of a connection calls Flush once for each
// buffer that it read.
type Connection struct {
	// Immutable.
	vhost           *VHost
	host            *state.Host // the same
	sink            Sink
	sender          Sender // the same, nil if it is none
	user            *User
	expiry          *time.Timer // closes it when the login ends; nil if it does not. Set anew by the reader only
	topology.Caller             // its way to change the topology

	*reader // owned by the connection's reader; nil while it rests: see [Connection.Rest]

	// Owned by the connection's reader too.
	login     *access.Login  // the user's, as renewed
	exclusive []*queue.Queue // to be deleted with the connection (QUEUE-10)
	sweep     int            // length of exclusive at which those that are gone already are forgotten

	// Guarded by the state lock of the virtual host.
	pending      []queue.Delivery
	pendingBytes int64 // of their bodies
	// channels are the open channels, to be resumed when the outlet has room again.
	sessions []*Session

	// What the outlet holds. Added to under the state lock, taken from by the connection's writer.
	outlet struct {
		bytes, messages atomic.Int64
		starved         atomic.Bool

		// handed tells from which record on the log must be kept for the deliveries that were handed to the
		// connection and not sent yet: those that need no settling are not in their queues any more.
		sync.Mutex
		handed []handed // oldest first
	}

	confirms struct {
		sync.Mutex
		waiting  []*Session    // have publishes that wait for a sync
		answered time.Duration // when the last of them was confirmed, since the broker's start
	}
	listed bool // among the confirmer's waiters; guarded by the confirmer

	traces     traces
	memoryHold memoryHold
	publishing atomic.Pointer[publishCounts] // of nobody while it rests and has published nothing
	pace       pace

	drain drain // the writer's
}

// reader is what a connection's reader needs while it has something to do.
type reader struct {
	batch       state.Batch // staged publishes
	settles     []stagedSettle
	safely      []safeSettle
	reserving   []*Session // have settlements in the batch that take effect with it
	confirming  []*Session // have staged publishes to be confirmed
	routes      routes
	copies      [][]byte              // scratch
	forward     *deadletter.Forwarder // of dead letters that never were in a queue; made when needed
	republishes bool                  // see Republishes
	waited      bool                  // the batch has been refused before: the disk was full
	flow        flow                  // tells whether it publishes much
	stride      stride                // tells whether it waits for its confirms
	rationed    []*queue.Consumer     // have subscribed since the last call of Handled
	toSame      runToSame
}

// nothingPublished is what connections have published that rest and never have.
var nothingPublished publishCounts

// Rest gives back the memory that the connection's reader needs only while something comes. It reports whether it has: not if
// anything is staged. [Connection.Wake] must be called before the reader does anything else with the connection. Deliveries,
// confirms and all that operators ask for go on meanwhile.
func (c *Connection) Rest() bool {
	if c.batch.Count() > 0 || len(c.settles)+len(c.safely)+len(c.reserving)+len(c.confirming)+len(c.rationed) > 0 {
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
	return true
}

// Wake ends the connection's rest.
func (c *Connection) Wake() {
	if c.reader != nil {
		return
	}
	c.reader, c.Permits = &reader{}, access.NewCache(c.vhost.broker.state.Control, c.login.In(c.vhost.Name))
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

// handed is a hand-over of deliveries to a connection.
type handed struct {
	messages       int
	floor, ceiling segment.LSN // the lowest and the highest of them
}

func newConnection(vh *VHost, user *User, sink Sink) *Connection {
	c := &Connection{
		vhost: vh, host: vh.Host.Host, sink: sink, user: user, login: &user.login, Caller: topology.Caller{Host: vh.Host},
	}
	c.publishing.Store(&nothingPublished)
	c.Wake()
	c.Owner, c.Peer = c, user.Peer
	c.sender, _ = sink.(Sender)
	vh.connections.Lock()
	vh.connections.open[c] = struct{}{}
	vh.connections.Unlock()
	return c
}

// VHost is the virtual host that the client is connected to.
func (c *Connection) VHost() *VHost { return c.vhost }

// Own implements [topology.Owner]: it notes an exclusive queue of the connection's. Those that have been deleted are forgotten whenever their
// number has doubled.
func (c *Connection) Own(q *queue.Queue) {
	const few = 16
	if len(c.exclusive) >= max(c.sweep, few) {
		c.vhost.Queues.Lock()
		c.exclusive = slices.DeleteFunc(c.exclusive, (*queue.Queue).Deleted)
		c.vhost.Queues.Unlock()
		c.sweep = 2 * len(c.exclusive)
	}
	c.exclusive = append(c.exclusive, q)
}

// Close deletes the connection's exclusive queues, and the connection counts no more against any limit. Its
// channels must be closed.
func (c *Connection) Close() {
	defer c.vhost.broker.connected.leave(c)
	for _, q := range c.exclusive {
		c.vhost.DeleteIf(q, func() bool { return true })
	}
	c.exclusive = nil
}

// Gone says that the connection will send nothing more.
func (c *Connection) Gone() {
	c.memoryHold.stop()
	if c.expiry != nil {
		c.expiry.Stop()
	}
	c.vhost.connections.Lock()
	if _, open := c.vhost.connections.open[c]; open {
		delete(c.vhost.connections.open, c)
		c.vhost.connections.past.Add(c.Published())
	}
	c.vhost.connections.Unlock()
}

// Handled says that all is done that was read from the connection, or that its reader is about to wait. Consumers that have
// subscribed since the last call get more than a few messages from now on: in turns, for all of them are there.
func (c *Connection) Handled() {
	if len(c.rationed) == 0 {
		return
	}
	c.vhost.Queues.Lock()
	c.endRationsLocked()
	c.vhost.unlockState()
}

// endRationsLocked is Handled for the connection's reader when it has the state lock and lets go of it with a dispatch.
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
	// Say so first and look again: the writer may have emptied the outlet in between, and would then not
	// know that somebody waits.
	c.outlet.starved.Store(true)
	return c.hasRoom()
}

// floor is the lowest record that the connection still has to send.
func (c *Connection) floor() segment.LSN {
	c.outlet.Lock()
	defer c.outlet.Unlock()
	lowest := ^segment.LSN(0)
	for _, h := range c.outlet.handed {
		lowest = min(lowest, h.floor)
	}
	return lowest
}

// appendHanded adds what of a range of the log the connection may still have to send.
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
		c.outlet.messages.Load()+int64(len(c.pending)) < maxOutletMessages
}

// Deliver implements [queue.Outlet].
func (c *Connection) Deliver(d queue.Delivery) {
	if len(c.pending) == 0 {
		c.vhost.serving.touched = append(c.vhost.serving.touched, c)
	}
	c.pending = append(c.pending, d)
	c.pendingBytes += int64(d.Size)
}

// passOn hands the gathered deliveries to the connection. Called under the state lock, which keeps the
// deliveries of one connection in the order of their tags.
func (c *Connection) passOn() {
	floor, ceiling := c.pending[0].LSN, c.pending[0].LSN
	for i := range c.pending {
		floor, ceiling = min(floor, c.pending[i].LSN), max(ceiling, c.pending[i].LSN)
	}
	c.outlet.Lock()
	c.outlet.handed = append(c.outlet.handed, handed{len(c.pending), floor, ceiling})
	c.outlet.Unlock()
	c.outlet.bytes.Add(c.pendingBytes) // before the connection can say that it has sent them
	c.outlet.messages.Add(int64(len(c.pending)))
	c.sink.Deliver(c.pending)
	clear(c.pending)
	c.pending, c.pendingBytes = c.pending[:0], 0
}

// Sent reports that the connection has sent deliveries with that many body bytes. Consumers that were skipped for lack of
// room resume once half of the room is free.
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

// Resume gives consumers their turn that were passed over for lack of room.
func (c *Connection) Resume() {
	c.vhost.Queues.Lock()
	for _, s := range c.sessions {
		s.Session.Resume()
	}
	c.vhost.unlockState()
}

// Unreadable says that a delivery could not be read from the log. One that is damaged leaves its queue, for it would fail
// every consumer that it is given to. One that the disk did not give stays and is tried again later; kept is false when
// it needed no settling and so has left its queue before.
func (c *Connection) Unreadable(d *queue.Delivery, damaged bool) (kept bool) {
	outcome := queue.Unread
	if damaged {
		outcome = queue.Lost
	}
	c.vhost.Queues.Lock()
	defer c.vhost.unlockState()
	return d.Session.Settle(d.Tag, false, outcome) == nil && !damaged
}
