package broker

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

type stagedSettle struct {
	session   *Session
	tag       queue.Tag
	multiple  bool
	lenient   bool // an unknown tag is ignored
	keysFreed bool // see freeStagedKeys
	outcome   queue.Outcome
	request   uint32
}

// maxBatchBytes is how large a batch may get before it is flushed early.
const maxBatchBytes = 1 << 20

// Publish routes the message and stages it; it reaches the log with the next Flush. routed says whether
// it reached a queue. Errors are *refusal.Error. The order of the checks is PUB-02's.
func (s *Session) Publish(p *message.Message) (routed bool, err error) { return s.publish(p, nil) }

// publish is Publish. If to is not nil, it gets the message in place of the queues.
func (s *Session) publish(p *message.Message, to holder) (routed bool, err error) {
	c := s.connection
	copies, headersErr := c.checkHeaders(p)
	if p.Transactional && !c.vhost.ignoresID(p) {
		return s.publishTransactional(p, to != nil || s.tx != nil)
	}
	toMQTT := c.mayNameTopic(p)
	if toMQTT {
		useTopicHeader(p)
	}
	generation := c.Permits.Generation()
	permitted := len(copies)+len(p.ExtraKeys) == 0 && c.routes.permits(p.Keys, generation)
	if !permitted {
		if err := c.Rights.mayWrite(p); err != nil {
			return false, err
		}
	}
	by := copies
	if len(p.ExtraKeys) > 0 {
		by = append(by, p.ExtraKeys...)
	}
	route, err := c.route(p, by)
	if err == nil {
		err = cmp.Or(s.Replies.rewriteReplyTo(p), p.CheckExpiration(), headersErr)
	}
	if err == nil && !permitted {
		if err = c.Rights.mayWriteTopics(p, copies); err == nil {
			c.routes.permit(generation, c.Permits.RestrictsAnyTopics())
		}
	}
	if err == nil {
		err = c.Rights.checkUser(p)
	}
	if err == nil && toMQTT {
		route, err = c.addTopicRoute(p, route)
	}
	if err == nil && s.tx != nil && s.tx.answers {
		err = c.checkRoom(p, route)
	}
	if err == nil {
		err = s.batch().Identify(c.host, p, route)
	}
	if err != nil {
		return false, err
	}
	if to != nil {
		return s.holdFor(to, p, route, copies)
	}
	if s.tx != nil {
		s.tx.written.add(c.Permits, generation, p, copies)
	}
	s.Confirms.number()
	s.countPublish(p, route)
	if isReply(p.Keys) {
		if s.tx != nil {
			s.tx.reply(p)
			return c.awaitsReply(p), nil
		}
		return c.reply(p), nil
	}
	if routed = route.Reached(); !routed {
		c.wentNowhere(p)
	}
	if c.noLocal != nil {
		route = c.withoutLocal(route)
	}
	if len(c.settles) > 0 && s.tx == nil {
		c.freeStagedKeys()
	}
	route = s.admit(p, route)
	if p.StateKey != "" {
		if route = route.WithState(c.host); !routed {
			c.vhost.broker.markUnroutable(p)
		}
	}
	if len(route.Queues) == 0 && (routed || !c.keepsUnroutable(p)) {
		return routed, nil // CONF-04a: nobody needs it; confirmed with the batch
	}
	c.countSource(route)
	s.stage(p, route)
	return routed, nil
}

// countPublish counts and traces a publish that has passed all checks.
func (s *Session) countPublish(p *message.Message, route *state.Route) {
	c := s.connection
	c.publishing.Load().count(s, c.routes.exchange, p.Header.BodySize, len(route.Queues))
	if c.host.Traced() {
		c.Traces.addPublish(s, p, route)
	}
	if p.Time < c.vhost.destinations.until.Load() {
		c.countDestinations(route)
	}
}

// batch returns the batch that takes the session's publishes.
func (s *Session) batch() *state.Batch {
	if s.tx != nil {
		return &s.tx.batch
	}
	return &s.connection.batch
}

// stage adds a message to what the next flush or commit brings to the log.
func (s *Session) stage(p *message.Message, r *state.Route) {
	c := s.connection
	if s.tx != nil {
		s.tx.batch.HeldSince(p, p.Time)
		s.tx.batch.Publish(c.host, p, r)
		s.shown.uncommitted.Add(1)
		return
	}
	if !c.batch.Publish(c.host, p, r) && s.Confirms.enabled {
		c.batch.Durable, s.Confirms.awaits = true, c.batch.Messages()
	}
}

// checkHeaders reads the headers that mean something in every publish, and returns the further routing keys. Errors are *refusal.Error.
func (c *Connection) checkHeaders(p *message.Message) (copies [][]byte, err error) {
	scheduled, hasCopies := p.ScanHeaders()
	if hasCopies {
		copies, err = c.carbonCopies(p)
	}
	if scheduled && err == nil {
		err = p.CheckSchedule()
	}
	return copies, err
}

// carbonCopies finds the further routing keys of a message, its CC and BCC headers (CC-01). The log keeps
// both, for the message may have to be routed again; consumers do not see the second (CC-02). Errors are
// *refusal.Error.
func (c *Connection) carbonCopies(p *message.Message) ([][]byte, error) {
	table, ok := p.Header.Headers()
	if !ok || p.Flags&segment.FlagNative != 0 { // other protocols have headers of the same names that mean nothing
		return nil, nil
	}
	keys, _, err := message.AppendCopies(c.copies[:0], table, message.HeaderCopies)
	if err != nil {
		return nil, err
	}
	keys, blind, err := message.AppendCopies(keys, table, message.HeaderBlindCopies)
	c.copies = keys[:0]
	if blind {
		p.Flags |= segment.FlagBlindCopies
	}
	return keys, err
}

// number counts a publish that will be confirmed (CONF-02).
func (sc *SessionConfirms) number() {
	if !sc.enabled {
		return
	}
	sc.numbered++
	if !sc.staged {
		sc.staged = true
		sc.session.connection.confirming = append(sc.session.connection.confirming, sc.session)
	}
}

// Full reports whether the staged work must be flushed before the next publish.
func (c *Connection) Full() bool {
	return c.batch.Len() > maxBatchBytes || c.batch.Wide() || c.batch.MustEnd()
}

// Settle stages the outcome of a delivery; it takes effect with the next Flush or FlushSettles. request is the caller's
// own name for it, which a [SettleError] tells.
func (s *Session) Settle(request uint32, tag queue.Tag, multiple bool, o queue.Outcome) {
	s.settles++
	s.connection.settles = append(s.connection.settles, stagedSettle{session: s, tag: tag, multiple: multiple, outcome: o, request: request})
}

// HasSettles reports whether settlements of this channel are staged. One of them may fail and close the
// channel, and then nothing that came after it may count (ERR-04): flush them before publishing.
func (s *Session) HasSettles() bool { return s.settles > 0 }

// Flush brings what is staged to the log and to the queues, in one append and under one lock.
// SettleErrors say which channels settled what they do not hold; all the rest has taken effect.
// wal.ErrFull means that there is no room for the batch: it stays staged, to be flushed again or to be given
// up with [Connection.Drop]. Any other error means that the log did not take the batch: none of it is stored and
// none will be confirmed.
func (c *Connection) Flush() error {
	c.sendReplies()
	c.routes.park()
	c.publishing.Load().book()
	if c.toSame.n > 0 {
		c.tellDestinations()
	}
	c.logSafeSettles()
	if c.batch.Count() == 0 {
		c.reportSources()                                         // of transactions
		if len(c.confirming) > 0 && c.vhost.broker.term.Ended() { // the next leader may route or admit what this one did not
			c.Drop()
			return ErrNotLeader
		}
		err := c.FlushSettles()
		c.Confirms.register(0)
		return err
	}
	durable := c.batch.Durable
	c.batch.Durable = false // the sync is asked for below, perhaps for later
	stored, err := c.commitBatch()
	if err != nil {
		c.batch.Durable = c.batch.Durable || durable
		if c.waited = errors.Is(err, wal.ErrFull); !c.waited {
			c.Drop()
		}
		return err
	}
	c.appended = stored.Last
	c.reportSourcesLocked()
	if c.batch.HasDuplicates() && len(c.confirming) > 0 { // even a transient one is confirmed only once its original is safe
		durable = true
		c.Confirms.awaitWholeBatch()
	}
	if b := c.vhost.broker; durable && b.cfg.Sync == wal.SyncDisk {
		patience := c.Throttle.syncDelay()
		c.Throttle.timeConfirm(stored.Last, patience, stored.Time)
		b.log.SyncWithin(patience)
	}
	c.endRationsLocked() // a message with a TTL of 0 must find a consumer that can take it (TTL-04)
	c.concludeLocked()
	now := stored.Time
	if c.waited { // some of it may have expired meanwhile
		now, c.waited = c.vhost.broker.Now(), false
	}
	err = c.settleLocked(now)
	many := c.vhost.Queues.Agenda.ManyDeaths()
	c.vhost.unlockAndSend(now, true)
	c.Throttle.countBatch(c.batch.Len(), durable, now)
	if c.batch.Rerouted {
		c.Confirms.awaitWholeBatch()
	}
	c.Confirms.register(stored.First)
	c.host.CheckIndex()
	if many {
		c.awaitLetters()
	}
	c.Drop()
	return err
}

// awaitLetters holds back who pushes messages out of a full queue faster than the dead-letter worker carries them on,
// until the worker has got as many as were published: what waits would fill the disk. The wait is short, so that the
// connection can always be heard.
func (c *Connection) awaitLetters() {
	const most, look = time.Second, 5 * time.Millisecond
	var full *queue.Queue
	var upTo uint64
	for waited := time.Duration(0); waited < most; waited += look {
		c.vhost.LockQueues()
		if full == nil {
			if full = c.fullQueueLocked(); full != nil {
				taken, _ := full.Letters()
				upTo = taken + uint64(c.batch.Messages())
			}
		}
		goesOn := full == nil
		if !goesOn {
			taken, behind := full.Letters()
			goesOn = !behind || taken >= upTo
		}
		c.vhost.UnlockQuiet()
		if goesOn {
			return
		}
		select {
		case <-c.vhost.broker.stop:
			return
		case <-time.After(look):
		}
	}
}

// fullQueueLocked returns a queue that got one of the staged messages and has more dead ones than the worker keeps up
// with, nil if there is none.
func (c *Connection) fullQueueLocked() *queue.Queue {
	for q := range c.batch.Queues {
		if _, behind := q.Letters(); behind {
			return q
		}
	}
	return nil
}

// FlushSettles applies the staged settlements.
func (c *Connection) FlushSettles() error {
	if len(c.settles) == 0 && len(c.reserving) == 0 {
		return nil
	}
	c.vhost.LockQueues()
	if c.batch.Count() == 0 { // else they wait for the log
		c.concludeLocked()
	}
	err := c.settleLocked(0)
	c.vhost.unlockAndSend(c.vhost.broker.Now(), true)
	return err
}

// SettleError is a settlement of a delivery that the channel does not hold (ACK-02).
type SettleError struct {
	Channel uint16
	Request uint32 // as given to Settle
	Err     *refusal.Error
}

// SettleErrors are the settlements that failed in one flush, at most one a channel.
type SettleErrors []SettleError

// Error implements error.
func (e SettleErrors) Error() string { return e[0].Err.Error() }

// settlesAtOnce is how many deliveries are settled before others get the state lock: one method can name millions.
const settlesAtOnce = 16 << 10

// settleLocked applies the staged settlements in order. After one that fails, the later ones of the same
// channel are dropped, for the channel is about to be closed. Messages that came now, if it is not 0, can still be delivered.
func (c *Connection) settleLocked(now int64) error {
	var failed SettleErrors
	for _, s := range c.settles {
		s.session.settles = 0
		if failed.has(s.session.Number) {
			continue
		}
		if err := s.session.settleLocked(&s, now); err != nil && !s.lenient {
			failed = append(failed, SettleError{
				s.session.Number, s.request, refusal.Errorf(refusal.Precondition, "unknown delivery tag %d", s.tag),
			})
		}
	}
	clear(c.settles)
	c.settles = c.settles[:0]
	c.Outlet.releaseAckedLocked()
	if failed != nil {
		return failed
	}
	return nil
}

func (s *Session) settleLocked(staged *stagedSettle, now int64) error {
	if s.tx != nil {
		return s.Session.Reserve(staged.tag, staged.multiple, staged.outcome)
	}
	if !staged.multiple {
		return s.Session.Settle(staged.tag, false, staged.outcome)
	}
	upTo, err := s.Session.UpTo(staged.tag)
	for err == nil && s.Session.SettleUpTo(upTo, staged.outcome, settlesAtOnce) {
		vh := s.connection.vhost
		vh.unlockAndDispatchAt(cmp.Or(now, vh.broker.Now()))
		vh.LockQueues()
	}
	return err
}

func (e SettleErrors) has(channel uint16) bool {
	return slices.ContainsFunc(e, func(s SettleError) bool { return s.Channel == channel })
}

// Drop gives up the publishes that are staged: they are not stored and will not be confirmed. Later publishes on their
// sessions are not confirmed either, because a confirm covers all earlier numbers. The caller is about to close.
func (c *Connection) Drop() {
	c.sendReplies()
	c.batch.Reset()
	if c.borrowed.pending() {
		c.borrowed.end()
	}
	clear(c.steps)
	c.steps, c.deciding = c.steps[:0], 0
	for _, s := range c.reserving { // the log has refused the batch
		c.vhost.LockQueues()
		s.Session.Rollback()
		s.reserves = false
		c.vhost.UnlockQuiet()
	}
	c.reserving = nil
	for _, s := range c.confirming {
		s.Confirms.staged, s.Confirms.awaits, s.Confirms.singles, s.Confirms.dropped = false, 0, nil, true
	}
	clear(c.confirming)
	c.confirming = c.confirming[:0]
}
