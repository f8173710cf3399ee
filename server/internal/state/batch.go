package state

import (
	"errors"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/message"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Log takes a batch of records, as wal.Log does. Both functions are called with the append lock held: may, which can be nil, can still
// refuse the batch, and applied gets the number of its first record.
type Log interface {
	AppendIf(batch *segment.Batch, may func() error, applied func(first segment.LSN)) error
}

// Batch is messages, and what else happens with them, on their way to the log and then to the queues of a virtual host. It is
// there as a whole or not at all, also after a crash. Owned by one goroutine.
type Batch struct {
	segment.Batch
	publishes []publish // one for each of the first records
	names     ConsumerNames
	states    []stateChange

	loads   loads // of the first publishes, if somebody asked for them: see waiting
	counted int   // so many

	// Rerouted says that Commit has found more queues for some messages, which may not be transient any more: see reroute.go.
	Rerouted bool
	refused  bool   // a full queue has refused a message
	rebinds  uint64 // of the host; the routes of all messages know of these

	// For Commit, which would make them anew each time.
	may     func() error
	host    *Host
	first   segment.LSN
	applied func(segment.LSN)
}

// publish is a message in the batch, to be pushed to its queues when the log has it.
type publish struct {
	queues  []*queue.Queue // immutable
	message queue.Message  // without its number
}

// Publish adds a message and reports whether it is transient: no restart would bring it back, so nobody
// waits for its sync (CONF-04b).
func (b *Batch) Publish(h *Host, p *message.Message, r *Route) (transient bool) {
	transient = r.loses(p)
	size := b.write(h, p, r, transient)
	b.publishes = append(b.publishes, publish{r.Queues, QueueMessage(p, size, transient)})
	if p.StateKey != "" {
		b.states = append(b.states, stateChange{place: len(b.publishes) - 1, key: p.StateKey})
	}
	return transient
}

// QueueMessage returns the queue's view of a message whose body has size bytes, without the LSN. Publishes, replays and restores all
// use it. transient says that the route loses the message in a restart, whatever its delivery mode.
func QueueMessage(m *message.Message, size int, transient bool) queue.Message {
	return queue.Message{
		Size: uint32(size), Transient: transient || m.Header.DeliveryMode != amqp.Persistent,
		Priority: m.Header.Priority, Prioritized: m.Header.Has(amqp.PropertyPriority),
		Time: m.Time, Expiration: m.Expiration, Delay: m.Delay,
	}
}

// write adds the record of a message, and returns the size of its body.
func (b *Batch) write(h *Host, p *message.Message, r *Route, transient bool) (size int) {
	head := segment.PublishHead{
		Flags: p.Flags, Time: p.Time, VHost: h.ID, Queues: r.ids, Set: r.set,
		Keys: p.Keys, Header: p.Header.Raw, BodySize: p.Size(),
	}
	if len(r.Queues) == 0 {
		head.Flags |= segment.FlagUnroutable
	} else if transient {
		head.Flags |= segment.FlagTransient
	}
	b.BeginPublish(head)
	for _, piece := range p.Body {
		b.AppendBody(piece)
	}
	b.EndPublish()
	return head.BodySize
}

// Settled adds that messages have left a queue, and with whom. After all messages: their places in the batch tell which
// queues they go to. The state lock is held, for the names.
func (b *Batch) Settled(h *Host, head segment.SettleHead, by *queue.ConsumerRef, messages []segment.Range) {
	if b.names.State == nil {
		b.names.State = h.of
	}
	head.VHost = h.ID
	head.Consumer = b.names.Name(&b.Batch, h.ID, by, head.Time)
	b.AppendSettled(head, messages)
}

// Messages is how many the batch has.
func (b *Batch) Messages() int { return len(b.publishes) }

// Queues yields the queues that get messages of the batch, as often as they get one.
func (b *Batch) Queues(yield func(*queue.Queue) bool) {
	for i := range b.publishes {
		for _, q := range b.publishes[i].queues {
			if !yield(q) {
				return
			}
		}
	}
}

// Stamp makes everything count from now on: when messages enter their queues (TTL-01), and when delays begin.
func (b *Batch) Stamp(now int64) {
	b.Batch.SetTime(now)
	for i := range b.publishes {
		b.publishes[i].message.Time = now
	}
}

// Committed tells where a batch is.
type Committed struct {
	First, Last segment.LSN
	Time        int64 // of the last message, in ms: then all can still be delivered (TTL-04)
}

// Commit brings the batch to the log, and then its messages to their queues. Unless it fails it returns with the state lock
// held, which it took with the append lock: so batches come to the queues in the order of the log, and what the caller
// decides with the batch takes effect with it.
func (b *Batch) Commit(log Log, h *Host) (c Committed, err error) {
	if b.host != h {
		b.host = h
		b.may = func() error {
			if h.rebinds.Load() != b.rebinds {
				return errRebound
			}
			return nil
		}
		b.applied = func(first segment.LSN) {
			b.first = first
			h.Queues.Lock()
		}
	}
	for err = log.AppendIf(&b.Batch, b.may, b.applied); errors.Is(err, errRebound); {
		b.reroute(h)
		err = log.AppendIf(&b.Batch, b.may, b.applied)
	}
	if err != nil {
		return c, err
	}
	b.names.Appended(b.first)
	c.First, c.Last = b.first, b.first+segment.LSN(b.Count()-1)
	for i := range b.publishes {
		p := &b.publishes[i]
		p.message.LSN = b.first + segment.LSN(i)
		for _, q := range p.queues {
			q.Push(p.message)
		}
		c.Time = max(c.Time, p.message.Time)
	}
	for i := range b.states {
		h.applyState(&b.states[i], b.first+segment.LSN(b.states[i].place))
	}
	return c, nil
}

// keepPublishes is the length of a list of messages that is worth keeping: a batch of small ones.
const keepPublishes = 32 << 10

// Reset empties the batch, be it that the log has it or that it is given up.
func (b *Batch) Reset() {
	b.Batch.Reset()
	b.names.Reset()
	clear(b.publishes)
	b.publishes = b.publishes[:0]
	clear(b.states)
	b.states = b.states[:0]
	clear(b.loads)
	b.counted, b.Rerouted, b.refused = 0, false, false
	if cap(b.publishes) > keepPublishes {
		b.publishes = nil // a large transaction's
	}
}
