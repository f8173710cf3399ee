package broker

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/router/selector"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/wal"
)

// finder finds messages for an observer of a queue (see package queue), for the stream reader.
type finder interface {
	// find appends the next messages, and returns errNoMoreMessages after the last. No lock is held. If it returns neither messages nor an
	// error, the caller retries: after the next sync if waits is true, and otherwise at once.
	find(dst []queue.Message, r search) (found []queue.Message, waits bool, err error)
}

// search is one turn of a finder.
type search struct {
	broker *Broker
	view   *wal.View
	// mayWait is set on a goroutine of the loader. Otherwise a finder that needs the disk for its next message returns errOnDisk.
	mayWait bool
}

var errOnDisk = errors.New("the next record is not in memory")

// errNoMoreMessages ends an observer that has seen every message.
var errNoMoreMessages = errors.New("no more messages")

// errCaughtUp reports that a browser has seen all current messages. Its queue schedules it again when more arrive.
var errCaughtUp = errors.New("no more messages yet")

// Limits on the messages found and the records read in one turn of an observer, and on the bytes for which it occupies the loader.
const (
	foundAtOnce   = 2048
	scannedAtOnce = 16 << 10
	loadedAtOnce  = 2 << 20
)

// observerReading returns the state for a consumer that browses or replays its queue, or nil for any other consumer. Errors are
// *refusal.Error.
func (vh *VHost) observerReading(q *queue.Queue, args *policy.Consumer, permits *access.Cache) (*queue.Reading, error) {
	switch {
	case args.Browse && args.ReplayFrom.OK:
		return nil, refusal.Errorf(refusal.Precondition, "x-browse and x-replay-from cannot be used together for queue '%s' in vhost '%s'", q.Name, vh.Name)
	case args.Browse:
		return &queue.Reading{Finder: &browser{host: vh, queue: q, selector: args.Selector}}, nil
	case !args.ReplayFrom.OK:
		return nil, nil
	}
	// Nothing was routed to the queue before its declaration, or that of its oldest predecessor.
	lineage := q.Lineage()
	asked, now := args.ReplayFrom.Value, time.UnixMilli(vh.broker.Now())
	from, err := past.Begin(vh.broker.log, vh.broker.replayFloor(), vh.Positions(), asked, now, segment.LSN(lineage[0]),
		fmt.Sprintf("x-replay-from for queue '%s' in vhost '%s'", q.Name, vh.Name))
	if err != nil {
		return nil, err
	}
	last := vh.broker.log.Barrier() // messages up to here are replayed; later ones are live
	vh.broker.log.SyncSoon()        // only what is synced is replayed
	r := &replay{lineage: lineage, start: past.Start{Record: from}, selector: args.Selector, fromOldest: asked.Kind == policy.FromFirst}
	vh.broker.NoteLogin(permits.Subject().Identity()) // a bridge reads for its owner without a login
	r.granted = permits.Grants().Since(access.Queue(q.Name))
	switch asked.Kind {
	case policy.FromTime:
		r.start.Time = asked.Time.UnixMilli()
	case policy.FromAge:
		r.start.Time = now.Add(-asked.Age).UnixMilli()
	}
	if r.start.Time > 0 {
		whole, _ := past.Complete(vh.broker.log, vh.broker.replayFloor())
		from = min(from, max(whole, segment.LSN(lineage[0])))
	}
	r.next, r.cursor = from, vh.broker.log.Cursor(from)
	if args.ReplayEnds {
		r.until = last
	}
	return &queue.Reading{Record: last + 1, Finder: r}, nil
}

// replay finds the messages routed to a queue, first past ones and then live ones. It is a single scan of the log, so none is missed or
// repeated in between.
type replay struct {
	lineage  []segment.QueueID // the queue and its predecessors, ascending
	start    past.Start        // earlier records count only if their messages are due at its time or later
	granted  int64             // when the user got the read permission, in ms; older messages are left out
	next     segment.LSN
	until    segment.LSN // the last record to replay, or 0 to continue with live messages
	cursor   *wal.Cursor
	selector *selector.Selector // nil takes every message
	queues   []segment.QueueID  // scratch
	failed   error
	// fromOldest is set while a consumer that asked for the whole history has received nothing. It may then skip retired records.
	fromOldest bool
}

func (p *replay) find(dst []queue.Message, r search) (found []queue.Message, waits bool, err error) {
	if p.failed != nil {
		return dst, false, p.failed
	}
	defer p.cursor.Close() // releases the cursor's file until the next call
	if found, waits, err = p.walk(dst, r); errors.Is(err, errOnDisk) {
		return found, false, err
	}
	if p.failed = err; p.failed != nil && !errors.Is(p.failed, errNoMoreMessages) && r.broker.historyAwaitsRepair(p.next) {
		p.failed = ErrNotLeader
	}
	if p.fromOldest && len(found) == 0 && errors.Is(p.failed, wal.ErrGone) {
		whole, _ := past.Complete(r.broker.log, r.broker.replayFloor())
		p.next, p.cursor, p.failed = max(whole, p.next), r.broker.log.Cursor(max(whole, p.next)), nil
	}
	if p.failed != nil && p.next < p.start.Record && !errors.Is(p.failed, errNoMoreMessages) && !errors.Is(p.failed, ErrNotLeader) {
		// Records that are missing or damaged before the start must not end the replay.
		whole, _ := past.Complete(r.broker.log, r.broker.replayFloor())
		p.next = min(max(whole, p.next+1), p.start.Record)
		p.cursor, p.failed = r.broker.log.Cursor(p.next), nil
	}
	p.fromOldest = p.fromOldest && len(found) == 0
	return found, waits, p.failed
}

func (p *replay) walk(dst []queue.Message, r search) (found []queue.Message, waits bool, err error) {
	synced := r.broker.term.Safe()
	t := turn{now: r.broker.Now()}
	for looked, loaded := 0, 0; looked < scannedAtOnce && loaded < loadedAtOnce && len(dst) < foundAtOnce && !t.over(); looked++ {
		switch {
		case p.until != 0 && p.next > p.until:
			if len(dst) == 0 {
				err = errNoMoreMessages
			}
			return dst, false, err
		case p.next > synced: // never deliver a message that a power cut could lose
			return dst, true, nil
		case !r.mayWait && !p.cursor.InMemory():
			if len(dst) == 0 {
				err = errOnDisk
			}
			return dst, false, err
		case !p.cursor.Next():
			if err := p.cursor.Err(); err != nil {
				return dst, false, err
			}
			return dst, true, nil
		case p.cursor.LSN() != p.next:
			return dst, false, fmt.Errorf("records %d to %d: %w", p.next, p.cursor.LSN()-1, wal.ErrGone)
		}
		if r.mayWait {
			loaded += len(p.cursor.Record())
		}
		if p.cursor.Record().Kind() != segment.KindPublish || p.cursor.Record().Time() < p.granted {
			p.next++
			continue
		}
		err := p.cursor.Use(func(record segment.Record) (err error) {
			if p.queues, err = p.cursor.Queues(p.queues[:0]); err != nil {
				return err
			}
			for _, id := range p.queues {
				if slices.Contains(p.lineage, id) {
					m, err := messageOf(record)
					if err == nil && (m.LSN >= p.start.Record || m.Due >= p.start.Time) && t.matches(p.selector, record, 0) {
						dst = append(dst, m)
					}
					return err
				}
			}
			return nil
		})
		if err != nil {
			return dst, false, fmt.Errorf("record %d: %w", p.next, err)
		}
		p.next++
	}
	return dst, false, nil
}

// messageOf converts a record to the form in which a queue shows it to an observer.
func messageOf(record segment.Record) (queue.Message, error) {
	p, err := record.Publish()
	return queue.Message{LSN: record.LSN(), Size: uint32(len(p.Body)), Due: p.Due()}, err
}

// browser finds the messages that are in a queue.
type browser struct {
	host     *VHost
	queue    *queue.Queue
	selector *selector.Selector // nil takes every message
	far      queue.Browsing
	follows  *queue.Consumer // set if it is shown only ready messages, and stays for later ones; far is then unused
	lsns     []segment.LSN   // the messages still to be examined
	rest     []segment.LSN
}

func (b *browser) find(dst []queue.Message, r search) (found []queue.Message, waits bool, err error) {
	defer r.view.Release()
	if len(b.rest) == 0 {
		if err := b.refill(); err != nil || len(b.rest) == 0 {
			return dst, false, err
		}
	}
	some := b.rest[:min(foundAtOnce, len(b.rest))]
	if slices.Max(some) > r.broker.readableTo() {
		return dst, true, nil
	}
	if r.mayWait {
		r.view.Preload(some)
	} else if !r.view.InMemory(some[0]) {
		return dst, false, errOnDisk
	}
	t := turn{now: r.broker.Now()}
	for i, lsn := range some {
		if t.over() || !mayRead(r.view, i, lsn) {
			break
		}
		b.rest = b.rest[1:]
		err := r.view.Read(lsn, func(record segment.Record) error {
			m, err := messageOf(record)
			if err == nil && t.matches(b.selector, record, 0) {
				dst = append(dst, m)
			}
			return err
		})
		if err != nil && r.broker.historyAwaitsRepair(lsn) {
			return dst[:0], false, ErrNotLeader
		}
		if err != nil && !errors.Is(err, wal.ErrGone) && !errors.Is(err, segment.ErrCorrupt) { // skip a message that is gone or damaged
			return dst, false, fmt.Errorf("record %d: %w", lsn, err)
		}
	}
	return dst, false, nil
}

// refill takes the next messages to look at from the queue.
func (b *browser) refill() (err error) {
	b.host.LockQueues()
	defer b.host.UnlockAndDispatch()
	if b.follows != nil {
		var caughtUp bool
		if b.lsns, caughtUp, err = b.follows.Follow(b.lsns[:0], foundAtOnce); caughtUp {
			err = errCaughtUp
		}
	} else if b.lsns, err = b.far.Next(b.lsns[:0], b.queue); err == nil && len(b.lsns) == 0 {
		err = errNoMoreMessages
	}
	b.rest = b.lsns
	return err
}

// Browse returns a function that appends the next messages of a queue, as [queue.Browsing.Next] does. Errors are *refusal.Error.
func (c *Connection) Browse(name string, far *queue.Browsing) (next func(dst []segment.LSN) ([]segment.LSN, error), err error) {
	vh := c.vhost
	name = router.CleanName(name)
	q, err := c.findReadable(name)
	if err != nil {
		return nil, err
	}
	return func(dst []segment.LSN) ([]segment.LSN, error) {
		vh.LockQueues()
		found, err := dst, error(nil)
		if !q.Deleted() {
			found, err = far.Next(dst, q)
		}
		vh.UnlockQuiet()
		if added := found[len(dst):]; len(added) > 0 && slices.Max(added) > vh.broker.readableTo() {
			if err := vh.broker.term.AwaitSafe(slices.Max(added)); err != nil {
				return dst, err
			}
		}
		if _, refused := c.Rights.mayRead(name); refused != nil { // last, so that it covers all that was found
			return dst, refused
		}
		return found, err
	}, nil
}

// observed is an observer that waits for messages.
type observed struct {
	host   *VHost
	choice queue.Choice
}

// logGrows wakes the reader if observers wait for the log to grow. The log's syncer calls it.
func (r *streamReader) logGrows() {
	if r.follows.Load() {
		r.wake()
	}
}

// observe finds messages for the observers that want some, and reports whether there is more to do at once.
func (r *streamReader) observe() (more bool) {
	follows := false
	observers := r.observers
	if len(observers) == 0 {
		return false
	}
	r.follows.Store(true) // set first, so that no observer misses a sync
	r.observers = nil
	for _, o := range observers {
		c := o.choice.Consumer
		o.host.LockQueues()
		gone := c.Queue() == nil
		o.host.UnlockQuiet()
		if gone {
			continue
		}
		found, waits, err := c.Reading.Finder.(finder).find(r.found[:0], search{broker: r.broker, view: r.view})
		r.found = found[:0]
		if errors.Is(err, errOnDisk) {
			r.findOnDisk(o)
		} else if again := r.show(o, found, err); again {
			more, follows = more || !waits, follows || waits
		}
	}
	r.follows.Store(follows)
	return more
}

// findOnDisk gives an observer its turn on a goroutine of the loader.
func (r *streamReader) findOnDisk(o observed) {
	var found []queue.Message
	var err error
	r.loader.Go(func(view *wal.View) {
		found, _, err = o.choice.Consumer.Reading.Finder.(finder).find(nil, search{broker: r.broker, view: view, mayWait: true})
	}, func() { r.show(o, found, err) })
}

// show passes the result of find to an observer. It reports whether the observer still waits for messages.
func (r *streamReader) show(o observed, found []queue.Message, err error) (again bool) {
	switch {
	case len(found) > 0:
		o.host.LockQueues() // the next call of find repeats any error
		o.choice.Show(found)
		o.host.UnlockAndDispatch()
	case err == nil:
		r.observers = append(r.observers, o)
		return true
	case !errors.Is(err, errCaughtUp):
		o.host.endObserver(o.choice.Consumer, err)
	}
	return false
}

// endObserver ends an observer that has finished or failed.
func (vh *VHost) endObserver(c *queue.Consumer, why error) {
	reason := "its next messages are no longer in the log"
	if !errors.Is(why, errNoMoreMessages) && !errors.Is(why, wal.ErrGone) && !errors.Is(why, ErrNotLeader) {
		reason = "a message cannot be read; the broker's log has the details"
		vh.broker.logger.Warn("cannot replay or browse a queue", "vhost", vh.Name, "consumer", c.Tag, "error", why)
	}
	vh.LockQueues()
	defer vh.UnlockAndDispatch()
	if c.Queue() == nil {
		return
	}
	client := connectionOf(c.Session)
	if errors.Is(why, ErrNotLeader) {
		client.End("this node's copy of a message is damaged; reconnect to read it from another node")
		return
	}
	if !errors.Is(why, errNoMoreMessages) {
		client.sink.CloseSession(c.Session, refusal.Errorf(refusal.Precondition, "queue '%s' in vhost '%s' cannot be replayed any further: %s", c.QueueName(), vh.Name, reason))
		return
	}
	vh.emitCancelled(nil, []*queue.Consumer{c})
	c.Cancel()
	client.sink.Cancel(c.Session.Number, c.Tag)
}
