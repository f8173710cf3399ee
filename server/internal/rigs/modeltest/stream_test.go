package modeltest

import (
	"cmp"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

func isStream(q *model.Queue) bool { return q.Type == model.Stream }

// offsetOf returns the offset of a stream's entry, if the model or an earlier delivery tells it.
func (r *run) offsetOf(q *model.Queue, at int) (offset int64, known bool) {
	if q.HasDenseOffset(q.Entries[at]) {
		return int64(q.First + at), true
	}
	offset, known = r.offsets[q.Origin()][q.Entries[at].Seq]
	return offset, known
}

// pickOffset picks an entry of a stream whose offset is known. Offset 0 always leads to the first.
func (r *run) pickOffset(q *model.Queue) (at int, offset int64) {
	at = r.rand.IntN(len(q.Entries))
	if offset, known := r.offsetOf(q, at); known && !r.oneIn(8) {
		return at, offset
	}
	return 0, 0
}

// expectStreamed compares a delivery with a stream's entry.
func (r *run) expectStreamed(got amqp.Delivery, q *model.Queue, at int) {
	r.expectDelivery(got, model.Entry{Message: q.Entries[at].Message}) // STR-04: never redelivered
	offset, _ := got.Headers["x-stream-offset"].(int64)
	r.expectOffset(q, at, offset)
}

// expectOffset checks the offset of a stream's entry. A newer message has a higher offset than any that clients have seen, even than
// those of messages that a restore has discarded (guarantee 21).
func (r *run) expectOffset(q *model.Queue, at int, offset int64) {
	e := q.Entries[at]
	if want, known := r.offsetOf(q, at); known {
		r.expect("offset of "+label(e.Body), offset, want)
	}
	if r.offsets[q.Origin()] == nil {
		r.offsets[q.Origin()] = map[model.Seq]int64{}
	}
	for seq, seen := range r.offsets[q.Origin()] {
		if cmp.Compare(offset, seen) != cmp.Compare(e.Seq, seq) {
			r.failf("%s has offset %d, but clients have seen event %d of the model with offset %d", label(e.Body), offset, seq, seen)
		}
	}
	r.offsets[q.Origin()][e.Seq] = offset
}

func readStream(r *run) {
	r.readStream(r.queue(func(q *model.Queue) bool { return isStream(q) && len(q.Entries) > 0 }))
}

func (r *run) readStream(h *model.Host, q *model.Queue) {
	at, offset := r.pickOffset(q)
	var argument any = offset
	switch pick(r, "number", "number", "first", "last") {
	case "first":
		argument, at = "first", 0
	case "last":
		r.skipUnless(!q.Entries[len(q.Entries)-1].Bundled) // it would begin with the whole bundle
		argument, at = "last", len(q.Entries)-1
	}
	r.plan("%s: read stream %s from %v", h.Name, q.Name, argument)
	r.readToEnd(h, q, "", amqp.Table{"x-stream-offset": argument}, model.Place{Earliest: q.First + at, Latest: q.First + at}, 0)
}

// resumeStream reads with a tag that the broker remembers, and acknowledges some of the messages.
func resumeStream(r *run) {
	h, q := r.queue(isStream)
	tag := pick(r, "billing", "audit")
	from := q.Resume(tag)
	next := from.Latest + r.rand.IntN(q.End()-from.Latest+1)
	q.Advance(tag, next)
	r.plan("%s: %s reads stream %s from %d to %d and acks before %d", h.Name, tag, q.Name, from.Earliest, from.Latest, next)
	r.readToEnd(h, q, tag, nil, from, next)
}

// selectFromStream reads the matching messages of a stream.
func selectFromStream(r *run) {
	h, q := r.queue(func(q *model.Queue) bool { return isStream(q) && len(q.Entries) > 0 })
	selector := pick(r, keys(model.Selectors)...)
	r.plan("%s: read stream %s where %s", h.Name, q.Name, selector)
	ch := r.newChannel(r.connection(h))
	r.must(ch.Qos(1000, 0, false))
	deliveries, err := ch.Consume(q.Name, "", false, false, false, false, amqp.Table{"x-stream-offset": "first", "x-selector": selector})
	r.must(err)
	for i, e := range q.Entries {
		if !e.Erased && model.Selectors[selector](e.Message) {
			r.expectStreamed(await(r, "a message of the stream", deliveries), q, i)
		}
	}
	r.must(ch.Close())
}

// readToEnd reads a stream, and acknowledges the messages before an offset.
func (r *run) readToEnd(h *model.Host, q *model.Queue, tag string, arguments amqp.Table, from model.Place, ackBefore int) {
	ch := r.newChannel(r.connection(h))
	r.must(ch.Qos(1000, 0, false))
	deliveries, err := ch.Consume(q.Name, tag, false, false, false, false, arguments)
	r.must(err)
	for from.Latest < q.VisibleEnd() {
		got := await(r, "a message of the stream", deliveries)
		offset := from.Earliest // as the model counts
		for ; offset < from.Latest; offset++ {
			if seen, _ := r.offsetOf(q, offset-q.First); seen == got.Headers["x-stream-offset"] {
				break
			}
		}
		for q.Entries[offset-q.First].Erased {
			offset++
		}
		r.expectStreamed(got, q, offset-q.First)
		if offset < ackBefore {
			r.must(got.Ack(false))
		}
		from.Earliest, from.Latest = offset+1, offset+1
	}
	r.must(ch.Close())
}
