package modeltest

import (
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/server/internal/modeltest/model"
)

func isStream(q *model.Queue) bool { return q.Type == model.Stream }

func readStream(r *run) {
	h, q := r.queue(func(q *model.Queue) bool { return isStream(q) && len(q.Entries) > 0 })
	offset := r.rand.IntN(q.End())
	var argument any = int64(offset)
	switch pick(r, "number", "number", "first", "last") {
	case "first":
		argument, offset = "first", 0
	case "last":
		argument, offset = "last", q.End()-1
	}
	offset = max(offset, q.First)
	r.plan("%s: read stream %s from %v", h.Name, q.Name, argument)
	r.readToEnd(h, q, "", amqp.Table{"x-stream-offset": argument}, model.Place{Earliest: offset, Latest: offset}, 0)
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
		if model.Selectors[selector](e.Message) {
			got := await(r, "a message of the stream", deliveries)
			r.expect("offset", got.Headers["x-stream-offset"], q.First+i)
			r.expectDelivery(got, model.Entry{Message: e.Message})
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
	for from.Latest < q.End() {
		got := await(r, "a message of the stream", deliveries)
		header, _ := got.Headers["x-stream-offset"].(int64)
		offset := int(header)
		if offset < from.Earliest || offset > from.Latest {
			r.failf("offset: the broker has %d, the model from %d to %d", offset, from.Earliest, from.Latest)
		}
		r.expectDelivery(got, model.Entry{Message: q.Entries[offset-q.First].Message}) // STR-04: never redelivered
		if offset < ackBefore {
			r.must(got.Ack(false))
		}
		from.Earliest, from.Latest = offset+1, offset+1
	}
	r.must(ch.Close())
}
