package broker

import (
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// What a client does can change more than queues: front ends of some protocols keep state for it, and promise that a settlement is
// known for good. All of that goes to the log in the connection's next batch, together with the messages in it, or not at all. It is
// numbered as publishes are, so that [Sink.Confirm] tells when it is safe.

// StateWatcher is called for each change of client state, with the record that now holds the key's value, or 0 if the key was
// removed. Calls come in log order with the virtual host's state lock held, so the watcher must not block.
type StateWatcher func(vh *VHost, key string, lsn segment.LSN)

// WatchClientState sets the watcher for the keys with a registered prefix. It must be called before clients are served.
func (b *Broker) WatchClientState(prefix schema.KeyPrefix, w StateWatcher) {
	b.stateWatchers[prefix] = w
}

// ClientState implements [state.Leader].
func (vh *VHost) ClientState(key string, lsn segment.LSN) {
	if w := vh.broker.stateWatchers[schema.PrefixOf(key)]; w != nil {
		w(vh, key, lsn)
	}
}

// Remember has the virtual host keep a value under a key, in place of what was there. The key has at most 255 bytes. Before the first
// call [topology.Host.HoldClientState] must have been called.
func (s *Session) Remember(key string, value []byte) {
	s.stageState(func(b *state.Batch, now int64) { b.Remember(s.connection.host, key, value, now) })
}

// Forget has the virtual host keep nothing under a key any more.
func (s *Session) Forget(key string) {
	s.stageState(func(b *state.Batch, now int64) { b.Forget(s.connection.host, key, now) })
}

func (s *Session) stageState(add func(*state.Batch, int64)) {
	c := s.connection
	s.number()
	add(&c.batch, c.vhost.broker.Now())
	c.batch.Durable = true
	s.awaits = c.batch.Messages()
}

// safeSettle is a staged settlement that somebody relies upon.
type safeSettle struct {
	session *Session
	tag     queue.Tag
	outcome queue.Outcome
}

// SettleSafely is Settle for an outcome that the client is told to be final. It is in the log when it is confirmed, which other
// settlements come to later. A delivery that the session does not hold changes nothing.
func (s *Session) SettleSafely(tag queue.Tag, o queue.Outcome) {
	s.number()
	s.connection.safely = append(s.connection.safely, safeSettle{s, tag, o})
}

// logSafeSettles puts the staged settlements of SettleSafely into the batch, behind all messages. They take effect when the log has
// it: see concludeLocked.
func (c *Connection) logSafeSettles() {
	if len(c.safely) == 0 {
		return
	}
	c.vhost.Queues.Lock()
	for _, one := range c.safely {
		if one.session.Session.Reserve(one.tag, false, one.outcome) == nil && !one.session.reserves {
			one.session.reserves = true
			c.reserving = append(c.reserving, one.session)
		}
	}
	c.vhost.Queues.Unlock()
	clear(c.safely)
	c.safely = c.safely[:0]
	for _, s := range c.reserving {
		s.logReserved(&c.batch)
		if c.batch.Count() > 0 {
			s.awaits, c.batch.Durable = c.batch.Count(), true
		}
	}
}

// concludeLocked makes the settlements take effect that the log has. The state lock is held.
func (c *Connection) concludeLocked() {
	for i, s := range c.reserving {
		s.Session.Commit()
		s.reserves, c.reserving[i] = false, nil
	}
	c.reserving = c.reserving[:0]
}

// DropState has the virtual host keep nothing under a key any more. Nobody may rely upon it: a crash can undo it. Unless record is 0,
// only that one is dropped.
func (vh *VHost) DropState(key string, record segment.LSN) {
	vh.Queues.Lock()
	defer vh.unlockState()
	vh.Host.DropState(key, record)
}

// SettleNow gives the outcome of deliveries at once. Unlike Settle it is for any goroutine: the one that writes knows first what needs
// no acknowledgement.
func (c *Connection) SettleNow(s *Session, tags []queue.Tag, o queue.Outcome) {
	c.vhost.Queues.Lock()
	defer c.vhost.unlockState()
	for _, tag := range tags {
		_ = s.Session.Settle(tag, false, o) // it may have gone back to its queue
	}
}

// Claim makes a delivery the client's alone: it leaves its queue in the batch that keeps a value under a key, unless that is empty. It is
// for any goroutine. The client may hear of it when the record that is returned is safe.
func (c *Connection) Claim(d *queue.Delivery, from segment.QueueID, key string, value []byte) (segment.LSN, error) {
	var batch state.Batch
	b := c.vhost.broker
	if key != "" {
		batch.Remember(c.host, key, value, b.Now())
	}
	batch.Vital = true // consumers make room, and each holds few such values
	batch.AppendSettle(b.Now(), c.host.ID, from, segment.SettleAck, []segment.Range{{From: d.LSN, To: d.LSN}})
	stored, err := batch.Commit(b.log, c.host)
	if err != nil {
		return 0, err
	}
	defer c.vhost.unlockState()
	return stored.Last, d.Session.Settle(d.Tag, false, queue.Acked)
}

// Numbered returns the number of what was published, remembered or settled last, as [Sink.Confirm] will tell it.
func (s *Session) Numbered() uint64 { return s.published }

// Refused reports whether a full queue has refused the message that was published last.
func (s *Session) Refused() bool {
	last := len(s.singly) - 1
	return last >= 0 && s.singly[last].seq == s.published && s.singly[last].refused
}
