package frontend

import (
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// maxChunkWrite is the most that is gathered for one write so that a chunk stays whole. It leaves room for earlier output and for headers.
const maxChunkWrite = queue.ChunkBytes + 2*writeSize

// withinChunk reports whether the next item continues the chunk of the current one: see [queue.Consumer.Chunks].
func (w *Writer) withinChunk() bool {
	items := w.taken.items[w.next:]
	if len(items) < 2 || items[0].frames != 0 || items[1].frames != 0 || len(w.out.Buf)+w.out.spliced >= maxChunkWrite {
		return false
	}
	this, next := &items[0].delivery, &items[1].delivery
	return this.Tag == next.Tag && this.Consumer == next.Consumer && this.Consumer != nil
}

// isRewound reports whether a delivery is part of a chunk that its queue will make again.
func isRewound(d *queue.Delivery) bool {
	return d.Consumer != nil && d.Consumer.Chunks && d.Consumer.Link.(queue.ChunkLink).Drops(d.Tag)
}

// unbundling is the state of a writer that sends the messages of a bundle singly.
type unbundling struct {
	message.Unbundler
	counted int // bytes counted as the connection's memory
}

// deliverFromBundle encodes one message of a bundle as if it had a record of its own. bundle is nil if it is loaded already.
func (w *Writer) deliverFromBundle(d *queue.Delivery, bundle segment.Record) error {
	if w.bundle == nil {
		w.bundle = new(unbundling)
	}
	u := w.bundle
	if bundle != nil {
		if err := u.Load(bundle); err != nil {
			return err
		}
	}
	offset, _ := d.Offset()
	record, err := u.At(offset)
	if err == nil {
		w.out.trace(d, record, true)
		w.out.copies = true // the next message overwrites the record
		err = w.encoder.AppendDelivery(&w.out, d, record)
		w.out.copies = false
	}
	bytes := u.Memory() &^ (countStep - 1)
	if _, end := u.Offsets(); offset+1 == end && bytes > keepBuffer {
		w.bundle, bytes = nil, 0
	}
	if bytes != u.counted {
		w.conn.recountOutput(&u.counted, bytes)
	}
	return err
}
