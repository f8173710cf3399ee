package broker

import (
	"iter"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Tally counts what one operation does to the queues that get its messages, as a [DryRun] predicts it. The connection's reader owns it.
//
// It reads a queue's losses before and after each batch, so it includes those that another publisher causes during that batch.
type Tally struct {
	// Record is the operation's entry in the audit trail, or 0.
	Record segment.LSN

	// Unplanned counts the messages that were left alone because the operation had taken as many as its plan showed.
	Unplanned int

	vhost   *VHost
	allowed int // how many more messages the operation may take
	effects []api.Effect
	places  map[*queue.Queue]int // in effects
}

// Tally counts the connection's moves, retries, replays and releases from now on. They, discards and cancels take at most some messages.
func (c *Connection) Tally(most int) *Tally {
	c.tally = &Tally{vhost: c.vhost, allowed: most, places: make(map[*queue.Queue]int)}
	return c.tally
}

// Effects returns the counts so far, without their texts.
func (t *Tally) Effects() []api.Effect { return t.effects }

func (t *Tally) of(q *queue.Queue) *api.Effect {
	if _, ok := t.places[q]; !ok {
		t.places[q], t.effects = len(t.effects), append(t.effects, api.Effect{Queue: q.Name, ID: uint64(q.ID)})
	}
	return &t.effects[t.places[q]]
}

// allows reports whether the operation may take n more messages. t may be nil.
func (t *Tally) allows(n int) bool { return t == nil || n <= t.allowed }

// noteTaken counts the messages that a batch has taken, and those that it was not allowed to. t may be nil.
func (t *Tally) noteTaken(taken, unplanned int) {
	if t != nil {
		t.allowed, t.Unplanned = t.allowed-taken, t.Unplanned+unplanned
	}
}

// take returns those of some waiting messages that the operation may take. t may be nil.
func (t *Tally) take(some []queue.Waiter) []queue.Waiter {
	if t == nil {
		return some
	}
	n := min(len(some), t.allowed)
	t.noteTaken(n, len(some)-n)
	return some[:n]
}

// noteRecord keeps the first record that it gets. t may be nil.
func (t *Tally) noteRecord(lsn segment.LSN) {
	if t != nil && t.Record == 0 {
		t.Record = lsn
	}
}

// notePassedOn counts the messages that full queues have dead-lettered instead of taking them. t may be nil.
func (t *Tally) notePassedOn(full []*queue.Queue) {
	if t == nil {
		return
	}
	for _, q := range full {
		e := t.of(q)
		e.Drops, e.DeadLetters = e.Drops+1, e.DeadLetters+1
	}
}

// displaced is what a queue has lost to later messages.
type displaced struct{ overflowed, replaced int }

// Watch is called before a batch. queues yields a queue once for each message that it gets. The caller calls count once the batch is safe,
// and not if it fails. No lock may be held. t may be nil.
func (t *Tally) Watch(queues iter.Seq[*queue.Queue]) (count func()) {
	if t == nil {
		return func() {}
	}
	gets, seen := make(map[*queue.Queue]int), make(map[*queue.Queue]displaced)
	var order []*queue.Queue
	for q := range queues {
		if gets[q]++; gets[q] == 1 && t.vhost.QueueRules(q).Holds == queue.ForConsumers {
			order = append(order, q)
		}
	}
	t.vhost.LockQueues()
	defer t.vhost.UnlockQuiet()
	for _, q := range order {
		seen[q] = displacedIn(q)
	}
	return func() {
		for _, q := range order {
			t.of(q).Gets += gets[q]
			if q.Bounded() || q.KeyHeader() != "" {
				t.countLosses(q, seen[q])
			}
		}
	}
}

func displacedIn(q *queue.Queue) (d displaced) {
	d.overflowed, d.replaced = q.Stats().Displaced()
	return d
}

// countLosses first lets the queue finish: it drops only some messages in each turn, and replaces a value only after a sync.
func (t *Tally) countLosses(q *queue.Queue, before displaced) {
	vh, now := t.vhost, before
	for turn, more := 0, true; more; turn++ {
		vh.LockQueues()
		next := displacedIn(q)
		now, more = next, turn == 0 || next != now && q.Limits().Overflows()
		vh.UnlockAndDispatch()
	}
	e, dropped := t.of(q), now.overflowed-before.overflowed
	e.Drops, e.Replaces = e.Drops+dropped, e.Replaces+now.replaced-before.replaced
	if vh.QueueRules(q).DeadLetters {
		e.DeadLetters += dropped
	}
}
