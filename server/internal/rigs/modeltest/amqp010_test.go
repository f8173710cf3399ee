package modeltest

import (
	"slices"

	"github.com/millrace-mq/millrace/internal/dev/amqp010test"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// inSession runs work in the only session of a new AMQP 0-10 connection, and then detaches it, unless the broker has done so.
func (r *run) inSession(h *model.Host, work func(*amqp010test.Session)) {
	c, err := amqp010test.Dial(r.entry().amqp, amqp010test.Options{VHost: h.Name, MaxFrameSize: 4096, Timeout: r.timeout})
	r.must(err)
	defer c.Abort()
	s, err := c.Attach("model")
	r.must(err)
	work(s)
	if err := s.Detach(); amqp010test.ErrorCode(err) == 0 {
		r.must(err)
	}
}

// messageAMQP010 makes a message without an id, which would have to be a UUID. Scheduled messages need one. AMQP 0-10 has no CC.
func (r *run) messageAMQP010(h *model.Host) model.Message {
	m := r.message(h)
	m.ID, m.Schedule, m.CC = "", "", ""
	return m
}

func encodeAMQP010(m *model.Message, headers map[string]any) *amqp010test.Message {
	encoded := amqp010test.Transient(m.Exchange, m.Key, m.Body)
	if m.Persistent {
		encoded = amqp010test.Persistent(m.Exchange, m.Key, m.Body)
	}
	if m.Priority != 0 {
		encoded.Header.Delivery.Priority = amqp010.Some(uint8(m.Priority))
	}
	if m.Expires {
		encoded.Header.Delivery.TTL = amqp010.Some[uint64](1)
	}
	return encoded.WithHeaders(headers)
}

// expectTransfer compares a delivery with a message of any protocol.
func (r *run) expectTransfer(got *amqp010test.Delivery, want model.Entry) {
	r.expect("transfer", describe(r.receivedAMQP010(got)), describe(want.Message))
	if want.Delivered || !want.MayBeFlagged {
		r.expect("redelivered flag of "+label(want.Body), got.Header.Delivery.Redelivered, want.Delivered)
	}
}

func (r *run) receivedAMQP010(d *amqp010test.Delivery) *model.Message {
	p := &d.Header.Delivery
	headers := r.headersOf(d.Header.Message.ApplicationHeaders.Decode())
	return received(string(p.Exchange), string(p.RoutingKey), string(d.Body), int(p.DeliveryMode.Value), int(p.Priority.Value), headers)
}

func publishAMQP010(r *run) {
	h := r.host()
	m := r.messageAMQP010(h)
	want := h.Publish(m)
	r.plan("%s: transfer %s over 0-10", h.Name, describeNew(&m))
	r.transferAMQP010(h, encodeAMQP010(&m, publishing(&m).Headers), want)
	r.acceptedIf(!want.Refused, h, m)
}

func (r *run) transferAMQP010(h *model.Host, m *amqp010test.Message, want model.Outcome) {
	r.inSession(h, func(s *amqp010test.Session) {
		if err := s.Publish(m); want.Refused {
			r.expect("exception for a full queue", amqp010test.ErrorCode(err), amqp010.ResourceLimitExceeded)
			r.pending.Unsynced = true // other queues may have taken it, but nothing was promised
		} else {
			r.must(err)
		}
	})
}

// fetchable reports whether a subscription that lasts for a moment takes messages from a queue as basic.get does. In a queue with
// groups it does not, since a subscription of AMQP 0-10 gets several messages of a group.
func fetchable(q *model.Queue) bool {
	return unconsumed(q) && !q.AutoDelete && !q.Paused && !q.Grouped() && len(q.Ready()) > 0
}

// takeSome gives a new channel the next few messages of a queue.
func (r *run) takeSome(q *model.Queue) (c *model.Channel, taken []model.Entry) {
	c = q.OpenChannel(0)
	c.Subscribes = true
	for range pick(r, 1, 1, 2, 3) {
		if e, found := c.Get(); found {
			taken = append(taken, e)
		}
	}
	return c, taken
}

// fetch acquires the messages that takeSome has returned, and returns their ids.
func (r *run) fetch(s *amqp010test.Session, queue string, want []model.Entry) (ids amqp010.SequenceSet) {
	got, err := s.Fetch(queue, uint32(len(want)))
	r.must(err)
	r.expect("fetched messages", len(got), len(want))
	for i, d := range got {
		r.expectTransfer(d, want[i])
		r.ledger.Consume(label(string(d.Body)))
		ids = ids.Add(d.ID)
	}
	return ids
}

// endAcquired chooses how a session ends with its messages, and does that in the model. It returns the command for it, if there is one.
func (r *run) endAcquired(c *model.Channel, taken []model.Entry) (name string, command func(amqp010.SequenceSet) amqp010.Method) {
	defer c.Close()
	switch name = pick(r, "accept", "accept", "reject", "release", "release as redelivered", "detach"); name {
	case "accept":
		c.Settle(c.Held, model.Ack)
		command = func(ids amqp010.SequenceSet) amqp010.Method { return &amqp010.MessageAccept{Transfers: ids} }
	case "reject":
		c.Settle(c.Held, model.Reject)
		command = func(ids amqp010.SequenceSet) amqp010.Method { return &amqp010.MessageReject{Transfers: ids} }
	case "release":
		for _, e := range taken {
			c.Release(e)
		}
		command = func(ids amqp010.SequenceSet) amqp010.Method { return &amqp010.MessageRelease{Transfers: ids} }
	case "release as redelivered":
		c.Settle(c.Held, model.Requeue)
		command = func(ids amqp010.SequenceSet) amqp010.Method {
			return &amqp010.MessageRelease{Transfers: ids, SetRedelivered: true}
		}
	}
	return name, command
}

func fetchAMQP010(r *run) {
	h, q := r.queue(fetchable)
	c, taken := r.takeSome(q)
	name, command := r.endAcquired(c, taken)
	r.plan("%s: fetch %d from %s over 0-10, %s", h.Name, len(taken), q.Name, name)
	r.noteVerdict(h, q, model.Verdict(name))
	r.inSession(h, func(s *amqp010test.Session) {
		if ids := r.fetch(s, q.Name, taken); command != nil {
			r.must(s.Run(command(ids)))
		}
	})
}

// acquireAMQP010 browses a queue and acquires any one of its messages. A second attempt must get nothing.
func acquireAMQP010(r *run) {
	const browser = "browser"
	h, q := r.queue(fetchable)
	ready, c := q.Ready(), q.OpenChannel(0)
	want := pick(r, ready...)
	c.Acquire(want.Seq)
	name, command := r.endAcquired(c, []model.Entry{want})
	r.plan("%s: browse %s over 0-10, acquire %s, %s", h.Name, q.Name, label(want.Body), name)
	r.noteVerdict(h, q, model.Verdict(name))
	r.inSession(h, func(s *amqp010test.Session) {
		r.must(s.Run(
			&amqp010.MessageSubscribe{Queue: q.Name, Destination: browser, AcquireMode: amqp010.NotAcquired},
			&amqp010.MessageFlow{Destination: browser, Unit: amqp010.UnitByte, Value: amqp010.Unlimited},
			&amqp010.MessageFlow{Destination: browser, Unit: amqp010.UnitMessage, Value: amqp010.Unlimited},
			&amqp010.MessageFlush{Destination: browser},
		))
		ids := amqp010.SetOf(r.findBrowsed(s.Received(), ready, want))
		for _, acquires := range []amqp010.SequenceSet{ids, nil} {
			got, err := amqp010test.Call[*amqp010.Acquired](s, &amqp010.MessageAcquire{Transfers: ids})
			r.must(err)
			r.expect("acquired transfers", got.Transfers, acquires)
		}
		if command != nil {
			r.must(s.Run(command(ids)))
		}
	})
}

// findBrowsed compares what a browser has got with the ready messages, in any order, and returns the id of one of them.
func (r *run) findBrowsed(got []*amqp010test.Delivery, ready []model.Entry, wanted model.Entry) (id uint32) {
	r.expect("browsed messages", len(got), len(ready))
	for _, e := range ready {
		at := max(0, slices.IndexFunc(got, func(d *amqp010test.Delivery) bool { return describe(r.receivedAMQP010(d)) == describe(e.Message) }))
		r.expect("browsed message", describe(r.receivedAMQP010(got[at])), describe(e.Message))
		if e.Seq == wanted.Seq {
			id = got[at].ID
			r.ledger.Consume(label(string(got[at].Body)))
		}
		got = slices.Delete(got, at, at+1)
	}
	return id
}
