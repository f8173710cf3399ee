package modeltest

import (
	"maps"
	"slices"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/server/internal/rigs/conservation"
	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// shared reports whether any client may take messages from a queue.
func shared(q *model.Queue) bool { return !q.Exclusive && q.Type != model.Stream }

func purge(r *run) {
	h, q := r.queue(func(q *model.Queue) bool { return shared(q) && len(q.All()) > 0 })
	want, overHTTP := q.Purge(), r.oneIn(3)
	r.plan("%s: purge %s", h.Name, q.Name)
	if overHTTP {
		r.call("DELETE", path("queues", h.Name, q.Name, "contents"), nil, nil)
		return
	}
	r.ledger.Ask(h.Name, q.Name, conservation.Purge)
	n, err := r.channel(h).QueuePurge(q.Name, false)
	r.must(err)
	r.expect("purged messages", n, want)
}

func undo(r *run) {
	h := r.host()
	name, kind := pick(r, queueNames...), pick(r, model.Purge, model.Deletion, model.Rejection)
	if !r.oneIn(20) { // else there is probably nothing to undo, or only in a former virtual host
		loss := pickIf(r, h.Losses(), func(l *model.Loss) bool { return !l.Final || r.oneIn(10) })
		name, kind = loss.Queue.Name, loss.Kind
	}
	r.undo(h, name, kind)
}

func (r *run) undo(h *model.Host, name string, kind model.LossKind) {
	r.skipUnless(h.Queues[name] == nil || !h.Queues[name].Exclusive)
	force, finished := r.oneIn(4), r.oneIn(4)
	r.m.Replicated = r.cluster != nil || r.replica != nil
	want, accepted := h.Undo(name, kind, force, finished)
	r.plan("%s: undo the last %s of %s, force %t, with finished %t", h.Name, kind, name, force, finished)
	var reply struct {
		Messages int
		forecast
	}
	r.expectAccepted(r.request("POST", path("undo", h.Name), object{"queue": name, "kind": kind, "force": force, "include_finished": finished}, &reply), accepted)
	if kind == model.Seek { // other undos skip them
		reply.Messages += reply.Replaced
	}
	r.expect("messages of the undo", reply.Messages+reply.Expired, want)
}

// forecast counts the messages of a restore that the queue's rules remove at once.
type forecast struct {
	Expired   int `json:"messages_expired"`
	Replaced  int `json:"messages_replaced"`
	OverLimit int `json:"messages_over_limit"`
}

// backfill makes a binding that asks for older messages: from the start, from the record of a message, or only unroutable ones.
func backfill(r *run) {
	h, q := r.queue(func(q *model.Queue) bool { return ofAMQP(q) && (q.Type != model.Stream || r.oneIn(5)) })
	b := r.binding(h, q.Name)
	arguments := bindingArguments(b)
	switch pick(r, "first", "record", "record", "unroutable") {
	case "first":
		b.Marker, arguments[model.Backfill] = model.Backfill, "first"
	case "unroutable":
		b.Marker, arguments[model.Rescue] = model.Rescue, true
	default:
		r.backfillFromRecord(h, b)
		return
	}
	accepted := h.Bind(b, 0)
	r.plan("%s: bind %+v", h.Name, b)
	r.sendBind(h, b, arguments, accepted)
}

func (r *run) backfillFromRecord(h *model.Host, b model.Binding) {
	q := pickIf(r, model.Sorted(h.Queues), func(q *model.Queue) bool { return !q.Exclusive })
	at := slices.IndexFunc(q.Visible(), func(e model.Entry) bool { return r.m.Remembers(e.Seq) && len(e.Deaths) == 0 })
	r.skipUnless(at >= 0 && !mayBeCold(q))
	from := q.Visible()[at]
	r.skipUnless(q.HasDenseOffset(from)) // after a restore, a record number is not the position that a client must give
	b.Marker = model.Backfill
	accepted := h.Bind(b, from.Seq)
	r.plan("%s: bind %+v from the record of %s in %s", h.Name, b, label(from.Body), q.Name)
	messages, refusal := r.browse(model.QueueName{Host: h.Name, Queue: q.Name}, q)
	r.expectAccepted(refusal, true)
	arguments := bindingArguments(b)
	arguments[model.Backfill] = messages[at].Record
	r.sendBind(h, b, arguments, accepted)
}

// rescue picks an unroutable message, mostly makes a binding for it, and rescues all like it.
func rescue(r *run) {
	h := r.host()
	m := pick(r, h.Unroutable()...)
	if _, exists := h.Exchanges[m.Exchange]; exists && !r.oneIn(4) {
		r.bind(h, model.Binding{Source: m.Exchange, Destination: pickIf(r, model.Sorted(h.Queues), ofAMQP).Name, Key: m.Key})
		r.check()
	}
	r.rescue(h, m.Exchange, m.Key)
}

func (r *run) rescue(h *model.Host, exchange, key string) {
	force := r.oneIn(4)
	want, accepted := h.Rescue(exchange, key, force)
	r.plan("%s: rescue the messages to %q %q, force %t", h.Name, exchange, key, force)
	var reply struct {
		Queues map[string]int
		forecast
	}
	r.expectAccepted(r.request("POST", path("rescue", h.Name), object{"exchange": exchange, "routing_key": key, "force": force}, &reply), accepted)
	r.expect("queues of the rescue", len(reply.Queues), len(want))
	leaving := 0
	for name, n := range want {
		leaving += n - reply.Queues[name]
	}
	r.expect("rescued messages that leave at once", reply.Expired+reply.Replaced+reply.OverLimit, leaving)
}

func discard(r *run) {
	h, q := r.queue(func(q *model.Queue) bool { return shared(q) && len(q.Ready()) > 0 })
	q.Discard()
	r.plan("%s: discard the messages of %s", h.Name, q.Name)
	r.ledger.Ask(h.Name, q.Name, conservation.Cancellation)
	r.call("POST", path("queues", h.Name, q.Name, "messages", "discard"), object{}, nil)
}

func move(r *run) {
	r.move(r.queue(func(q *model.Queue) bool { return shared(q) && len(q.Ready()) > 0 }))
}

func (r *run) move(h *model.Host, q *model.Queue) {
	to := model.Destination{Origin: true}
	switch pick(r, "queue", "queue", "exchange", "origin") {
	case "queue":
		to = model.Destination{Queue: pickIf(r, model.Sorted(h.Queues), func(other *model.Queue) bool { return other != q && ofAMQP(other) }).Name}
	case "exchange":
		to = r.toExchange(r.exchange(h))
	}
	r.moveTo(h, q, to)
}

// toExchange returns a destination that gives the messages another key, or not.
func (r *run) toExchange(name string) model.Destination {
	return model.Destination{Exchange: name, Key: pick(r, "", pick(r, routingKeys...))}
}

func (r *run) moveTo(h *model.Host, q *model.Queue, to model.Destination) {
	count := pick(r, 1, 3, 50)
	request := object{"count": count, "to_queue": to.Queue, "to_exchange": to.Exchange, "routing_key": to.Key, "to_origin": to.Origin}
	maps.DeleteFunc(request, func(_ string, value any) bool { return value == "" || value == false })
	moved, left, heldBack := q.Move(to, count)
	r.plan("%s: move from %s %v", h.Name, q.Name, request)
	var reply struct {
		Moved, Left int
		HeldBack    int `json:"held_back"`
	}
	r.call("POST", path("queues", h.Name, q.Name, "move"), request, &reply)
	r.expect("moved, left and held back", []int{reply.Moved, reply.Left, reply.HeldBack}, []int{moved, left + heldBack, heldBack})
}

// fillerQueue gets the messages of fillHistory, which all have the same body.
const fillerQueue = "traffic"

// fillHistory writes more than the history holds, so that the broker compacts and deletes the older files.
func fillHistory(r *run) {
	const queue, size = fillerQueue, 15 << 10
	h := r.host()
	r.m.Forget(r.m.Now())
	r.plan("%s: fill the history", h.Name)
	ch := r.channel(h)
	_, err := ch.QueueDeclare(queue, false, false, true, false, amqp.Table{"x-max-length": 0})
	r.must(err)
	for i := range historyBytes/size + 4 {
		if i%4 == 0 {
			r.copyLogs()
		}
		r.publishConfirmed(r.connection(h), &model.Message{Key: queue, Body: strings.Repeat(".", size)}, model.Outcome{Routed: true})
		r.feedFollower()
	}
	_, err = ch.QueueDelete(queue, false, false, false)
	r.must(err)
}
