package dryrun

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker/intake"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

const (
	maxEntries     = 1 << 20
	entryBytes     = 128 // with its key and its place in a map
	reservedAtOnce = 4096
	// maxHops and maxLetters bound the work for full queues that dead-letter to each other.
	maxHops    = 8
	maxLetters = 64
)

// Forecast collects the effects of one operation.
type Forecast struct {
	host    *state.Host
	read    func(segment.LSN) (segment.Record, error)
	reserve func(bytes int) error
	routes  intake.Intake

	targets []*target
	byQueue map[*queue.Queue]*target
	held    roaring64.Bitmap // the records that wrap a transaction's messages

	entries, reserved int
	letters           int // that were tried for the current message
	err               error
}

// New returns an empty forecast. read returns a copy of a record, and reserve accounts for memory.
func New(h *state.Host, read func(segment.LSN) (segment.Record, error), reserve func(bytes int) error) *Forecast {
	return &Forecast{host: h, read: read, reserve: reserve, byQueue: make(map[*queue.Queue]*target)}
}

func (f *Forecast) target(q *queue.Queue) *target {
	t := f.byQueue[q]
	if t == nil {
		t = newTarget(f, q)
		f.byQueue[q], f.targets = t, append(f.targets, t)
	}
	return t
}

// allowEntry accounts for one more entry, if there is memory for it.
func (f *Forecast) allowEntry() bool {
	if f.entries == f.reserved {
		if f.reserved >= maxEntries || f.reserve(reservedAtOnce*entryBytes) != nil {
			return false
		}
		f.reserved += reservedAtOnce
	}
	f.entries++
	return true
}

// Move moves a stored message from a source to the queues on a route, or returns the queues that refuse it. A replay has no source.
func (f *Forecast) Move(m *message.Message, route *state.Route, source *queue.Queue) (full []*queue.Queue) {
	f.letters = 0
	for _, q := range route.Clients() {
		// After one refusal a move sends a queue no later message, which would overtake.
		if t := f.target(q); t.Refuses > 0 || !f.accepts(t, m, nil, source) {
			t.Refuses++
			full = append(full, q)
		}
	}
	if full != nil {
		return full
	}
	f.letters = 0
	if source != nil {
		f.target(source).leave(m.Link.Original)
	}
	for _, q := range route.Clients() {
		f.send(f.target(q), m, nil, true)
	}
	return nil
}

// TakeAll gives a queue some messages, unless it would depend on their contents what becomes of them. It reports whether it did.
func (f *Forecast) TakeAll(q *queue.Queue, all queue.Load) bool {
	t := f.target(q)
	if t.lastValues || t.bounded && !t.room.FitsLater(all) {
		return false
	}
	t.Gets += all.Messages
	return true
}

// Publish gives queues a new message. Each of them decides for itself.
func (f *Forecast) Publish(m *message.Message, queues []*queue.Queue) {
	f.letters = 0
	for _, q := range queues {
		if t := f.target(q); t.fits(m) || t.rules.LettersRejected {
			f.send(t, m, nil, true)
		} else {
			t.Refuses++
		}
	}
}

// Commit gives queues a message that a transaction holds. They have promised it room, unless they drop messages instead.
func (f *Forecast) Commit(lsn segment.LSN, queues []*queue.Queue) {
	f.held.Add(uint64(lsn))
	for _, q := range queues {
		if t := f.target(q); t.isPlain() {
			t.Gets++
		} else if m, ok := f.stored(lsn); ok {
			t.arrive(&m, nil, true)
		}
	}
}

// accepts reports whether a queue takes a moved message, or passes it on without a loss: see [intake.Moved].
func (f *Forecast) accepts(t *target, m *message.Message, path *hop, source *queue.Queue) bool {
	if t.fits(m) && (!t.queue.Bounded() || t.room.Fits(t.arrival(m), queue.Load{})) { // see state.Batch.Spares
		return true
	}
	if reason, _ := message.DeathIn(&m.Header, t.Queue); source == nil || !t.rules.LettersRejected || path == nil && reason == queue.CauseMaxLength.String() {
		return false
	}
	letter, to, path := f.letterOf(t, m, path)
	return len(to) > 0 && !slices.ContainsFunc(to, func(next *target) bool { return next.queue == source || !f.accepts(next, letter, path, source) })
}

// send gives a queue a message, or a dead letter that has come along a path.
func (f *Forecast) send(t *target, m *message.Message, path *hop, selected bool) {
	if t.fits(m) || path != nil && t.queue.Quorum {
		t.arrive(m, path, selected)
		return
	}
	t.countLoss(&t.Drops, selected)
	if t.rules.LettersRejected {
		f.deadLetter(t, m, path, selected)
	}
}

func (f *Forecast) deadLetter(from *target, m *message.Message, path *hop, selected bool) {
	letter, to, path := f.letterOf(from, m, path)
	if len(to) > 0 {
		from.DeadLetters++
	}
	for _, t := range to {
		f.send(t, letter, path, selected)
	}
}

// hop is a queue that has dead-lettered a message during the operation.
type hop struct {
	queue   *queue.Queue
	earlier *hop
	count   int
}

func (h *hop) has(q *queue.Queue) bool { return h != nil && (h.queue == q || h.earlier.has(q)) }

// letterOf returns the dead letter that a full queue makes of a message, with its queues and its path.
func (f *Forecast) letterOf(from *target, m *message.Message, earlier *hop) (_ *message.Message, to []*target, path *hop) {
	if !from.rules.DeadLetters {
		return nil, nil, nil
	}
	path = &hop{from.queue, earlier, 1}
	if earlier != nil {
		path.count += earlier.count
	}
	if f.letters++; path.count > maxHops || f.letters > maxLetters {
		from.Partial = true
		return nil, nil, nil
	}
	l, err := message.NewDeadLetter(m, from.Queue, queue.CauseMaxLength.String(), intake.Destination(&from.rules), time.UnixMilli(m.Time))
	if err != nil { // the queue could make no letter either
		return nil, nil, nil
	}
	route, _ := f.routes.Route(f.host, &l.Message) // it is empty after an error
	for _, q := range route.Clients() {
		if !path.has(q) && !l.InCircle(q.Name) {
			to = append(to, f.target(q))
		}
	}
	return &l.Message, to, path
}

// stored reads a message. It returns false if the message has left the log, or after an error.
func (f *Forecast) stored(lsn segment.LSN) (m message.Message, ok bool) {
	decode := message.Stored
	if f.held.Contains(uint64(lsn)) {
		decode = state.UnwrapHeld
	}
	record, err := f.read(lsn)
	if err == nil {
		m, err = decode(record)
	}
	if !errors.Is(err, wal.ErrGone) && !errors.Is(err, segment.ErrErased) {
		f.err = cmp.Or(f.err, err)
	}
	return m, err == nil
}

// Release makes a waiting message ready.
func (f *Forecast) Release(q *queue.Queue, w queue.Waiter) { f.target(q).release(w) }

// ReleaseDisplaces reports whether a release may remove other messages of a queue.
func (f *Forecast) ReleaseDisplaces(q *queue.Queue) bool {
	t := f.target(q)
	return t.drops() || t.lastValues
}

// Cancel removes a waiting message.
func (f *Forecast) Cancel(q *queue.Queue, w queue.Waiter) {
	t := f.target(q)
	f.host.LockQueues()
	defer f.host.UnlockQuiet()
	if t.rules.Groups && q.HoldsGroup(w.LSN) {
		t.Unblocks++
	}
}

// EndBatch applies the length limits, as queues do after each batch. An error says that the log or the index could not be read.
func (f *Forecast) EndBatch() error {
	for round, dropped := 0, true; dropped && round <= maxHops; round++ { // dead letters may overflow an earlier queue
		dropped = false
		for _, t := range f.targets {
			for e := t.takeExcess(); e != nil; e = t.takeExcess() {
				f.drop(t, e)
				dropped = true
			}
		}
	}
	return f.err
}

func (f *Forecast) drop(t *target, e *entry) {
	t.countLoss(&t.Drops, e.selected)
	if !t.rules.DeadLetters {
		return
	}
	if m, ok := f.stored(e.LSN); ok {
		if e.copied {
			m.Keys, m.Flags = amqp.MakeKeys("", e.routingKey), m.Flags|segment.FlagMoved
		}
		f.letters = 0
		f.deadLetter(t, &m, e.path, e.selected)
	}
}

// Effects returns what would happen to each queue, apart from the messages that leave their source.
func (f *Forecast) Effects() (all []api.Effect) {
	for _, t := range f.targets {
		e := t.Effect
		if e.Gets+e.Refuses+e.Drops+e.Replaces+e.Unblocks == 0 && !e.Partial {
			continue
		}
		if t.rules.TTL >= 0 && e.Gets > 0 {
			e.TTL = new(t.rules.TTL)
		}
		e.Text = describe(&e)
		all = append(all, e)
	}
	return all
}
