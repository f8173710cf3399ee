package broker

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/chans"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/server/internal/store"
	"github.com/millrace-mq/millrace/wal"
)

// journalWriter puts what left the queues, who took it, and the horizons of deliveries, into the log. It is a
// goroutine of its own because both are decided under the state lock, which stands behind the append
// lock; and being the only one it keeps the horizons in order.
//
// Nobody is promised that an acknowledgement is on disk: its record waits for the next sync that
// something else causes, at the latest the next checkpoint's. Losing it costs a redelivery.
type journalWriter struct {
	broker *Broker
	kick   chan struct{} // capacity 1
	urge   chan struct{} // capacity 1; cuts the pause short
	done   chan struct{}

	blocked atomic.Bool // in an append, which a full disk may hold up
	full    atomic.Bool // that append was refused for lack of space, and is being repeated

	mu struct {
		sync.Mutex
		written chan struct{} // closed after the next write
		failed  error         // why the last write did not work; for good if the log has stopped
	}

	// Owned by the goroutine. What has left a queue's journal is nowhere else, so a batch that the log did not take
	// is kept, of the host it is of, and written before anything else is gathered.
	host   *VHost
	batch  segment.Batch
	queues []*queue.Queue // of the host, that have something for the log
	asked  int            // how many of them have been asked for it
	ranges []segment.Range
	raises []raise
	places []places
	starts []*queue.ConsumerRef
	names  state.ConsumerNames // in the batch
}

type raise struct {
	queue *queue.Queue
	to    segment.LSN
}

// places are how far consumers of a stream have come.
type places struct {
	stream *queue.Queue
	change *queue.StreamState
}

const (
	journalPause = 10 * time.Millisecond // between two writes that nobody waits for, which gathers settlements: one record for many
	journalRetry = time.Second           // before what the log did not take is tried again
	journalMost  = 1024                  // queues in one batch: so many are asked with the state lock held
)

func newJournalWriter(b *Broker) *journalWriter {
	w := &journalWriter{broker: b, kick: make(chan struct{}, 1), urge: make(chan struct{}, 1), done: make(chan struct{})}
	w.mu.written = make(chan struct{})
	w.names.State = b.state
	return w
}

// nextWrite returns a channel that is closed when the journal has been written the next time.
func (w *journalWriter) nextWrite() <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.written
}

func (w *journalWriter) wake() { chans.Signal(w.kick) }

// hurry is like wake, but skips the pause between two writes.
func (w *journalWriter) hurry() {
	chans.Signal(w.urge)
	w.wake()
}

// Await waits until the journal has been written as it is now. It returns false after the timeout, or if the writer has stopped.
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
	for range 2 { // a write that is under way may have begun before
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

// run writes the journal whenever it is woken, until the broker's stop channel is closed.
func (w *journalWriter) run(stop <-chan struct{}) {
	defer close(w.done)
	pause := time.NewTimer(0)
	defer pause.Stop()
	for {
		select {
		case <-stop:
			return
		case <-w.kick:
		}
		urge := w.urge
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

// writeAll brings the journals of all virtual hosts to the log, and reports whether nothing is left to be tried again.
func (w *journalWriter) writeAll() bool {
	err := w.write()
	if w.asked < len(w.queues) && w.batch.Count() == 0 { // the log did not take it all the last time
		err = errors.Join(err, w.writeHost(w.host))
	}
	for vh := range w.broker.hosts {
		if w.batch.Count() > 0 {
			break
		}
		err = errors.Join(err, w.writeHost(vh))
	}
	w.mu.Lock()
	if !final(w.mu.failed) {
		w.mu.failed = err
	}
	close(w.mu.written)
	w.mu.written = make(chan struct{})
	w.mu.Unlock()
	return w.batch.Count() == 0
}

// writeHost brings the journals of a virtual host to the log, a batch after the other, until the log does not take one.
func (w *journalWriter) writeHost(vh *VHost) error {
	for {
		w.gather(vh)
		err := w.write()
		if err != nil && w.batch.Count() == 0 { // the log has stopped: nobody will ask for the rest
			w.forgetQueues()
		}
		if err != nil || w.asked == len(w.queues) {
			return err
		}
	}
}

func (w *journalWriter) forgetQueues() {
	clear(w.queues)
	w.queues, w.asked = w.queues[:0], 0
}

// final reports whether the log will take nothing more from this term.
func final(err error) bool {
	return errors.Is(err, wal.ErrStopped) || errors.Is(err, wal.ErrClosed) || errors.Is(err, group.ErrNotLeader)
}

// gather makes a batch of what has left the queues of a virtual host, at most journalMost of them. A queue that is asked
// in a later batch tells then what has left it meanwhile, too.
func (w *journalWriter) gather(vh *VHost) {
	w.host = vh
	now := w.broker.Now()
	vh.LockQueues()
	w.starts = vh.Queues.Agenda.TakeStarts(w.starts[:0], state.StartsAtOnce)
	for _, t := range w.starts {
		w.names.Name(&w.batch, vh.ID, t, now)
	}
	if w.asked == len(w.queues) {
		w.forgetQueues()
		w.queues = vh.Queues.Agenda.TakeJournal(w.queues)
	}
	some := w.queues[w.asked:min(w.asked+journalMost, len(w.queues))]
	w.asked += len(some)
	for _, q := range some {
		w.ranges = q.TakeJournal(w.ranges, func(by *queue.ConsumerRef, what queue.Settlement, ranges []segment.Range) {
			w.batch.AppendSettled(segment.SettleHead{
				Time: now, VHost: vh.ID, Queue: q.ID, Reason: what.Reason, Mark: what.Mark, Wait: what.Wait,
				Consumer: w.names.Name(&w.batch, vh.ID, by, now),
			}, ranges)
		})
		if to, ok := q.Horizon().Next(); ok {
			w.batch.AppendHorizon(now, vh.ID, q.ID, to)
			w.raises = append(w.raises, raise{q, to})
		}
		if change := q.AsStream().TakePlaces(); change != nil {
			vh.AppendStream(&w.batch, q, change, now)
			w.places = append(w.places, places{q, change})
		}
	}
	vh.UnlockQuiet()
	clear(some)
	clear(w.starts)
}

// write brings the batch to the log, and keeps it if the log may take it later.
func (w *journalWriter) write() error {
	if w.batch.Count() == 0 {
		return nil
	}
	first, err := w.append()
	if err != nil && !final(err) {
		w.broker.logger.Warn("acknowledgements are not in the log yet", "error", err)
		return err
	}
	last := first + segment.LSN(w.batch.Count()-1)
	w.batch.Reset()
	clear(w.places)
	w.places = w.places[:0]
	if err == nil && len(w.raises) > 0 && !w.broker.handover.closed.Load() {
		// A delivery may survive a power cut that its horizon would not. Rises are rare. A handover delivers nothing more, and waits once.
		err = w.broker.term.AwaitSafe(last)
	}
	if err != nil {
		// The log has stopped for good: the settlements are lost to it, which costs redeliveries at the next
		// start, and what waits behind a horizon stays.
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

// append brings the batch to the log and returns the number of its first record.
func (w *journalWriter) append() (first segment.LSN, err error) {
	w.batch.Vital = true // settlements make room
	w.blocked.Store(true)
	defer w.blocked.Store(false)
	applied := func(lsn segment.LSN) {
		first = lsn
		w.host.HoldSettled(&w.batch)
		for _, r := range w.raises {
			r.queue.Horizon().SetLogged(r.to)
			w.broker.state.Snapshot.Horizon(w.host.ID, r.queue.ID, r.to)
		}
		for _, p := range w.places {
			w.host.ChangeStream(p.stream, p.change)
		}
	}
	if err = w.broker.term.AppendIf(&w.batch, nil, applied); errors.Is(err, wal.ErrFull) {
		w.full.Store(true)
		defer w.full.Store(false)
		err = w.broker.patient.AppendIf(&w.batch, nil, applied)
	}
	return first, err
}

// AwaitSettlements returns when all messages that have left their queues so far are logged as gone, and that is safe. If the disk has no
// room even for those records, it returns at once: they are written as soon as there is.
func (b *Broker) AwaitSettlements() error {
	if written, err := b.journal.awaitUnlessFull(); !written {
		return err
	}
	return b.AwaitAllSafe()
}
