package modeltest

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/server/internal/rigs/conservation"
	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// work publishes, consumes and operates for a while. It leaves messages in every state behind.
func (a *app) work() {
	defer a.disconnect()
	if a.has(federated) || a.has(shovelled) {
		a.ledger.AllowReturn(a.queue)
	}
	if a.has(shovelled) {
		// The backlog goes away, and later comes back. A shovel against a federation link would be a loop that the user has built.
		if a.messages == 0 && !a.has(federated) {
			a.shovel(nearHost, farHost)
		} else {
			a.shovel(farHost, nearHost)
		}
	}
	for range 2 {
		a.publishSome()
		a.visit()
		a.operate()
		a.decide()
	}
	if a.has(timingOut) && !a.isStream() && a.oneIn(3) {
		a.listenSlowly()
	}
	if a.has(uniqueHeaders) && !a.isStream() && !a.has(timingOut) {
		a.reschedule()
	}
}

// workWhileFull consumes and commits while publishes of the same connection wait for max-stored-bytes.
func (a *app) workWhileFull() {
	a.sendSome()
	a.visit()
	a.sendSome()
	for _, id := range a.open {
		ch := a.newChannel(a.connection(&model.Host{Name: nearHost}))
		a.must(ch.Confirm(false))
		a.sendDecision(ch, id, "commit")
	}
	if a.isStream() || a.has(singleActive) || a.has(timingOut) {
		return
	}
	ch := a.beginTransaction(&model.Host{Name: nearHost}, nil)
	job, found, err := ch.Get(a.queue, false)
	a.must(err)
	if found {
		a.ledger.Consume(label(string(job.Body)))
		a.must(job.Ack(false))
	}
	a.must(ch.TxCommit())
}

// newMessage returns a message, and the keys that it shares with others on purpose.
func (a *app) newMessage() (p amqp.Publishing, keys []string) {
	a.messages++
	name := fmt.Sprint(a.id, "-", a.messages)
	p = amqp.Publishing{
		Body: []byte(name + strings.Repeat(".", pick(a.run, 0, 0, 0, 2*smallMessage))), DeliveryMode: amqp.Persistent, MessageId: name,
		Headers: amqp.Table{"color": pick(a.run, "red", "red", "blue"), "x-group-id": pick(a.run, "north", "south"), "x-deduplication-header": name},
	}
	if a.transient {
		p.DeliveryMode = amqp.Transient
	}
	if a.has(overMQTT) && a.oneIn(2) { // the session then gets it with QoS 2
		p.Headers["x-millrace-mqtt"] = originalHeader(2, "")
	}
	if a.has(prioritized) {
		p.Priority = pick[uint8](a.run, 0, 2, 7)
	}
	if a.has(expiring) && a.oneIn(4) {
		p.Expiration = "5"
	}
	delay := pick[int64](a.run, 0, 0, 10, day)
	if a.has(streamed) { // a stream cannot delay a message
		delay = 0
	}
	if a.sent = append(a.sent, label(string(p.Body))); !a.has(scheduling) || delay < day {
		a.due = append(a.due, label(string(p.Body)))
	}
	if a.has(scheduling) && delay > 0 {
		if a.oneIn(2) {
			p.Headers["x-opt-delivery-delay"] = delay
		} else {
			p.Headers["x-opt-delivery-time"] = time.Now().UnixMilli() + delay
		}
	}
	if a.has(delayedRouting) {
		p.Headers["x-delay"] = pick(a.run, 0, 5, 50)
	}
	if a.has(uniqueIDs) {
		p.Headers["x-producer"], p.Headers["x-sequence"] = a.id, a.messages
	}
	if (a.has(uniqueIDs) || a.has(uniqueHeaders)) && a.oneIn(4) {
		p.MessageId, p.Headers["x-deduplication-header"], keys = a.id, a.id, []string{a.id}
	}
	return p, keys
}

func (a *app) publishSome() {
	a.sendSome()
	a.awaitConfirms()
}

func (a *app) sendSome() {
	for range 5 {
		p, keys := a.newMessage()
		name, host, exchange := label(string(p.Body)), nearHost, a.id
		if a.has(federated) && a.oneIn(2) {
			host, exchange = farHost, ""
		} else if a.has(transactional) && a.oneIn(2) {
			p.Headers[transactionHeader] = name
		} else if a.has(fedByExchange) {
			host = farHost
		}
		confirm, err := a.in(host).PublishWithDeferredConfirm(exchange, a.queue, false, false, p)
		a.must(err)
		a.awaits = append(a.awaits, func() {
			if !confirm.Wait() {
				a.expect("a nack without a length limit", !a.has(limited), false)
				return
			}
			a.ledger.Confirm(name, keys...)
			if p.Headers[transactionHeader] != nil {
				a.open = append(a.open, name)
			}
		})
	}
}

func (a *app) awaitConfirms() {
	for _, await := range a.awaits {
		await()
	}
	a.awaits = nil
}

// decide ends all open transactions but the newest.
func (a *app) decide() {
	for ; len(a.open) > 1; a.open = a.open[1:] {
		decision := pick(a.run, "commit", "commit", "rollback")
		if decision == "rollback" {
			a.ledger.Ask(nearHost, "*", conservation.Rollback, a.open[0])
		}
		a.sendDecision(a.in(nearHost), a.open[0], decision)
	}
}

func (a *app) sendDecision(ch *amqp.Channel, id, decision string) {
	p := amqp.Publishing{Headers: amqp.Table{transactionHeader: id}}
	confirm, err := ch.PublishWithDeferredConfirm("amq.transaction", decision, false, false, p)
	a.must(err)
	a.expect("confirm of the decision", confirm.Wait(), true)
}

// reschedule acks a job and publishes its next run with the same key, in one transaction.
func (a *app) reschedule() {
	ch := a.beginTransaction(&model.Host{Name: nearHost}, nil)
	job, found, err := ch.Get(a.queue, false)
	if a.refusal(err, amqp.ResourceLocked) != "" || !found { // a single active consumer rules basic.get out
		return
	}
	next, _ := a.newMessage()
	key := fmt.Sprint(job.Headers["x-deduplication-header"])
	next.MessageId, next.Headers["x-deduplication-header"] = "", key
	a.ledger.Consume(label(string(job.Body)))
	a.must(job.Ack(false))
	a.must(ch.Publish("", a.queue, false, false, next))
	if a.refusal(ch.TxCommit(), amqp.PreconditionFailed) != "" { // the queue is full
		return
	}
	if key == a.id || a.has(shovelled) || a.has(federated) || a.has(undoing) || a.has(seeking) { // another message may have the key
		a.ledger.Confirm(label(string(next.Body)), key)
	} else {
		a.ledger.Confirm(label(string(next.Body)))
	}
}

// operate runs an operator's commands. The broker may refuse them, for example on a stream.
func (a *app) operate() {
	queue := path("queues", nearHost, a.queue)
	if a.has(retrying) || a.has(scheduling) || a.has(delayedRequeue) {
		state := pick(a.run, model.Scheduled, model.Retrying, model.Parked)
		a.request("POST", queue+"/waiting/"+pick(a.run, "release", "release", "release", "cancel"), object{"all": true, "state": state}, nil)
		if state == model.Scheduled {
			a.due = slices.Clone(a.sent)
		}
	}
	if a.has(moving) {
		a.request("POST", queue+"/move", object{"count": 3, "to_queue": a.sideQueue()}, nil)
		a.request("POST", path("queues", nearHost, a.sideQueue(), "move"), object{"count": 2, "to_queue": a.queue}, nil)
	}
	if a.has(republishing) {
		a.republish()
	}
	if a.has(seeking) && !a.isStream() {
		a.seek()
	}
	if a.has(undoing) {
		a.removeAndUndo()
	}
}

// republish publishes the queue's first message again, as it is or with a new body.
func (a *app) republish() {
	var first []browsed
	a.call("POST", path("queues", nearHost, a.queue, "get"), object{"count": 1, "encoding": "auto", "ackmode": "browse"}, &first)
	if len(first) == 0 {
		return
	}
	request, name := object{"record": first[0].Record, "routing_key": a.queue}, label(first[0].Payload)
	if a.oneIn(2) {
		a.messages++
		name = fmt.Sprint(a.id, "-", a.messages)
		a.sent, a.due = append(a.sent, name), append(a.due, name)
		request["payload"], request["payload_encoding"], request["remove_properties"] = name, "string", []string{"message_id"}
		request["remove_headers"] = []string{transactionHeader, "x-sequence", "x-deduplication-header"}
	}
	switch refusal := a.request("POST", path("exchanges", nearHost, "amq.default", "republish"), request, nil); {
	case refusal != "":
		a.expectAccepted(refusal, !a.has(limited))
	case request["payload"] != nil:
		a.ledger.Confirm(name)
	default:
		a.ledger.Republish(name)
	}
}

// removeAndUndo asks the ledger for no purge or deletion, so the undo must restore every message that it does not report as skipped.
func (a *app) removeAndUndo() {
	queue, kind := path("queues", nearHost, a.queue), pick(a.run, model.Purge, model.Deletion, model.Rejection)
	if kind == model.Deletion && (a.has(federated) || a.has(overMQTT) || a.has(delayedRouting) || a.has(fedByExchange)) {
		kind = model.Purge // a link would declare the queue again, a session would end, and messages on their way would have no route
	}
	switch kind {
	case model.Purge:
		_, _ = a.tryRequest("DELETE", queue+"/contents", "") // a stream refuses
	case model.Deletion:
		_, err := a.tryRequest("DELETE", queue, "")
		a.must(err)
	default:
		a.ledger.Ask(nearHost, a.sideQueue(), conservation.Undo)
	}
	answer, err := a.tryRequest("POST", path("undo", nearHost), fmt.Sprintf(`{"queue": %q, "kind": %q}`, a.queue, kind))
	var skipped forecast
	if err == nil {
		a.must(json.Unmarshal(answer, &skipped))
	} else if kind == model.Deletion {
		a.must(err)
	}
	// Messages that arrive meanwhile, or that were not ready before, can take the room or the key of others.
	if kind != model.Rejection && (a.has(limited) || a.has(lastValue)) && (err != nil || skipped.OverLimit+skipped.Replaced > 0) {
		a.ledger.Ask(nearHost, a.queue, map[model.LossKind]conservation.Fate{model.Purge: conservation.Purge, model.Deletion: conservation.Deletion}[kind])
	}
}

// seek rewinds the queue, or skips to the present. Neither asks for the removal of tomorrow's messages.
func (a *app) seek() {
	to := time.Now()
	if len(a.due) > 0 && a.oneIn(2) {
		a.ledger.Ask(nearHost, a.queue, conservation.Seek, a.due...)
	} else {
		to = to.Add(-time.Hour)
	}
	_, err := a.tryRequest("POST", path("queues", nearHost, a.queue, "seek"), fmt.Sprintf(`{"to": %q}`, to.Format(time.RFC3339Nano)))
	if !a.has(limited) { // a rewind is refused unless the messages fit
		a.must(err)
	}
}
