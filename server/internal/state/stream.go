package state

import (
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// A stream has state besides its messages: see package queue. Topology records hold its changes, and snapshots repeat all of it. A
// checkpoint stores it with the queue, because it changes far more often than the topology.

// AppendStream adds a stream change to a batch. Call ChangeStream once the log has it.
func (h *Host) AppendStream(b *segment.Batch, q *queue.Queue, change *queue.StreamState, now int64) {
	c := Change{Op: schema.NoteStream, VHost: h.ID, Queue: queue.Declaration{ID: q.ID}, Stream: change}
	b.Append(segment.KindTopology, 0, h.ID, now, c.AppendTo(nil))
}

// ChangeStream applies a logged change with [queue.Queue.ChangeStream], and notes it for the next snapshot.
func (h *Host) ChangeStream(q *queue.Queue, change *queue.StreamState) {
	q.ChangeStream(change)
	h.of.Snapshot.stream(h.ID, q)
}

// ShedStream removes a stream's oldest messages. It does nothing if the stream was deleted.
func (h *Host) ShedStream(log Log, q *queue.Queue, shed *queue.Shed) error {
	h.Topology.RLock() // so that the queue is not deleted meanwhile
	defer h.Topology.RUnlock()
	if known, ok := h.Topology.Router.Queue(q.Name); !ok || known != q || h.Topology.Deleted {
		return nil
	}
	now, reason := h.of.cfg.Now(), segment.SettleExpire
	if shed.Over {
		reason = segment.SettleDrop
	}
	batch := segment.Batch{Vital: true} // it frees disk space
	gone := segment.Range{From: q.StreamState().After + 1, To: shed.To}
	batch.AppendSettled(segment.SettleHead{Time: now, VHost: h.ID, Queue: q.ID, Reason: reason}, []segment.Range{gone})
	h.AppendStream(&batch, q, shed.After, now)
	return log.AppendIf(&batch, nil, func(segment.LSN) {
		h.Queues.Lock()
		defer h.Queues.Unlock()
		q.Settled(gone.From, gone.To)
		h.ChangeStream(q, shed.After)
	})
}

// applyStream applies a logged change, unless the stream has been deleted since.
func (h *Host) applyStream(c *Change) {
	h.Queues.Lock()
	defer h.Unlock()
	if q := h.Queues.ByID[c.Queue.ID]; q != nil && q.Stream {
		q.ChangeStream(c.Stream)
	}
}

// StreamPayload returns a stream's state for a checkpoint, encoded as a snapshot entry.
func (h *Host) StreamPayload(q *queue.Queue) []byte { return appendStreamEntry(nil, h.ID, q) }

func appendStreamEntry(dst []byte, vhost uint32, q *queue.Queue) []byte {
	c := Change{Op: schema.NoteStream, VHost: vhost, Queue: queue.Declaration{ID: q.ID}, Stream: q.StreamState()}
	return appendEntry(dst, c.AppendTo)
}

func (c *Change) appendStream(dst []byte) []byte {
	if c.Stream.After != 0 {
		dst = amqp.AppendInt64Field(dst, "after", int64(c.Stream.After))
		dst = amqp.AppendInt64Field(dst, "first", int64(c.Stream.First))
	}
	dst = c.appendID(dst)
	dst = c.appendOperation(dst)
	if len(c.Stream.Places) > 0 {
		places := make(map[string]any, len(c.Stream.Places))
		for tag, offset := range c.Stream.Places {
			places[tag] = int64(offset)
		}
		dst = amqp.AppendTableField(dst, "places", places)
	}
	return dst
}

func readStream(f *schema.Fields) *queue.StreamState {
	s := &queue.StreamState{}
	if f.Has("after") {
		s.After, s.First = segment.LSN(f.Int("after")), uint64(f.Int("first"))
	}
	if places := schema.Optional[amqp.Table](f, "places"); places != nil {
		s.Places = make(map[string]uint64, len(places))
		for tag, value := range places {
			offset, ok := amqp.Int(value)
			f.Require(ok, tag)
			s.Places[tag] = uint64(offset)
		}
	}
	return s
}
