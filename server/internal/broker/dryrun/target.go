package dryrun

import (
	"cmp"
	"slices"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/router/selector"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// target is a queue as the operation would leave it.
type target struct {
	api.Effect
	f     *Forecast
	queue *queue.Queue
	rules queue.Rules
	room  queue.Room

	bounded, lastValues bool

	levels []level // by priority; only in a queue that drops messages
	newest map[queue.Key]*entry
	next   segment.LSN      // the queue's own messages are loaded up to here; 0 after the last
	left   roaring64.Bitmap // those that the operation has moved out

	replaced []queue.Previewed // by the current batch; they make room only after it
}

// level has the ready messages of one priority: the queue's own, and then those that the operation appends.
type level struct {
	own, added []*entry
	unsorted   bool // a retried message has returned to its place in own
}

// entry is a ready message. A copy has the LSN of its original.
type entry struct {
	queue.Previewed
	routingKey string // of a copy
	path       *hop

	selected, copied, added, removed bool
}

func newTarget(f *Forecast, q *queue.Queue) *target {
	t := &target{f: f, queue: q, rules: f.host.QueueRules(q), next: 1, newest: make(map[queue.Key]*entry)}
	t.Queue, t.ID = q.Name, uint64(q.ID)
	f.host.LockQueues()
	defer f.host.UnlockQuiet()
	if q.Stream || q.Deleted() {
		t.rules = queue.NoRules
		return t
	}
	t.room, t.Consumers = q.Limits().Room(), q.Consumers()
	t.bounded, t.lastValues = t.rules.MaxLength >= 0 || t.rules.MaxBytes >= 0, t.rules.LastValueHeader() != ""
	return t
}

func (t *target) drops() bool { return t.bounded && !t.rules.Rejects }

// isPlain reports whether an arrival displaces no message, and is never refused.
func (t *target) isPlain() bool { return !t.bounded && !t.lastValues }

func (t *target) countLoss(count *int, selected bool) {
	if *count++; !selected {
		t.Unselected++
	}
}

// arrival describes a message for the room. With groups or last values it assumes the worst, that no consumer takes the message.
func (t *target) arrival(m *message.Message) queue.Arrival {
	return queue.Arrival{Size: m.Size(), Waits: t.rules.KeyHeader != "", Matches: func(s any) bool { return m.Matches(s.(*selector.Selector)) }}
}

func (t *target) fits(m *message.Message) bool {
	return !t.rules.Rejects || t.room.Fits(t.arrival(m), queue.Load{})
}

func (t *target) find(lsn segment.LSN) (queue.Previewed, bool) {
	t.f.host.LockQueues()
	defer t.f.host.UnlockQuiet()
	return t.queue.Preview(lsn)
}

// grow counts a message towards the length limits, or with -1 takes that back.
func (t *target) grow(m queue.Previewed, n int) {
	if !m.Spared {
		t.room.Grow(queue.Load{Messages: n, Bytes: int64(n) * int64(m.Size)})
	}
}

// leave makes room in the source, to which dead letters may return.
func (t *target) leave(lsn segment.LSN) {
	if t.isPlain() {
		return
	}
	if m, ok := t.find(lsn); ok {
		t.left.Add(uint64(lsn))
		t.grow(m, -1)
	}
}

func (t *target) isGone(e *entry) bool {
	return e.removed || !e.copied && t.left.Contains(uint64(e.LSN))
}

// arrive appends a copy of a message.
func (t *target) arrive(m *message.Message, path *hop, selected bool) {
	if t.Gets++; t.isPlain() || t.room.Deliver(t.arrival(m)) {
		return
	}
	e := &entry{routingKey: string(m.Keys.RoutingKey()), path: path, selected: selected, copied: true, added: true}
	queued := state.QueueMessage(m, m.Size(), false)
	t.f.host.LockQueues()
	e.LSN, e.Size, e.Level = m.Link.Original, queued.Size, t.queue.LevelOf(&queued)
	t.f.host.UnlockQuiet()
	if t.lastValues {
		if key := state.KeyIn(&m.Header, t.rules.KeyHeader); key != queue.NoKey {
			e.Key = key
		}
	}
	t.enter(e)
}

// release readies a waiting message. A scheduled one goes to the end, and a retried one to its old place.
func (t *target) release(w queue.Waiter) {
	found, ok := t.find(w.LSN)
	if !ok || !t.drops() && !t.lastValues {
		return
	}
	if t.Consumers > 0 {
		if m, ok := t.f.stored(w.LSN); ok && t.room.Deliver(t.arrival(&m)) {
			return
		}
	}
	t.enter(&entry{Previewed: found, selected: true, added: w.Wait.Kind() == segment.WaitScheduled})
}

func (t *target) enter(e *entry) {
	for (t.lastValues || !e.added) && t.load() {
	}
	t.grow(e.Previewed, 1)
	t.track(e)
}

// track remembers a ready message, and removes the older of two with one key.
func (t *target) track(e *entry) {
	listed, older := t.drops() && !e.Spared, t.newest[e.Key]
	if (listed || e.Key > queue.NoKey && older == nil) && (t.Partial || !t.f.allowEntry()) {
		t.Partial = true
		return
	}
	if listed {
		t.levels = append(t.levels, make([]level, max(int(e.Level)+1-len(t.levels), 0))...)
		if l := &t.levels[e.Level]; e.added {
			l.added = append(l.added, e)
		} else {
			l.own, l.unsorted = append(l.own, e), l.unsorted || e.selected
		}
	}
	if e.Key <= queue.NoKey {
		return
	}
	if older != nil && !t.isGone(older) {
		if !e.added && (older.added || older.LSN > e.LSN) {
			older, e = e, older
		}
		older.removed = true
		t.replaced = append(t.replaced, older.Previewed)
		t.countLoss(&t.Replaces, older.selected)
	}
	t.newest[e.Key] = e
}

// load tracks more of the queue's own messages, and reports whether there were any.
func (t *target) load() bool {
	if t.next == 0 || t.Partial {
		return false
	}
	t.f.host.LockQueues()
	found, err := t.queue.PreviewReady(t.next)
	t.f.host.UnlockQuiet()
	t.next, t.f.err = 0, cmp.Or(t.f.err, err)
	for _, m := range found {
		t.next = m.LSN + 1
		t.track(&entry{Previewed: m})
	}
	return len(found) > 0
}

// takeExcess removes the message that the length limits drop next, or returns nil.
func (t *target) takeExcess() *entry {
	for _, m := range t.replaced {
		t.grow(m, -1)
	}
	t.replaced = t.replaced[:0]
	for t.drops() && t.room.Overflows() {
		// Without priorities only the head matters, so a long queue is not loaded whole.
		for (t.rules.MaxPriority > 0 || !slices.ContainsFunc(t.levels, func(l level) bool { return len(l.own) > 0 })) && t.load() {
		}
		e := t.takeHead()
		if e == nil {
			break
		}
		if t.f.entries--; t.newest[e.Key] == e {
			delete(t.newest, e.Key)
		}
		if !t.isGone(e) {
			t.grow(e.Previewed, -1)
			return e
		}
	}
	return nil
}

func (t *target) takeHead() *entry {
	for i := range t.levels {
		if !t.rules.DropsLowest {
			i = len(t.levels) - 1 - i
		}
		l := &t.levels[i]
		if l.unsorted {
			slices.SortFunc(l.own, func(a, b *entry) int { return cmp.Compare(a.LSN, b.LSN) })
			l.unsorted = false
		}
		for _, list := range []*[]*entry{&l.own, &l.added} {
			if len(*list) > 0 {
				e := (*list)[0]
				(*list)[0], *list = nil, (*list)[1:]
				return e
			}
		}
	}
	return nil
}
