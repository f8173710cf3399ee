package modeltest

import (
	"fmt"
	"net"
	"slices"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/rigs/conservation"
	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// Helper and Fatalf let the AMQP 1.0 client fail a run.
func (r *run) Helper()                           {}
func (r *run) Fatalf(format string, args ...any) { r.failf(format, args...) }

// receiver is the real side of a model.Channel that is an AMQP 1.0 link.
type receiver struct {
	*amqp1test.Link
	host string
	ids  map[model.Seq]uint32 // of the latest delivery of each message
}

// begin opens an AMQP 1.0 connection with a session. The caller ends it with r.close or r.cut.
func (r *run) begin(h *model.Host) *amqp1test.Session {
	socket, err := net.DialTimeout("tcp", r.entry().amqp, brokertest.Timeout)
	r.must(err)
	c := amqp1test.New(r, socket)
	c.Timeout, r.peers[c] = r.timeout, h.Name
	c.Handshake(amqp1test.Options{VHost: h.Name, KeepAlive: true, Open: amqp1.Open{ContainerID: model.ContainerID, MaxFrameSize: amqp1.Some[uint32](1024)}})
	return c.Begin()
}

func (r *run) close(s *amqp1test.Session) {
	s.Conn.Close()
	delete(r.peers, s.Conn)
}

func (r *run) cut(c *amqp1test.Conn) {
	c.Cut()
	delete(r.peers, c)
}

// closeWithBroker closes a connection when the broker does.
func closeWithBroker(c *amqp1test.Conn) {
	_ = c.Try(func() { c.AwaitClose() }) // the broker may hang up instead
	c.Cut()
}

// dropObsoleteReceivers expects the end of the links whose queue or virtual host has been deleted.
func (r *run) dropObsoleteReceivers() {
	for id, rc := range r.receivers {
		switch h := r.m.Hosts[rc.host]; {
		case h == nil:
			rc.Session.Conn.ExpectClose(amqp1.ConnectionForced)
		case h.Channels[id] == nil:
			rc.ExpectDetach(amqp1.ResourceDeleted)
		default:
			continue
		}
		r.cut(rc.Session.Conn)
		delete(r.receivers, id)
	}
}

// receiveAMQP1 waits for the deliveries to links. The client fails the run if the broker exceeds their credit.
func (r *run) receiveAMQP1(deliveries []model.Delivery) {
	for _, want := range deliveries {
		if rc := r.receivers[want.Channel]; rc != nil {
			got := rc.Receive()
			r.ledger.Consume(label(got.Body()))
			r.expectMessage(got, want.Message)
			r.expectHistory(got.Header, want.Entry)
			rc.ids[want.Seq] = got.ID
		}
	}
}

// expectHistory compares what a header says about earlier deliveries (A1-HEAD-04, A1-OUT-21, A1-OUT-30).
func (r *run) expectHistory(got amqp1.Header, want model.Entry) {
	if want.Delivered || !want.MayBeFlagged {
		r.expect("first-acquirer of "+label(want.Body), got.FirstAcquirer, !want.Delivered && len(want.Deaths) == 0)
	}
	if want.Bare != "" && len(want.Deaths) > 0 { // it also has the failures in its earlier queues, which the model does not keep
		r.expect("delivery-count of "+label(want.Body)+" is too low", int(got.DeliveryCount) < want.Failures, false)
		return
	}
	// A message that was handed out before a restart, or returned by another protocol, may count as having failed once.
	uncounted := want.Failures+want.Retries == 0 && (want.Delivered && !want.ReturnedByLink || want.MayBeFlagged)
	if !uncounted || got.DeliveryCount != 1 {
		r.expect("delivery-count of "+label(want.Body), got.DeliveryCount, want.Failures+want.Retries)
	}
}

func isLink(c *model.Channel) bool { return c.Link != nil }

// unconsumed reports whether another connection may become the queue's only consumer.
func unconsumed(q *model.Queue) bool { return readable(q) && !q.Exclusive && q.Consumers() == 0 }

func colorFilter(color string) amqp1.Map {
	if color == "" {
		return nil
	}
	selector := amqp1.Described{Descriptor: amqp1.Symbol("apache.org:selector-filter:string"), Value: fmt.Sprintf("color = '%s'", color)}
	return amqp1test.Symbols("jms-selector", selector)
}

func publishAMQP1(r *run) {
	h := r.host()
	m, anonymous := r.messageAMQP1(h), r.oneIn(2)
	anonymous = anonymous || m.Exchange == "" && h.Queues[m.Key] == nil // a link to a missing queue is refused
	want := h.Publish(m)
	r.plan("%s: transfer %s, anonymous %v", h.Name, describeNew(&m), anonymous)
	s, address := r.begin(h), addressOf(&m)
	if anonymous {
		address = ""
	}
	link := s.Sender(address)
	r.expectOutcome(link.Outcome(link.Send(encodeAMQP1(&m))), want)
	r.confirmedIf(want.Routed && !want.Refused, m)
	r.close(s)
}

func (r *run) expectOutcome(got amqp1.State, want model.Outcome) {
	code := amqp1.CodeAccepted
	if want.Refused {
		code = amqp1.CodeRejected
	} else if !want.Routed {
		code = amqp1.CodeReleased
	}
	r.expect(fmt.Sprintf("outcome (error %v)", got.Error), got.Code, code)
}

func attachConsumer(r *run) {
	mayBeEmpty := r.oneIn(3)
	h, q := r.queue(func(q *model.Queue) bool { return unconsumed(q) && (mayBeEmpty || len(q.Ready()) > 0) })
	c := q.Attach()
	if c.Link.Credit = pick(r, 0, 1, 2, 5, 5); !q.Grouped() && r.oneIn(4) {
		c.Selector = pick(r, "red", "blue")
	}
	a := amqp1test.From(amqp1test.Queue(q.Name))
	a.Source.Filter = colorFilter(c.Selector)
	r.attach(h, c, a, fmt.Sprintf("%s with the selector %q", q.Name, c.Selector))
}

// attach plans and attaches a consumer that the model has.
func (r *run) attach(h *model.Host, c *model.Channel, a amqp1.Attach, what string) {
	credit := c.Link.Credit
	r.plan("%s: attach link %d to %s and credit %d", h.Name, c.ID, what, credit)
	rc := &receiver{Link: r.begin(h).Attach(a), host: h.Name, ids: map[model.Seq]uint32{}}
	r.receivers[c.ID] = rc
	rc.Credit(uint32(credit))
	rc.Session.Sync()
}

// link picks a consumer that is wanted.
func (r *run) link(wanted func(*model.Channel) bool) (*model.Host, *model.Channel, *receiver) {
	h := r.host()
	c := pickIf(r, model.Sorted(h.Channels), func(c *model.Channel) bool { return isLink(c) && wanted(c) })
	return h, c, r.receivers[c.ID]
}

func holds(c *model.Channel) bool { return len(c.Held) > 0 }

func grantCredit(r *run) {
	h, c, rc := r.link(isLink)
	credit, drain := pick(r, 0, 1, 1, 3, 8), r.oneIn(3)
	c.Link.Credit, c.Link.Drain = credit, drain
	r.plan("%s: credit %d for link %d of %s, drain %v", h.Name, credit, c.ID, c.Queue.Name, drain)
	if !drain {
		rc.Credit(uint32(credit))
		rc.Session.Sync()
		return
	}
	rc.Deliveries = rc.Drain(uint32(credit)) // the check compares them
	want := slices.DeleteFunc(slices.Clone(r.pending.Deliveries), func(d model.Delivery) bool { return d.Channel != c.ID })
	r.expect("deliveries before the end of the drain", len(rc.Deliveries), len(want))
	r.expect("credit after the drain", rc.Remaining(), 0)
}

// outcome picks an outcome, and returns it with its effect (A1-OUT-10 to A1-OUT-15).
func (r *run) outcome() (model.Verdict, amqp1.State) {
	switch verdict := pick(r, model.Ack, model.Reject, model.Requeue, model.Fail, model.Decline); verdict {
	case model.Ack:
		return verdict, amqp1.State{Code: amqp1.CodeAccepted}
	case model.Reject:
		return verdict, amqp1.State{Code: amqp1.CodeRejected}
	case model.Requeue:
		return verdict, amqp1.State{Code: pick(r, amqp1.CodeReleased, amqp1.CodeModified)}
	case model.Decline:
		return verdict, amqp1.State{Code: amqp1.CodeModified, UndeliverableHere: true, DeliveryFailed: r.oneIn(2)}
	default:
		return verdict, amqp1.State{Code: amqp1.CodeModified, DeliveryFailed: true}
	}
}

// dispose settles a range of deliveries, in which some may be settled already.
func dispose(r *run) {
	h, c, rc := r.link(holds)
	verdict, state := r.outcome()
	last := r.rand.IntN(len(c.Held))
	first := pick(r, last, last, 0)
	from, to := rc.ids[c.Held[first]], rc.ids[c.Held[last]]
	c.Settle(c.Held[first:last+1], verdict)
	r.plan("%s: %s (%v) deliveries %d to %d of %s on link %d", h.Name, verdict, state.Code, from, to, c.Queue.Name, c.ID)
	r.noteVerdict(h, c.Queue, verdict)
	rc.Session.Settle(from, to, state)
	rc.Session.Sync()
}

func detachConsumer(r *run) {
	h, c, _ := r.link(isLink)
	r.detach(h, c, pick(r, "close", "suspend", "end the session of", "close the connection of", "lose"))
}

func (r *run) detach(h *model.Host, c *model.Channel, how string) {
	if how == "lose" {
		c.Lose() // A1-OUT-19
	} else {
		c.Detach(how == "close")
	}
	r.plan("%s: %s link %d of %s", h.Name, how, c.ID, c.Queue.Name)
	if how == "close" && c.Queue.Name == model.SubscriptionQueue {
		r.ledger.Ask(h.Name, c.Queue.Name, conservation.Deletion)
	}
	rc := r.receivers[c.ID]
	delete(r.receivers, c.ID)
	switch how {
	case "lose":
		r.cut(rc.Session.Conn)
		return
	case "close", "suspend":
		r.expect("error of the detach", rc.Detach(how == "close").Error, nil)
	case "end the session of":
		rc.Session.End()
	}
	r.close(rc.Session)
}

// transactAMQP1 publishes in a transaction. If a link holds messages, the transaction mostly settles one of them too.
func transactAMQP1(r *run) {
	h, commit := r.host(), !r.oneIn(4)
	var t model.Transaction
	var state amqp1.State
	text := ""
	for range pick(r, 0, 1, 2, 4) {
		m := r.messageAMQP1(h)
		t.Messages, text = append(t.Messages, m), text+"; "+describeNew(&m)
	}
	channels := model.Sorted(h.Channels)
	if at := slices.IndexFunc(channels, func(c *model.Channel) bool { return isLink(c) && holds(c) }); at >= 0 && !r.oneIn(4) {
		t.Channel, t.Settles = channels[at], pick(r, channels[at].Held...)
		t.Verdict, state = r.outcome()
		text += fmt.Sprintf("; %s delivery %d of link %d", t.Verdict, r.receivers[t.Channel.ID].ids[t.Settles], t.Channel.ID)
	}
	r.skipUnless(text != "")
	routed := h.Discharge(t, commit)
	r.plan("%s: AMQP 1.0 transaction, commit %v%s", h.Name, commit, text)

	var s *amqp1test.Session
	if t.Channel != nil {
		s = r.receivers[t.Channel.ID].Session
	} else {
		s = r.begin(h)
	}
	link, coordinator := s.Sender(""), s.Coordinator()
	state.TxnID = coordinator.Declare()
	for i := range t.Messages {
		r.expectOutcome(link.Outcome(link.SendIn(state.TxnID, encodeAMQP1(&t.Messages[i]))), model.Outcome{Routed: routed[i]})
		r.confirmedIf(commit && routed[i], t.Messages[i])
	}
	if t.Channel != nil {
		id := r.receivers[t.Channel.ID].ids[t.Settles]
		r.noteVerdict(h, t.Channel.Queue, t.Verdict)
		s.Settle(id, id, state)
	}
	r.expectOutcome(coordinator.Discharge(state.TxnID, !commit), model.Outcome{Routed: true})
	link.Detach(true)
	coordinator.Detach(true)
	if t.Channel == nil {
		r.close(s)
	}
}

// browseAMQP1 reads the ready messages of a queue, or those of a stream from an offset, and takes none (A1-BRW-01).
func browseAMQP1(r *run) {
	h, q := r.queue(func(q *model.Queue) bool { return ofAMQP(q) && !q.Exclusive && !q.Paused && len(q.Entries) > 0 })
	a, want, color := amqp1test.From(amqp1test.Queue(q.Name)), q.Ready(), pick(r, "", "", "red")
	a.SenderSettleMode, a.Source.DistributionMode, a.Source.Filter = amqp1.Settled, "copy", colorFilter(color)
	if isStream(q) {
		const name = amqp1.Symbol("rabbitmq:stream-offset-spec")
		skipped, offset := r.pickOffset(q)
		a.Source.Filter = append(a.Source.Filter, amqp1.Entry{Key: name, Value: amqp1.Described{Descriptor: name, Value: uint64(offset)}})
		want = want[skipped:]
	}
	want = slices.DeleteFunc(want, func(e model.Entry) bool { return e.Erased || color != "" && e.Color != color })
	r.plan("%s: browse %s with the filters %v", h.Name, q.Name, a.Source.Filter)
	s := r.begin(h)
	link := s.Attach(a)
	if isStream(q) { // a dead letter may not be synced yet, and a drain does not wait for it (guarantee 22)
		link.Credit(1000)
		link.Await("the stream's messages", func() bool { return len(link.Deliveries) >= len(want) })
	}
	got := link.Drain(1000)
	r.expect("browsed messages", len(got), len(want))
	for _, e := range want {
		at := 0
		if q.Reorders() {
			at = max(0, slices.IndexFunc(got, func(d *amqp1test.Delivery) bool { return describe(receivedAMQP1(d)) == describe(e.Message) }))
		}
		r.expectMessage(got[at], e.Message)
		got = slices.Delete(got, at, at+1)
	}
	r.close(s)
}

// subscribeDurably resumes the durable subscription, mostly with the topic that it has.
func subscribeDurably(r *run) {
	h, topic := r.host(), pick(r, bindingKeys...)
	if q := h.Queues[model.SubscriptionQueue]; q != nil {
		r.skipUnless(q.Consumers() == 0)
		if before, ok := q.Arguments["x-subscription-address"].(string); ok && !r.oneIn(4) {
			topic = before
		} else if ok {
			r.ledger.Ask(h.Name, q.Name, conservation.Deletion) // in JMS, another topic replaces the subscription
		}
	}
	c := h.SubscribeDurably(topic)
	c.Link.Credit = pick(r, 0, 1, 5)
	a := amqp1test.From(topic, "topic")
	a.Name, a.Source.Durable, a.Source.ExpiryPolicy = model.SubscriptionName, 2, "never"
	r.attach(h, c, a, "the durable subscription with the topic "+topic)
}

// unsubscribeDurably deletes the subscription as JMS does (A1-SUB-07).
func unsubscribeDurably(r *run) {
	h, q := r.queue(func(q *model.Queue) bool { return q.Name == model.SubscriptionQueue && q.Consumers() == 0 })
	q.Delete()
	r.plan("%s: end the durable subscription", h.Name)
	r.ledger.Ask(h.Name, q.Name, conservation.Deletion)
	s := r.begin(h)
	link := s.Attach(amqp1.Attach{Name: model.SubscriptionName, Role: amqp1.Receiver, Target: &amqp1.Target{}})
	if topic, ok := q.Arguments["x-subscription-address"]; ok { // another user may have declared the queue
		r.expect("topic of the subscription", link.Attached.Source.Address, topic)
	}
	r.expect("error of the detach", link.Detach(true).Error, nil)
	r.close(s)
}
