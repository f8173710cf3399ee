package state

import (
	"errors"
	"slices"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Log appends batches, as wal.Log does. It calls both functions with the append lock held. may, if not nil, can refuse the batch; applied
// receives the first record's LSN.
type Log interface {
	AppendIf(batch *segment.Batch, may func() error, applied func(first segment.LSN)) error
}

// Batch collects messages and related records for the log, and then pushes the messages to one virtual host's queues. It is atomic, even
// across a crash. One goroutine owns it.
type Batch struct {
	// Spares makes a full queue refuse messages that it would take by dropping its oldest. An operator's move or import must lose nothing.
	Spares bool
	// SkipsFullSessions makes the queue of an MQTT session refuse nothing, unless Spares is set: see [Batch.WithoutFullSessions].
	SkipsFullSessions bool

	segment.Batch
	publishes []publish // one for each of the first records
	names     ConsumerNames
	states    []stateChange
	retained  retainedRoutes
	streamed  []streamed
	claims    *claims      // nil until a message has a key for deduplication
	branches  *branchSteps // nil until it changes a branch
	bundles   *bundles     // nil until it has a bundle

	indexBytes int64 // estimated for the messages

	loads   loads // queue loads from the first publishes, computed on demand: see loadOf
	counted int   // publishes already included in loads

	// Rerouted is set if Commit found more queues for some messages, which may then no longer be transient: see reroute.go.
	// It is also set if Commit dropped duplicates from bundles.
	Rerouted bool
	keepable bool   // a message was staged as transient for a queue that may begin to keep it: see KeptLate
	refused  bool   // a full queue has refused a message
	rebinds  uint64 // the host's rebinds that all routes in the batch reflect

	// Kept so that Commit does not allocate.
	may     func() error
	host    *Host
	first   segment.LSN
	applied func(segment.LSN)
	offsets []uint64
}

// publish is a message to push to its queues once the log has it.
type publish struct {
	queues  []*queue.Queue // immutable
	message queue.Message  // without its LSN
}

// Publish adds a message and reports whether it is transient. No restart brings such a message back, so its confirm waits for no sync
// (CONF-04b).
func (b *Batch) Publish(h *Host, p *message.Message, r *Route) (transient bool) {
	if transient = r.loses(p); transient && r.classic != nil {
		b.keepable = true
	}
	size := b.write(h, p, r, transient)
	b.publishes = append(b.publishes, publish{})
	added := &b.publishes[len(b.publishes)-1]
	added.queues = r.Queues
	setQueueMessage(&added.message, p, size, transient)
	added.message.Overhead = overhead(len(p.Keys), len(p.Header.Raw))
	added.message.Redelivered = h.of.repeatsLost(&p.Link)
	b.indexBytes += indexBytes(p, r)
	if b.identified(p) {
		b.stageClaims(p, r)
	}
	if p.StateKey != "" {
		b.states = append(b.states, stateChange{place: len(b.publishes) - 1, key: p.StateKey, forgotten: size == 0, deadline: deadlineOf(p.Time, p.Expiration)})
	}
	return transient
}

// QueueMessage returns the queue's view of a message whose body has size bytes, without the LSN. Publishes, replays and restores all
// use it. transient says that the route loses the message in a restart, whatever its delivery mode.
func QueueMessage(m *message.Message, size int, transient bool) (q queue.Message) {
	setQueueMessage(&q, m, size, transient)
	return q
}

// setQueueMessage fills q in place, because copying a struct right after its fields were written stalls the processor.
func setQueueMessage(q *queue.Message, m *message.Message, size int, transient bool) {
	q.Size, q.Transient = uint32(size), transient || m.Header.DeliveryMode != amqp.Persistent
	q.Priority, q.Prioritized = m.Header.Priority, m.Header.Has(amqp.PropertyPriority)
	q.Time, q.Expiration, q.Delay, q.Due = m.Time, m.Expiration, m.Delay, m.Due
}

// Entered reads from a message's record what its deadline depends on.
func Entered(record segment.Record) (queue.Entered, error) {
	p, err := record.Publish()
	if err != nil {
		return queue.Entered{}, err
	}
	header, err := amqp.ParseHeader(p.Header)
	return queue.Entered{LSN: record.LSN(), Time: record.Time(), Expiration: message.ExpirationOf(&header), Due: p.Due()}, err
}

// write adds the record of a message, and returns the size of its body.
func (b *Batch) write(h *Host, p *message.Message, r *Route, transient bool) (size int) {
	head := segment.PublishHead{
		Flags: p.Flags, Time: p.Time, VHost: h.ID, Queues: r.ids, Set: r.set, Streams: r.streamIDs,
		Keys: p.Keys, Header: p.Header.Raw, BodySize: p.Size(), Due: p.Due, Link: p.Link,
	}
	if len(r.Queues) == 0 {
		head.Flags |= segment.FlagUnroutable
	} else if transient {
		head.Flags |= segment.FlagTransient
	}
	if len(r.streams) > 0 {
		b.streamed = append(b.streamed, streamed{b.Count(), r.streams, 0})
	}
	b.BeginPublish(&head)
	for _, piece := range p.Body {
		b.AppendBody(piece)
	}
	b.EndPublish()
	return head.BodySize
}

// Settled adds a record that messages left a queue through a consumer. Call it after the last Publish, because publishes must be the first
// records. The state lock is held, for the consumer's name.
func (b *Batch) Settled(h *Host, head segment.SettleHead, by *queue.ConsumerRef, messages []segment.Range) {
	if b.names.State == nil {
		b.names.State = h.of
	}
	head.VHost = h.ID
	head.Consumer = b.names.Name(&b.Batch, h.ID, by, head.Time)
	b.AppendSettled(head, messages)
}

// Messages returns the number of messages in the batch.
func (b *Batch) Messages() int { return len(b.publishes) }

// Memory estimates the bytes that the batch keeps, also after a Reset.
func (b *Batch) Memory() int {
	const perMessage = 128
	bytes := b.Cap() + cap(b.publishes)*perMessage
	if b.claims != nil {
		bytes += cap(b.claims.staged) * claimBytes
	}
	if b.branches != nil {
		bytes += cap(b.branches.steps) * stepBytes
	}
	if b.bundles != nil {
		bytes += 8*cap(b.bundles.ids) + cap(b.bundles.builder.Description)
	}
	return bytes
}

// Queues yields each destination queue, once per message.
func (b *Batch) Queues(yield func(*queue.Queue) bool) {
	for i := range b.publishes {
		for _, q := range b.publishes[i].queues {
			if !yield(q) {
				return
			}
		}
	}
}

// Stamp sets the time at which the messages enter their queues (TTL-01).
func (b *Batch) Stamp(now int64) {
	b.Batch.SetTime(now)
	for i := range b.publishes {
		b.publishes[i].message.Time = now
	}
}

// Committed is the position of a batch in the log.
type Committed struct {
	First, Last segment.LSN
	Time        int64 // of the newest message, in ms; no message has expired at that time (TTL-04)
}

// Commit appends the batch and pushes its messages to their queues. On success it returns with the state lock held, which it took under the
// append lock. Batches therefore reach the queues in log order, and the caller can make related changes atomically.
func (b *Batch) Commit(log Log, h *Host) (c Committed, err error) {
	if b.host != h {
		b.host = h
		b.may = func() error {
			if h.rebinds.Load() != b.rebinds {
				return errRebound
			}
			if b.retained.stale(h) {
				return errRetainedStale
			}
			if b.BranchSteps() > 0 {
				if err := b.checkBranches(h); err != nil {
					return err
				}
			}
			if b.stagedClaims() > 0 {
				if err := b.checkClaims(h); err != nil {
					return err
				}
			}
			if b.bundles != nil {
				if err := b.bundles.check(); err != nil {
					return err
				}
			}
			b.stampOffsets()
			return nil
		}
		b.applied = func(first segment.LSN) {
			b.first = first
			h.of.Arrivals.noteBatch(b)
			h.LockQueues()
			b.useOffsets(first)
			if b.bundles != nil {
				b.bundles.advance(h, first)
			}
			if b.stagedClaims() > 0 {
				h.Windows.noteChangeLocked()
			}
			if b.BranchSteps() > 0 {
				h.Branches.noteChangeLocked()
				b.pinCommitted()
			}
			h.holdSettledLocked(&b.Batch, len(b.publishes))
		}
	}
	if b.stagedClaims() > 0 {
		err = b.appendWithKeys(log, h)
	} else {
		err = b.append(log, h)
	}
	if err != nil {
		return c, err
	}
	b.names.Appended(b.first)
	h.IndexMemory.add(b.indexBytes)
	c.First, c.Last = b.first, b.first+segment.LSN(b.Count()-1)
	var backlog backlogMeter
	for i := range b.publishes {
		p := &b.publishes[i]
		if p.message.LSN = b.first + segment.LSN(i); p.message.Redelivered {
			h.of.repeats.add(p.message.LSN)
		}
		backlog.add(p)
		for _, q := range p.queues {
			if header := q.KeyHeader(); header == "" {
				q.Push(p.message)
			} else {
				q.PushKeyed(p.message, KeyOf(b.Record(i), header))
			}
		}
		if p.message.Due != 0 {
			h.IndexMemory.countScheduledLocked(len(p.queues))
		}
		c.Time = max(c.Time, p.message.Time)
	}
	if backlog.jumps > 0 || backlog.copies > 0 {
		h.IndexMemory.countCopiesLocked(backlog.copies)
		h.of.Jumps.Add(backlog.jumps)
	}
	if b.bundles != nil {
		for _, m := range b.streamed {
			m.streams[0].AsStream().Bundled(b.first+segment.LSN(m.place), m.more)
		}
	}
	for i := range b.states {
		h.ClientKeys.apply(&b.states[i], b.first+segment.LSN(b.states[i].place))
	}
	if b.stagedClaims() > 0 {
		b.applyClaims(h)
	}
	if b.BranchSteps() > 0 {
		b.applyBranches(h)
	}
	return c, nil
}

// backlogMeter counts a batch's messages that are likely to wait long. It looks for a backlog only when the route changes.
type backlogMeter struct {
	jumps  int64         // those that lie apart from the previous one of their queue
	copies int           // their entries, beyond one for each
	route  **queue.Queue // the first element of the previous message's queues
	first  int           // the first of those queues that has a backlog, or -1
}

// add counts a message before it is pushed.
func (m *backlogMeter) add(p *publish) {
	if len(p.queues) == 0 {
		return
	}
	if m.route != &p.queues[0] {
		m.route, m.first = &p.queues[0], slices.IndexFunc(p.queues, (*queue.Queue).Backlogged)
	}
	if m.first < 0 {
		return
	}
	m.copies += len(p.queues) - 1
	between, size := int64(p.message.LSN-p.queues[m.first].Previous(&p.message)-1), int64(p.message.Size)
	if segment.IsJump(between*size, size) { // the records in between are taken to have the same size
		m.jumps++
	}
}

// tryAppend appends the batch unless may refuses it. It deals with errRetainedStale itself.
func (b *Batch) tryAppend(log Log, h *Host) error {
	err := log.AppendIf(&b.Batch, b.may, b.applied)
	if errors.Is(err, errRetainedStale) {
		return b.appendForNewSubscribers(log, h)
	}
	return err
}

// append appends the batch. It routes it again if it has missed a binding, and drops the steps that have lost a race for their branch.
func (b *Batch) append(log Log, h *Host) error {
	for {
		switch err := b.tryAppend(log, h); {
		case err == nil:
			return nil
		case errors.Is(err, errRebound):
			b.reroute(h)
		case errors.Is(err, errRepeated):
			b.dropRepeats(h)
		case !errors.Is(err, ErrBranchChanged) || !b.dropLosers(h):
			return err
		}
	}
}

// keepPublishes is the largest capacity that Reset keeps: enough for a full batch of small messages.
const keepPublishes = 32 << 10

// Reset empties the batch, whether or not it was committed.
func (b *Batch) Reset() {
	b.Batch.Reset()
	b.names.Reset()
	clear(b.publishes)
	b.publishes = b.publishes[:0]
	clear(b.states)
	b.states = b.states[:0]
	b.retained.reset()
	clear(b.streamed)
	b.streamed = b.streamed[:0]
	if b.bundles != nil {
		b.bundles.reset()
	}
	b.loads.reset()
	b.counted, b.indexBytes, b.Rerouted, b.refused, b.keepable = 0, 0, false, false, false
	if b.claims != nil {
		b.claims.reset()
		if cap(b.claims.staged) > keepPublishes {
			b.claims = nil
		}
	}
	if b.branches != nil {
		b.branches.reset()
		if cap(b.branches.steps)+cap(b.branches.messages) > keepSteps {
			b.branches = nil
		}
	}
	if cap(b.publishes) > keepPublishes {
		b.publishes, b.streamed = nil, nil // left by a large transaction
	}
}
