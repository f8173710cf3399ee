package broker

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker/intake"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// Address is where a moved message goes: directly to Queue if that is not empty, otherwise to Exchange. Key is its routing key in
// both cases. Its CC and BCC headers stay, but are not followed: those queues got their copies when it was first published.
type Address struct {
	Queue, Exchange, Key string
	// Bridged says that the message is new to the virtual host, so it is deduplicated.
	Bridged bool
	// FollowsCopies routes the message by its CC and BCC headers too.
	FollowsCopies bool
	// Protects is set for dead letters that return to their queue. All addresses of a move or replay must share it.
	Protects LastValues
	// Only, unless empty, is the one queue behind Exchange that gets the message.
	Only string
	// Returns says that the log shows that the message died in Queue. It then needs write permission on that queue, and not on the default
	// exchange, which reaches every queue.
	Returns bool
	// FromHeaders says that the message has named the address. A refusal then keeps only this message, and does not end the move.
	FromHeaders bool
}

// Addresser returns the address of a message, or false if it has none.
type Addresser func(*message.Message) (Address, bool)

// routeMoved checks the client's permissions, finds the queues at an address, and sets the message's keys. Errors are *refusal.Error.
func (c *Connection) routeMoved(p *message.Message, to Address) (*state.Route, error) {
	var copies [][]byte
	if to.FollowsCopies {
		copies, _ = c.routes.carbonCopies(p) // the caller has the error
	}
	if len(copies) == 0 { // the flag tells readers of the log that no copies were made
		p.Flags |= segment.FlagMoved
	}
	if to.Queue != "" {
		p.Keys = amqp.MakeKeys("", to.Queue)
	} else {
		p.Keys = amqp.MakeKeys(to.Exchange, to.Key)
	}
	if to.Returns {
		if err := c.Rights.mayChooseKeys(to.Queue); err != nil {
			return nil, err
		}
	} else if err := c.Rights.mayWrite(p); err != nil {
		return nil, err
	}
	route, err := c.routes.find(p, p.FurtherKeys())
	if err != nil {
		return nil, err
	}
	if c.routes.mayNameTopic(p) {
		useTopicHeader(p)
	}
	if route, err = c.routes.addTopicRoute(p, route, c.Permits); err != nil {
		return nil, err
	}
	if to.Only != "" {
		route = route.Without(c.host, func(q *queue.Queue) bool { return q.Name != to.Only })
	}
	if to.Queue != "" && route.Reached() {
		p.Keys = amqp.MakeKeys("", to.Key)
	}
	return route, c.Rights.mayWriteTopics(p, copies)
}

// MoveResult counts the messages of a move or a replay.
type MoveResult struct {
	Moved      int
	Unrouted   int      // had no address, or no queue at it; includes Superseded
	Superseded int      // would have replaced a last value: see [LastValues]
	Refused    int      // were for one of the queues in Full
	HeldBack   int      // follow a message of their group that stays
	Gone       int      // had left their queue, or the log
	Full       []string // queues that refused a message
	Overflowed []string // queues that got more than their length limits, and dead-letter the excess; or drop it, in a race
	Denied     error    // the first refusal of an address with FromHeaders; such messages count as Unrouted
}

// MoveOptions are the optional parts of a move or a retry.
type MoveOptions struct {
	Edit   *message.Edit
	DryRun *DryRun                           // gets the messages, which stay where they are
	Stays  func(lsn segment.LSN, why string) // hears of each ready message that does not move
}

func (r *MoveResult) noteOverflow(q *queue.Queue) {
	if !slices.Contains(r.Overflowed, q.Name) {
		r.Overflowed = append(r.Overflowed, q.Name)
	}
}

// mover copies messages of the log to other queues, and removes them from their source in the same batch. The connection's reader
// owns it.
type mover struct {
	MoveOptions
	session *Session
	source  *queue.Queue  // nil in a replay
	address Addresser     // nil discards or acks the messages
	audit   *state.Change // nil in a replay
	result  MoveResult
	first   segment.LSN // the first record that removed messages from the source
	// full are the queues that have refused a message. They get no later ones, which would overtake it.
	full    []*queue.Queue
	staying stayingGroups
	values  LastValues // from the addresses; usually nil

	batch     state.Batch
	claims    []queue.Claim  // of the batch's messages, if there is a source
	record    []byte         // the message being staged
	unplanned int            // messages of the batch that the tally has not allowed; they count as refused
	passedOn  []*queue.Queue // one for each dead letter that a full queue makes of the batch's messages

	// Only a replay meets bundles.
	offsets  []uint64 // beside the records of the current step
	bundle   message.Unbundler
	fragment *cold.Fragment // has records that the log may lack; usually nil
}

// movedAtOnce is the most messages in one batch of a move.
const movedAtOnce = 256

// errDestinationChanged refuses a batch: one of its queues has filled up, got a new last value or been deleted since it was staged.
var errDestinationChanged = errors.New("destination has changed")

// MoveLimits restrict a move.
type MoveLimits struct {
	Most   int         // how many messages it tries
	UpTo   segment.LSN // it leaves out later records, unless this is 0
	DryRun *DryRun     // nil for a real move
	// ToQueue, unless empty, is the queue of every address. A dry run then reads no message, if counting them suffices.
	ToQueue string
}

// Move moves a queue's ready messages in order. A message leaves the queue and enters all
// queues at its address in one batch of the log. If any of them refuses, or there is none but the source, the message stays untouched, and
// so does the rest of its group. proceed is called before each batch and ends the move with an error. The result is valid with an error
// too.
func (s *Session) Move(name string, limits MoveLimits, to Addresser, proceed func() error) (MoveResult, error) {
	m, err := s.newMover(name, to, schema.Moved)
	if err != nil {
		return MoveResult{}, err
	}
	m.DryRun = limits.DryRun
	vh, source, most := s.connection.vhost, m.source, limits.Most
	if err := m.findHeldGroups(); err != nil {
		return m.result, err
	}
	if m.DryRun != nil && limits.ToQueue != "" && m.staying.keys == nil {
		if n, ok, err := m.DryRun.moveAll(source, limits); ok || err != nil {
			return MoveResult{Moved: n}, err
		}
	}
	var browsing queue.Browsing
	var found, rest []segment.LSN
	for r := &m.result; r.Moved+r.Unrouted+r.Refused < most; {
		if len(rest) == 0 {
			vh.LockQueues()
			if err = vh.NoQueue(source.Name); !source.Deleted() {
				found, err = browsing.Next(found[:0], source)
			}
			vh.UnlockQuiet()
			if rest = found; err != nil {
				return m.result, err
			}
			if len(rest) == 0 {
				return m.result, vh.broker.awaitCommitted() // another move may have emptied the queue
			}
			rest = slices.DeleteFunc(rest, func(lsn segment.LSN) bool { return limits.UpTo != 0 && lsn > limits.UpTo })
		}
		if err := proceed(); err != nil {
			return m.result, err
		}
		if _, err := s.connection.Rights.mayRead(source.Name); err != nil {
			return m.result, err
		}
		done, err := m.step(rest[:min(len(rest), most-r.Moved-r.Unrouted-r.Refused)])
		if err != nil {
			return m.result, err
		}
		rest = rest[done:]
	}
	return m.result, nil
}

// newMover returns a mover that takes messages out of a queue.
func (s *Session) newMover(name string, to Addresser, how schema.Removal) (*mover, error) {
	c := s.connection
	source, err := c.findReadable(router.CleanName(name))
	if err != nil {
		return nil, err
	}
	if source.Stream {
		return nil, c.vhost.streamStays(source)
	}
	return &mover{session: s, source: source, address: to, audit: c.RemovalChange(state.RemovalNote{How: how, Name: source.Name})}, nil
}

// streamStays refuses a stream as the source of a move.
func (vh *VHost) streamStays(q *queue.Queue) error {
	return refusal.Errorf(refusal.Precondition, "queue '%s' in vhost '%s' is a stream; replay its messages from the log instead", q.Name, vh.Name)
}

// Replay publishes messages of the log again, as [Session.Move] does, but removes them from no queue. It ends before the first message
// that a queue has no room for. For each record that is a bundle, offsets says which of its messages is meant. f has those that are in the
// cold part of a stream, or is nil. So may dry be.
func (s *Session) Replay(f *cold.Fragment, lsns []segment.LSN, offsets []uint64, to Addresser, dry *DryRun) (MoveResult, error) {
	m := mover{session: s, address: to, offsets: offsets, fragment: f}
	if m.DryRun = dry; dry == nil {
		s.connection.noteReplayBegun()
	}
	for len(lsns) > 0 && !m.isRefusedReplay(&m.result) {
		done, err := m.step(lsns)
		if err != nil {
			return m.result, err
		}
		lsns, m.offsets = lsns[done:], m.offsets[done:]
	}
	return m.result, nil
}

func (m *mover) isRefusedReplay(r *MoveResult) bool { return m.source == nil && r.Refused > 0 }

// step moves one batch of messages, and returns how many of lsns are done. That is none if the batch must be staged again.
func (m *mover) step(lsns []segment.LSN) (done int, err error) {
	c := m.session.connection
	if err := c.host.IndexMemory.Await(); err != nil {
		return 0, err
	}
	c.host.Transfers.RLock()
	unlock := sync.OnceFunc(c.host.Transfers.RUnlock)
	defer unlock()
	defer m.reset()
	view := c.vhost.broker.NewView()
	defer view.Release()
	m.batch.Begin(c.host)
	m.batch.Spares = true
	staged := m.result
	for ; done < min(len(lsns), movedAtOnce) && m.batch.Messages() < movedAtOnce && m.batch.Len() < maxBatchBytes && !m.batch.Wide(); done++ {
		if m.isRefusedReplay(&staged) {
			break
		}
		if m.address != nil { // a discard reads nothing
			view.Preload(lsns[done:])
		}
		if err := m.stage(view, lsns[done], done, &staged); err != nil {
			return 0, err
		}
	}
	count := c.tally.Watch(m.batch.Queues)
	last, err := m.commit(&staged)
	m.values.endBatch(last)
	if errors.Is(err, errDestinationChanged) {
		if m.result.Full = staged.Full; m.source == nil { // a replay asks again, or it would stop at an earlier message
			m.full, m.result.Full = nil, nil
		}
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	c.tally.noteTaken(staged.Moved-m.result.Moved, m.unplanned)
	if m.result = staged; last == 0 {
		return done, nil
	}
	unlock()
	defer count()
	c.tally.notePassedOn(m.passedOn)
	// The count of moved messages is a promise like a confirm: it relies on the sync of the batch.
	return done, c.vhost.broker.term.AwaitSafe(last)
}

// stage adds a message to the batch if it can move, and counts it in r. place is its place in the step.
func (m *mover) stage(view *wal.View, lsn segment.LSN, place int, r *MoveResult) error {
	c := m.session.connection
	if m.address == nil {
		m.stageDiscard(lsn, r)
		return nil
	}
	p, found, err := m.read(view, lsn, place)
	if err != nil {
		return err
	}
	if !found {
		r.Gone++
		return m.passOver(view, lsn)
	}
	if m.staying.has(m.record) {
		m.stay(&r.HeldBack, "an earlier message of the same group stays")
		return nil
	}
	to, known := m.address(&p)
	if !known {
		m.stay(&r.Unrouted, "there is no destination")
		return nil
	}
	if err := m.applyEdit(&p); err != nil {
		return err
	}
	if p.Time = c.vhost.broker.Now(); m.source == nil {
		p.Link = replayLink(lsn, &m.bundle, m.offsets[place])
	}
	if err := p.ForgetFailures(); err != nil {
		return fmt.Errorf("record %d: %w", lsn, err)
	}
	route, err := c.routeMoved(&p, to)
	if err != nil && to.FromHeaders {
		r.Denied = cmp.Or(r.Denied, err)
		m.stay(&r.Unrouted, RefusalText(err))
		return nil
	}
	if err != nil {
		return err
	}
	if !route.Without(c.host, func(q *queue.Queue) bool { return q == m.source }).Reached() {
		m.stay(&r.Unrouted, "no other queue would get them")
		return nil
	}
	m.values = to.Protects
	if ok, err := m.values.stage(c.vhost, route, &p.Header); !ok {
		r.Superseded++
		m.stay(&r.Unrouted, "the queue has newer last values")
		return err
	}
	if m.DryRun != nil {
		m.predict(&p, route, r)
		return nil
	}
	return m.stageRouted(view, lsn, &p, route, r)
}

// stay counts the current message as one that does not move.
func (m *mover) stay(count *int, why string) {
	*count++
	m.staying.add(m.record)
	if m.Stays != nil {
		m.Stays(segment.Record(m.record).LSN(), why)
	}
}

// stageRouted adds a message to the batch if its queues have room.
func (m *mover) stageRouted(view *wal.View, lsn segment.LSN, p *message.Message, route *state.Route, r *MoveResult) error {
	c := m.session.connection
	switch a := m.admit(p, route, r); {
	case a.Refused:
		m.stay(&r.Refused, "no room in queue "+strings.Join(r.Full, ", "))
	case m.isUnplanned(r):
		m.stay(&r.Refused, Unplanned)
	case !m.claim(lsn, p.Time):
		r.Gone++
		return m.passOver(view, lsn)
	default:
		m.session.countPublish(p, route)
		m.session.tracePublish(p, route, false)
		if len(a.Open.Queues) > 0 {
			m.batch.Publish(c.host, p, a.Open)
		}
		a.StageLetters(&m.batch, c.host)
		for _, q := range a.Full {
			r.noteOverflow(q)
		}
		m.passedOn = append(m.passedOn, a.Full...)
		r.Moved++
	}
	return nil
}

// Unplanned is why a message stays if a [Tally] allows no more.
const Unplanned = "not in the plan"

// isUnplanned reports whether the batch, whose counts are r, must leave the current message alone, and counts it if so.
func (m *mover) isUnplanned(r *MoveResult) bool {
	if m.session.connection.tally.allows(r.Moved - m.result.Moved + 1) {
		return false
	}
	m.unplanned++
	return true
}

// read copies a message out of the log, so that a disk fault cannot happen under a lock. found is false if the message is not ready in
// the source any more, or not in the log.
func (m *mover) read(view *wal.View, lsn segment.LSN, place int) (p message.Message, found bool, err error) {
	if vh := m.session.connection.vhost; m.source != nil {
		now := vh.broker.Now()
		vh.LockQueues()
		movable, err := m.source.Movable(lsn, now), m.source.Err()
		if m.source.Frozen() {
			err = refusal.Errorf(refusal.Precondition, "a seek is changing queue '%s' in vhost '%s'; move again when it is done", m.source.Name, vh.Name)
		}
		vh.UnlockQuiet()
		if !movable {
			return p, false, err
		}
	}
	var offset uint64
	if m.offsets != nil {
		offset = m.offsets[place]
	}
	err = readMessage(view, &m.bundle, lsn, offset, func(record segment.Record) error {
		m.record = append(m.record[:0], record...)
		return nil
	})
	if errors.Is(err, wal.ErrGone) && m.fragment != nil {
		err = m.readCold(view, lsn, offset)
	}
	if errors.Is(err, wal.ErrGone) {
		return p, false, nil
	}
	if err == nil {
		if p, err = message.Stored(m.record); errors.Is(err, segment.ErrErased) {
			return p, false, nil
		}
	} else if m.session.connection.vhost.broker.historyAwaitsRepair(lsn) {
		err = ErrNotLeader
	}
	if err != nil {
		return p, false, fmt.Errorf("read record %d: %w", lsn, err)
	}
	return p, true, nil
}

// admit asks the queues on a route for room, and notes those that refuse the message. A dead letter that would return to the source is no
// move.
func (m *mover) admit(p *message.Message, route *state.Route, r *MoveResult) intake.Admission {
	if slices.ContainsFunc(m.full, route.Holds) {
		return intake.Admission{Refused: true}
	}
	fate := intake.Moved
	if m.source == nil {
		fate = intake.Returned
	}
	a := m.session.connection.routes.admit(&m.batch, p, route, fate)
	if a.Refused = a.Refused || a.LetterReaches(m.source); a.Refused {
		for _, q := range a.Full {
			m.full, r.Full = append(m.full, q), append(r.Full, q.Name)
		}
	}
	return a
}

// claim takes a message from the source, unless a consumer was faster.
func (m *mover) claim(lsn segment.LSN, now int64) bool {
	if m.source == nil {
		return true
	}
	vh := m.session.connection.vhost
	vh.LockQueues()
	defer vh.UnlockAndDispatch()
	claim, ok := m.source.Claim(m.session.Session, lsn, now)
	if ok {
		m.claims = append(m.claims, claim)
	}
	return ok
}

// commit appends the batch and returns its last record, or 0 if it is empty. It notes overflowing queues in r.
func (m *mover) commit(r *MoveResult) (last segment.LSN, err error) {
	c := m.session.connection
	if m.DryRun != nil {
		return 0, m.DryRun.EndBatch()
	}
	if err := c.Flush(); err != nil || m.batch.Messages()+len(m.claims) == 0 { // counts and traces
		return 0, err
	}
	now := c.vhost.broker.Now()
	m.batch.Stamp(now)
	note := m.batch.Count()
	bare := m.acks() && c.vhost.broker.log.NearReserve() // the note and the consumer's name serve only the history
	if !bare {
		m.noteMove(now) // first, so that an undo knows where a command begins
	}
	m.logClaims(now, bare)
	stored, err := m.batch.Commit(m, c.host)
	if err != nil {
		return 0, err
	}
	for i := range m.claims {
		switch {
		case m.address != nil:
			m.claims[i].Finish()
		case m.acks():
			m.claims[i].Ack()
		default:
			m.claims[i].Discard()
		}
	}
	if m.first = cmp.Or(m.first, stored.Last); m.Edit != nil || m.source == nil {
		c.notePublisherLocked(&m.batch, stored)
	}
	if m.audit != nil && !bare {
		c.tally.noteRecord(stored.First + segment.LSN(note))
	}
	if c.replay != nil {
		c.replay.count(&m.batch, m.batch.Messages())
	}
	m.claims = m.claims[:0]
	for q := range m.batch.Queues {
		if q.Limits().Overflows() {
			r.noteOverflow(q)
		}
	}
	c.vhost.UnlockAndDispatchAt(now) // at the batch's time, none of its messages has expired (TTL-04)
	c.Throttle.countBatch(m.batch.Len(), true, now)
	return stored.Last, nil
}

// acks reports whether the mover consumes its messages.
func (m *mover) acks() bool { return m.audit != nil && m.audit.Note.How == schema.Taken }

// logClaims adds the record that the claimed messages leave the source. A bare one names no consumer.
func (m *mover) logClaims(now int64, bare bool) {
	var left []segment.Range
	for i := range m.claims {
		left = state.AppendToRanges(left, m.claims[i].LSN)
	}
	if len(left) == 0 {
		return
	}
	h := m.session.connection.host
	h.LockQueues()
	defer h.UnlockQuiet()
	head := segment.SettleHead{Time: now, Queue: m.source.ID, Reason: segment.SettleAck, Mark: segment.RemovedMoved.Mark()}
	switch {
	case m.acks():
		head.Mark = segment.RemovedAcked.Mark()
		m.batch.Durable, m.batch.Vital = true, true // consuming makes room on a full disk
	case m.address == nil:
		head.Reason, head.Mark = segment.SettleCancel, uint32(segment.RemovedCancelled)
		m.batch.Durable = true
	case m.audit != nil && m.audit.Note.How == schema.Retried:
		head.Reason = segment.SettleCancel // unlike an ack, it keeps messages that are older than the history for an undo
	}
	by := m.claims[0].By()
	if bare {
		by = nil
	}
	m.batch.Settled(h, head, by, left)
}

// AppendIf implements [state.Log]. It checks the queues once more under the append lock, which publishes and deletions need too:
// a deleted queue would drop the messages after they have left the source.
func (m *mover) AppendIf(batch *segment.Batch, may func() error, applied func(first segment.LSN)) error {
	return m.session.connection.vhost.broker.publishLog.AppendIf(batch, func() error {
		if err := may(); err != nil {
			return err
		}
		return m.checkQueues()
	}, applied)
}

func (m *mover) checkQueues() error {
	c := m.session.connection
	if m.batch.Refused(c.host) {
		return errDestinationChanged
	}
	c.vhost.LockQueues()
	defer c.vhost.UnlockQuiet()
	if m.source != nil && m.source.Deleted() {
		return c.vhost.NoQueue(m.source.Name)
	}
	for q := range m.batch.Queues {
		if q.Deleted() {
			return errDestinationChanged
		}
	}
	if m.values.changedLocked() {
		return errDestinationChanged
	}
	return nil
}

// reset empties the batch, and returns messages that were claimed but not moved.
func (m *mover) reset() {
	m.batch.Reset()
	m.passedOn, m.unplanned = m.passedOn[:0], 0
	if len(m.claims) == 0 {
		return
	}
	vh := m.session.connection.vhost
	vh.LockQueues()
	defer vh.UnlockAndDispatch()
	for i := range m.claims {
		m.claims[i].Release()
	}
	m.claims = m.claims[:0]
}

// readCold copies a message out of the fragment. It returns wal.ErrGone if that lacks it, or it is erased.
func (m *mover) readCold(view *wal.View, lsn segment.LSN, offset uint64) (err error) {
	record := m.fragment.Record(lsn)
	if record == nil {
		return wal.ErrGone
	}
	if record, _ = view.Hidden().Apply(record); record.IsBundle() {
		if err = m.bundle.Load(record); err == nil {
			record, err = m.bundle.At(offset)
		}
	}
	if errors.Is(err, segment.ErrErased) {
		return wal.ErrGone
	}
	m.record = append(m.record[:0], record...)
	return err
}
