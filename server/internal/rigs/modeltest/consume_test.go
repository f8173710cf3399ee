package modeltest

import (
	"cmp"
	"slices"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// reader is the real side of a model.Channel.
type reader struct {
	*amqp.Channel
	host       string
	deliveries <-chan amqp.Delivery // nil without a consumer
	tags       map[model.Seq]uint64 // of the latest delivery of each message
}

func (r *run) reader(h *model.Host, c *model.Channel) *reader {
	if r.readers[c.ID] == nil {
		r.readers[c.ID] = &reader{Channel: r.newChannel(r.connection(h)), host: h.Name, tags: map[model.Seq]uint64{}}
	}
	return r.readers[c.ID]
}

func (r *run) expectDelivery(got amqp.Delivery, want model.Entry) {
	r.ledger.Consume(label(string(got.Body)))
	m := received(got.Exchange, got.RoutingKey, string(got.Body), int(got.DeliveryMode), int(got.Priority), r.headersOf(got.Headers))
	r.expect("delivery", describe(m), describe(want.Message))
	if want.Delivered || !want.MayBeFlagged {
		r.expect("redelivered flag of "+label(want.Body), got.Redelivered, want.Delivered)
	}
	r.expect("x-delivery-count of "+label(want.Body), cmp.Or(got.Headers["x-delivery-count"], any(0)), want.Failures)
	r.expect("x-retry-count of "+label(want.Body), cmp.Or(got.Headers["x-retry-count"], any(0)), want.Retries)
}

// receiveAMQP waits for the deliveries to consumers. The queues' counts show any others.
func (r *run) receiveAMQP(deliveries []model.Delivery) {
	for _, want := range deliveries {
		if rd := r.readers[want.Channel]; rd != nil {
			got := await(r, "the delivery of "+describe(want.Message), rd.deliveries)
			r.expectDelivery(got, want.Entry)
			rd.tags[want.Seq] = got.DeliveryTag
		}
	}
}

// getOne calls basic.get and returns the delivery tag.
func (r *run) getOne(ch *amqp.Channel, queue string, noAck bool, want model.Entry, found bool) uint64 {
	got, ok, err := ch.Get(queue, noAck)
	r.must(err)
	r.expect("a message for basic.get", ok, found)
	if found {
		r.expectDelivery(got, want)
	}
	return got.DeliveryTag
}

func take(r *run) { r.take(r.queue(readable)) }

func (r *run) take(h *model.Host, q *model.Queue) {
	want, found := q.Take()
	r.plan("%s: get from %s without an ack", h.Name, q.Name)
	r.getOne(r.channel(h), q.Name, true, want, found)
}

func get(r *run) {
	h, q := r.queue(func(q *model.Queue) bool { return readable(q) && len(q.Ready()) > 0 })
	channels := model.Sorted(h.Channels)
	at := slices.IndexFunc(channels, func(c *model.Channel) bool { return c.Queue == q && c.Prefetch == 0 })
	if at < 0 {
		at, channels = 0, []*model.Channel{q.OpenChannel(0)}
	}
	c := channels[at]
	want, found := c.Get()
	r.skipUnless(found)
	r.plan("%s: get %s from %s on channel %d", h.Name, label(want.Body), q.Name, c.ID)
	rd := r.reader(h, c)
	rd.tags[want.Seq] = r.getOne(rd.Channel, q.Name, false, want, true)
}

func consume(r *run) {
	r.consume(r.queue(func(q *model.Queue) bool { return readable(q) && q.Consumers() == 0 }))
}

func (r *run) consume(h *model.Host, q *model.Queue) {
	c := q.OpenChannel(pick(r, 1, 2, 5))
	r.plan("%s: consume from %s on channel %d with prefetch %d", h.Name, q.Name, c.ID, c.Prefetch)
	r.subscribe(h, c, nil)
}

func (r *run) subscribe(h *model.Host, c *model.Channel, arguments amqp.Table) {
	rd := r.reader(h, c)
	r.must(rd.Qos(c.Prefetch, 0, false))
	var err error
	rd.deliveries, err = rd.Consume(c.Queue.Name, "", false, false, false, false, arguments)
	r.must(err)
}

func settle(r *run) {
	h := r.host()
	c := pickIf(r, model.Sorted(h.Channels), func(c *model.Channel) bool { return !isLink(c) && holds(c) })
	verdict, last := pick(r, model.Ack, model.Reject, model.Reject, model.Requeue, model.Fail, model.Fail), r.rand.IntN(len(c.Held))
	messages, multiple := c.Held[last:last+1], verdict != model.Fail && r.oneIn(3)
	if multiple {
		messages = c.Held[:last+1]
	}
	rd, tag := r.readers[c.ID], r.readers[c.ID].tags[c.Held[last]]
	c.Settle(messages, verdict)
	r.plan("%s: %s tag %d, multiple %v, of %s on channel %d", h.Name, verdict, tag, multiple, c.Queue.Name, c.ID)
	r.noteVerdict(h, c.Queue, verdict)
	r.sendVerdict(rd.Channel, tag, multiple, verdict)
	r.must(roundTrip(rd.Channel))
}

func (r *run) sendVerdict(ch *amqp.Channel, tag uint64, multiple bool, verdict model.Verdict) {
	switch {
	case verdict == model.Ack:
		r.must(ch.Ack(tag, multiple))
	case verdict == model.Requeue || multiple:
		r.must(ch.Nack(tag, multiple, verdict == model.Requeue))
	default:
		r.must(ch.Reject(tag, verdict == model.Fail))
	}
}

func settleInTransaction(r *run) {
	h, q := r.queue(func(q *model.Queue) bool { return readable(q) && len(q.Ready()) > 0 })
	c, verdict := q.OpenChannel(0), pick(r, model.Ack, model.Reject, model.Fail, model.Fail)
	want, found := c.Get()
	r.skipUnless(found)
	c.Commit(want.Seq, verdict)
	c.Close()
	r.plan("%s: get %s from %s, %s in a transaction", h.Name, label(want.Body), q.Name, verdict)
	ch := r.beginTransaction(h, nil)
	r.noteVerdict(h, q, verdict)
	r.sendVerdict(ch, r.getOne(ch, q.Name, false, want, true), false, verdict)
	r.must(ch.TxCommit())
	r.must(ch.Close())
}

func closeChannel(r *run) {
	h := r.host()
	r.closeChannel(h, pick(r, model.Sorted(h.Channels)...))
}

func (r *run) closeChannel(h *model.Host, c *model.Channel) {
	if isLink(c) {
		r.detach(h, c, "suspend")
		return
	}
	c.Close()
	r.plan("%s: close channel %d of %s", h.Name, c.ID, c.Queue.Name)
	r.must(r.readers[c.ID].Close())
	delete(r.readers, c.ID)
}

// reconnect closes the administrator's connection, which deletes its exclusive queues.
func reconnect(r *run) {
	h := r.host()
	for len(h.Channels) > 0 { // one at a time: a connection closes them in any order
		r.closeChannel(h, model.Sorted(h.Channels)[0])
		r.check()
	}
	for _, q := range model.Sorted(h.Queues) {
		if q.Exclusive && ofAMQP(q) {
			q.Delete()
		}
	}
	r.plan("%s: close the connection", h.Name)
	r.must(r.connection(h).Close())
	delete(r.connections, h.Name)
}

func pause(r *run) {
	h, q := r.queue(func(q *model.Queue) bool { return readable(q) && !q.Exclusive && (q.Paused || q.Consumers() > 0) })
	action := "resume"
	if q.Paused = !q.Paused; q.Paused {
		action = "pause"
	}
	r.plan("%s: %s %s", h.Name, action, q.Name)
	r.call("POST", path("queues", h.Name, q.Name, action), object{}, nil)
}
