package broker

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/server/internal/store"
	"github.com/millrace-mq/millrace/wal"
)

// journalWriter logs settlements, their consumers and delivery horizons. It has its own goroutine because these are decided under the state
// lock, which ranks below the append lock. Having a single writer also keeps the horizons in order.
//
// An ack is not guaranteed to be on disk. Its record is synced with the next sync, at the latest that of the next checkpoint. Losing it
// costs a redelivery.
type journalWriter struct {
	broker *Broker
	kick   chan struct{} // capacity 1
	urge   chan struct{} // capacity 1; cuts the pause short
	lazy   chan struct{} // capacity 1; a kick for records that can wait
	done   chan struct{}

	blocked atomic.Bool // in an append, which a full disk may hold up
	full    atomic.Bool // that append was refused for lack of space, and is being repeated
	skipped atomic.Bool // a queue has left a settlement out meanwhile, and the log does not say so yet

	publishersTimer *time.Timer
	publishersWait  atomic.Bool // that timer is running

	mu struct {
		sync.Mutex
		written chan struct{} // closed after the next write
		failed  error         // the error of the last write; permanent if the log has stopped
	}

	// Owned by the goroutine. The batch has the only copy of the entries taken from the queues' journals. If the log refuses it, it is kept
	// with its host, and retried before anything else is gathered.
	host     *VHost
	batch    segment.Batch
	queues   []*queue.Queue // the host's queues with pending journals
	gathered int            // how many of them have been gathered
	ranges   []segment.Range
	raises   []raise
	places   []places
	starts   []*queue.ConsumerRef
	names    state.ConsumerNames // in the batch
	resumed  segment.LSN         // the batch sets [state.History.SettledFrom] to this, unless it is 0

	essentials essentials // of the batch: see journal_reserve.go
}

type raise struct {
	queue *queue.Queue
	to    segment.LSN
	gaps  segment.Gaps
}

// places holds the changed consumer offsets of a stream.
type places struct {
	stream *queue.Queue
	change *queue.StreamState
}

const (
	journalPause     = 10 * time.Millisecond // between writes that are not urgent, so that settlements share records
	lazyPause        = 50 * time.Millisecond // between writes that only the log tools need; each write costs a wake-up and a system call
	journalRetry     = time.Second           // before a refused batch is retried
	maxJournalQueues = 1024                  // per batch; bounds the time under the state lock
)

func newJournalWriter(b *Broker) *journalWriter {
	w := &journalWriter{broker: b, kick: make(chan struct{}, 1), urge: make(chan struct{}, 1), lazy: make(chan struct{}, 1), done: make(chan struct{})}
	w.mu.written = make(chan struct{})
	w.names.State = b.state
	w.publishersTimer = time.NewTimer(time.Hour)
	w.publishersTimer.Stop()
	return w
}

// nextWrite returns a channel that is closed after the next write.
func (w *journalWriter) nextWrite() <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.written
}

func (w *journalWriter) wake() { chans.Signal(w.kick) }

// wakeLazily is like wake, for records that can wait for lazyPause.
func (w *journalWriter) wakeLazily() { chans.Signal(w.lazy) }

// hurry is like wake, but skips the pause between two writes.
func (w *journalWriter) hurry() {
	chans.Signal(w.urge)
	w.wake()
}

// Await waits until the journal's current contents are in the log. It returns false after the timeout, or if the writer has stopped.
func (w *journalWriter) Await(timeout time.Duration) bool {
	written, _ := w.await(timeout, func() bool { return true })
	return written
}

// awaitUnlessFull is like Await, but gives up only if the journal waits for disk space. It then returns false and no error.
func (w *journalWriter) awaitUnlessFull() (ok bool, err error) {
	if ok, err = w.await(journalPause, w.full.Load); ok {
		err = w.Err()
	}
	return ok && err == nil, err
}

// await waits for the journal to be written, and asks giveUp after each interval.
func (w *journalWriter) await(interval time.Duration, giveUp func() bool) (ok bool, err error) {
	check := time.NewTicker(interval)
	defer check.Stop()
	for range 2 { // the first write may have begun before this call
		written := w.nextWrite()
		for w.hurry(); written != nil; {
			select {
			case <-written:
				written = nil
			case <-w.done:
				return false, store.ErrStopped
			case <-check.C:
				if giveUp() {
					return false, nil
				}
			}
		}
	}
	return true, nil
}

// Err returns the error of the last write.
func (w *journalWriter) Err() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.failed
}

// Blocked reports whether the writer is in an append, as it is for as long as the disk is full.
func (w *journalWriter) Blocked() bool { return w.blocked.Load() }

// Full reports whether that append has been refused for lack of space.
func (w *journalWriter) Full() bool { return w.full.Load() }

// skip implements [queue.Agenda.SkipSettlement].
func (w *journalWriter) skip() bool {
	if !w.full.Load() {
		return false
	}
	if !w.skipped.Swap(true) {
		w.hurry()
	}
	return true
}

// run writes the journal whenever it is woken, until the broker's stop channel is closed.
func (w *journalWriter) run(stop <-chan struct{}) {
	defer close(w.done)
	pause := time.NewTimer(0)
	defer pause.Stop()
	var written time.Time
	for {
		select {
		case <-stop:
			return
		case <-w.kick:
		case <-w.lazy:
			pause.Reset(lazyPause - time.Since(written))
			select {
			case <-stop:
				return
			case <-w.kick:
			case <-pause.C:
			}
		case <-w.publishersTimer.C:
			w.notePublishers()
		}
		urge := w.urge
		written = time.Now()
		if w.writeAll() {
			pause.Reset(journalPause)
		} else {
			pause.Reset(journalRetry)
			urge = nil
			w.wake()
		}
		select {
		case <-stop:
			return
		case <-pause.C:
		case <-urge:
		}
	}
}

// writeAll logs the journals of all virtual hosts. It returns false if a batch must be retried.
func (w *journalWriter) writeAll() bool {
	err := w.write()
	if w.gathered < len(w.queues) && w.batch.Count() == 0 { // finish the host whose last write was refused
		err = errors.Join(err, w.writeHost(w.host))
	}
	for vh := range w.broker.hosts {
		if w.batch.Count() > 0 {
			break
		}
		err = errors.Join(err, w.writeHost(vh))
	}
	w.mu.Lock()
	if !isPermanent(w.mu.failed) {
		w.mu.failed = err
	}
	close(w.mu.written)
	w.mu.written = make(chan struct{})
	w.mu.Unlock()
	return w.batch.Count() == 0
}

// writeHost logs the journals of a virtual host in batches, and stops at the first error.
func (w *journalWriter) writeHost(vh *VHost) error {
	for {
		w.gather(vh)
		err := w.write()
		if err != nil && w.batch.Count() == 0 { // the log has stopped, so the rest cannot be written
			w.forgetQueues()
		}
		if err != nil || w.gathered == len(w.queues) {
			return err
		}
	}
}

func (w *journalWriter) forgetQueues() {
	clear(w.queues)
	w.queues, w.gathered = w.queues[:0], 0
}

// isPermanent reports whether err means that the log accepts no more appends in this term.
func isPermanent(err error) bool {
	return errors.Is(err, wal.ErrStopped) || errors.Is(err, wal.ErrClosed) || errors.Is(err, group.ErrNotLeader)
}

// gather fills the batch from the journals of up to maxJournalQueues queues of a virtual host. The remaining queues keep adding to their
// journals until a later batch takes them.
func (w *journalWriter) gather(vh *VHost) {
	w.host = vh
	w.essentials.reset()
	now := w.broker.Now()
	if w.skipped.Swap(false) {
		w.appendResumed()
	}
	vh.LockQueues()
	vh.Queues.Agenda.DiskIsLow = w.broker.alarms.Active()&alarm.Disk != 0
	w.starts = vh.Queues.Agenda.TakeStarts(w.starts[:0], state.StartsAtOnce)
	for _, t := range w.starts {
		w.names.Name(&w.batch, vh.ID, t, now)
	}
	if w.gathered == len(w.queues) {
		w.forgetQueues()
		w.queues = vh.Queues.Agenda.TakeJournal(w.queues)
	}
	some := w.queues[w.gathered:min(w.gathered+maxJournalQueues, len(w.queues))]
	w.gathered += len(some)
	for _, q := range some {
		w.ranges = w.essentials.add(vh, q, now, w.ranges)
		w.ranges = q.TakeJournal(w.ranges, func(by *queue.ConsumerRef, what queue.Settlement, ranges []segment.Range) {
			head := settleHead(vh, q, what, now)
			head.Consumer = w.names.Name(&w.batch, vh.ID, by, now)
			w.batch.AppendSettled(head, ranges)
		})
		if to, ok := q.Horizon().Next(); ok {
			gaps := q.Horizon().Gaps()
			w.batch.AppendHorizonWithGaps(now, vh.ID, q.ID, to, gaps)
			w.raises = append(w.raises, raise{q, to, gaps})
		}
		if change := q.AsStream().TakePlaces(); change != nil {
			vh.AppendStream(&w.batch, q, change, now)
			w.places = append(w.places, places{q, change})
		}
	}
	publishers := vh.publishers.takeLocked()
	w.essentials.others = w.essentials.others || len(w.names.Placed)+len(publishers) > 0
	vh.UnlockQuiet()
	for some := range slices.Chunk(publishers, maxNotedRanges) {
		w.batch.AppendPublishers(now, vh.ID, some)
	}
	clear(some)
	clear(w.starts)
}

// write appends the batch, and keeps it for a retry after a temporary error.
func (w *journalWriter) write() error {
	if w.batch.Count() == 0 {
		return nil
	}
	first, err := w.append()
	if err != nil && !isPermanent(err) {
		w.broker.logger.Warn("acknowledgements are not in the log yet", "error", err)
		return err
	}
	last := first + segment.LSN(w.batch.Count()-1)
	w.batch.Reset()
	w.resumed = 0
	clear(w.places)
	w.places = w.places[:0]
	if err == nil && len(w.raises) > 0 && !w.broker.handover.closed.Load() {
		// The horizon must be safe before its deliveries, or a power cut could lose their redelivered flags. Rises are rare. A handover
		// delivers nothing more, and waits once at its end.
		err = w.broker.term.AwaitSafe(last)
	}
	if err != nil {
		// The log has stopped permanently. The lost settlements cause redeliveries after the next start, and messages beyond a horizon stay
		// undelivered.
		w.raises = w.raises[:0]
		w.names.Reset()
		return err
	}
	if len(w.raises) == 0 && len(w.names.Placed) == 0 {
		return nil
	}
	vh := w.host
	vh.LockQueues()
	w.names.Appended(first)
	for _, r := range w.raises {
		r.queue.Horizon().Raise(r.to)
	}
	clear(w.raises)
	w.raises = w.raises[:0]
	vh.UnlockAndDispatch()
	return nil
}

// append appends the batch, waiting for disk space if necessary, and returns its first LSN. On a full disk the batch may shrink, even to nothing.
func (w *journalWriter) append() (first segment.LSN, err error) {
	w.blocked.Store(true)
	defer w.blocked.Store(false)
	applied := func(lsn segment.LSN) {
		first = lsn
		w.host.HoldSettled(&w.batch)
		if w.resumed != 0 {
			w.broker.state.SetSettledFrom(w.resumed)
		}
		for _, r := range w.raises {
			w.host.horizonLogged(r.queue, r.to, r.gaps)
		}
		for _, p := range w.places {
			w.host.ChangeStream(p.stream, p.change)
		}
	}
	if w.essentials.others {
		w.batch.Prompt = true
		if err = w.broker.term.AppendIf(&w.batch, nil, applied); !errors.Is(err, wal.ErrFull) {
			return first, err
		}
		w.dropHistory()
		if w.batch.Count() == 0 {
			return 0, nil
		}
	}
	w.batch.Vital = true // settlements make room
	if err = w.broker.term.AppendIf(&w.batch, nil, applied); errors.Is(err, wal.ErrFull) {
		w.full.Store(true)
		defer w.full.Store(false)
		err = w.broker.patient.AppendIf(&w.batch, nil, applied)
	}
	return first, err
}

// horizonLogged notes a queue's horizon record for the next topology snapshot. The append lock is held.
func (vh *VHost) horizonLogged(q *queue.Queue, at segment.LSN, gaps segment.Gaps) {
	q.Horizon().SetLogged(at, gaps)
	vh.broker.state.Snapshot.Horizon(vh.ID, q.ID, at, gaps)
}

// AwaitSettlements returns when all messages that have left their queues so far are logged as gone, and that is safe. If the disk has no
// room even for those records, it returns at once: they are written as soon as there is.
func (b *Broker) AwaitSettlements() error {
	if written, err := b.journal.awaitUnlessFull(); !written {
		return err
	}
	return b.AwaitAllSafe()
}
