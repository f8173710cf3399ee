package state

import (
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// What the log says of a stream besides its messages (see package queue) are changes like those of the topology: records tell
// them, topology snapshots repeat the whole. A checkpoint stores it beside the queue, for it changes far more often than the topology.

// AppendStream appends a change of a stream to a batch. When the log has it, ChangeStream must follow.
func (h *Host) AppendStream(b *segment.Batch, q *queue.Queue, change *queue.StreamState, now int64) {
	c := Change{Op: schema.NoteStream, VHost: h.ID, Queue: queue.Declaration{ID: q.ID}, Stream: change}
	b.Append(segment.KindTopology, 0, h.ID, now, c.AppendTo(nil))
}

// ChangeStream makes a change that the log has, as [queue.Queue.ChangeStream] does.
func (h *Host) ChangeStream(q *queue.Queue, change *queue.StreamState) {
	q.ChangeStream(change)
	h.of.Snapshot.stream(h.ID, q)
}

// ShedStream has a stream give up its oldest messages. A queue that has been deleted gives up nothing.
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
	batch := segment.Batch{Vital: true} // it makes room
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

// applyStream makes a change that the log holds, of a stream that may have been deleted since.
func (h *Host) applyStream(c *Change) {
	h.Queues.Lock()
	defer h.Unlock()
	if q := h.Queues.ByID[c.Queue.ID]; q != nil && q.Stream {
		q.ChangeStream(c.Stream)
	}
}

// StreamPayload is what a checkpoint stores of a stream, as an entry of a topology snapshot.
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
