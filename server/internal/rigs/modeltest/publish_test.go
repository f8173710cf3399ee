package modeltest

import (
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// message makes a message for an exchange that exists.
func (r *run) message(h *model.Host) model.Message {
	m := model.Message{Body: r.body(), Persistent: !r.chooseTransient(5), Priority: pick(r, 0, 0, 0, 2, 7), Color: pick(r, colors...), Expires: r.oneIn(25)}
	if m.Group = pick(r, groups...); r.oneIn(10) {
		m.Schedule = pick(r, schedules...)
	}
	if m.Identity = r.identity(); m.Schedule != "" {
		m.ID = "" // it has an id of its own
	}
	choices := queueNames
	if r.oneIn(2) {
		m.Exchange, choices = r.exchange(h), routingKeys
	}
	if m.Key = pick(r, choices...); r.oneIn(8) {
		m.CC = pick(r, choices...)
	}
	return m
}

func describeNew(m *model.Message) string {
	text := describe(m) + describeIdentity(m.Identity)
	if m.Schedule != "" {
		text += " due " + string(m.Schedule)
	}
	if m.Expires {
		text += " that expires at once"
	}
	return text
}

func publishing(m *model.Message) amqp.Publishing {
	p := amqp.Publishing{Body: []byte(m.Body), DeliveryMode: amqp.Transient, Priority: uint8(m.Priority), Headers: amqp.Table{}}
	if m.Persistent {
		p.DeliveryMode = amqp.Persistent
	}
	if m.Expires {
		p.Expiration = "1"
	}
	if m.Color != "" {
		p.Headers["color"] = m.Color
	}
	if m.CC != "" {
		p.Headers["CC"] = []any{m.CC}
	}
	addWorkHeaders(&p, m)
	addIdentity(&p, m.Identity)
	return p
}

func publish(r *run) {
	h := r.host()
	r.publish(h, r.message(h))
}

func (r *run) publish(h *model.Host, m model.Message) {
	want := h.Publish(m)
	r.plan("%s: publish %s", h.Name, describeNew(&m))
	r.publishConfirmed(r.connection(h), &m, want)
}

func (r *run) publishConfirmed(c *connection, m *model.Message, want model.Outcome) {
	r.sendConfirmed(c, m, publishing(m), want)
}

func (r *run) sendConfirmed(c *connection, m *model.Message, p amqp.Publishing, want model.Outcome) {
	confirm, err := r.channelOf(c).PublishWithDeferredConfirm(m.Exchange, m.Key, true, false, p)
	r.must(err)
	r.expect("nack", !confirm.Wait(), want.Refused)
	r.confirmedIf(confirm.Acked() && len(c.returns) == 0 && m.Key != fillerQueue, *m)
	r.expect("routed", len(c.returns) == 0, want.Routed) // PUB-05: a return comes before its confirm
	if !want.Routed {
		r.expect("returned message", label(string((<-c.returns).Body)), label(m.Body))
	}
}

func transact(r *run) {
	h, commits := r.host(), !r.oneIn(6)
	messages, texts := make([]model.Message, pick(r, 2, 4, 7)), []string{}
	for i := range messages {
		messages[i] = r.message(h)
		texts = append(texts, describeNew(&messages[i]))
	}
	accepted := commits && h.Commit(messages)
	if !commits {
		h.RollBack(messages)
	}
	r.plan("%s: transaction, commit %v: %s", h.Name, commits, strings.Join(texts, "; "))
	ch := r.beginTransaction(h, messages)
	if commits {
		r.expectAccepted(r.refusal(ch.TxCommit(), amqp.PreconditionFailed), accepted)
		r.acceptedIf(accepted, h, messages...)
	} else {
		r.must(ch.TxRollback())
	}
	if accepted || !commits {
		r.must(ch.Close())
	}
}

func (r *run) beginTransaction(h *model.Host, messages []model.Message) *amqp.Channel {
	ch := r.newChannel(r.connection(h))
	r.must(ch.Tx())
	for _, m := range messages {
		r.must(ch.Publish(m.Exchange, m.Key, false, false, publishing(&m)))
	}
	return ch
}
