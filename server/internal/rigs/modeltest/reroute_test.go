package modeltest

import (
	"cmp"
	"slices"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// tagProperties returns a user property "tag" for each of some values. AMQP 0-9-1 can show only the first.
func tagProperties(tags string) (p mqtt.Properties) {
	for _, tag := range strings.FieldsFunc(tags, func(c rune) bool { return c == ',' }) {
		p = p.AppendPair([]byte("tag"), []byte(tag))
	}
	return p
}

// tagsOf is the reverse of tagProperties.
func tagsOf(properties mqtt.Properties) string {
	var tags []string
	for p := range properties.All() {
		if p.ID == mqtt.UserProperty && string(p.Text) == "tag" {
			tags = append(tags, string(p.Value))
		}
	}
	return strings.Join(tags, ",")
}

// originalHeader is the value of x-millrace-mqtt, as docs/spec/format.md describes it.
func originalHeader(qos int, tags string) []byte {
	return append([]byte{byte(qos)}, tagProperties(tags)...)
}

func publishCarried(r *run) { r.publishCarried(r.host(), pick(r, topics...)) }

// publishCarried publishes an MQTT message over AMQP 0-9-1, as a replay or a bridge does. On its way, something may have edited a
// header or spoilt x-millrace-mqtt.
func (r *run) publishCarried(h *model.Host, topic string) {
	m := model.FromTopic(topic, pick(r, 0, 1, 2, 2), r.body())
	m.Tags = "x,y"
	p, original := publishing(&m), originalHeader(m.QoS, m.Tags)
	p.Headers["x-mqtt-topic"], p.Headers["tag"] = topic, "x"
	change := pick(r, "intact", "intact", "intact", "with another tag", "cut short", "made transient")
	switch change {
	case "with another tag":
		p.Headers["tag"], m.Tags = "z", "z"
	case "cut short":
		original, m.Tags, m.QoS = original[:len(original)-1], "x", min(m.QoS, 1)
	case "made transient":
		p.DeliveryMode, m.Persistent, m.QoS = amqp.Transient, false, 0
	}
	p.Headers["x-millrace-mqtt"] = original
	want := h.Publish(m)
	r.plan("%s: publish %s to %s with x-millrace-mqtt %v, %s", h.Name, label(m.Body), topic, original, change)
	r.sendConfirmed(r.connection(h), &m, p, want)
}

// rerouteMQTT takes an MQTT message through a queue, and from there to a subscriber of all topics.
func rerouteMQTT(r *run) {
	h := r.host()
	id := pickIf(r, clientIDs, func(id string) bool { return !isWorker(id) })
	if s := h.Sessions[id]; s == nil || s.Connection == nil {
		r.connect(h, id)
		r.check()
	}
	s := h.Sessions[id]
	r.subscribeTo(h, s, "#", 2)
	r.check()
	d := model.Declaration{Name: r.freeName(h), Durable: true, Arguments: model.Table{"x-dead-letter-exchange": model.TopicExchange}}
	if !r.oneIn(3) {
		d.Arguments["x-dead-letter-routing-key"] = pick(r, routingKeys...)
	}
	q := r.declareAs(h, d)
	r.check()
	topic := pick(r, "v1.0/b", "v1.0/b", "a/b")
	b := model.Binding{Source: model.TopicExchange, Destination: q.Name, Key: pick(r, "*.b", "#.b")}
	r.bind(h, b)
	r.check()
	if r.oneIn(3) {
		r.publishCarried(h, topic)
	} else {
		r.publishMQTT(h, s, topic)
	}
	r.check()
	r.unbind(h, b)
	r.check()
	r.skipUnless(len(q.Ready()) > 0)
	pick(r, r.rejectBatch, r.moveToTopic, r.republish)(h, q)
}

func (r *run) moveToTopic(h *model.Host, q *model.Queue) {
	r.moveTo(h, q, r.toExchange(model.TopicExchange))
}

func republish(r *run) {
	r.republish(r.queue(func(q *model.Queue) bool { return !q.Exclusive && len(q.Visible()) > 0 }))
}

// republish publishes a message of a queue again, as the console's "Publish again" does: as it is, with another key, or edited.
func (r *run) republish(h *model.Host, q *model.Queue) {
	at := r.rand.IntN(len(q.Visible()))
	original, again := q.Visible()[at].Message, model.Republication{Exchange: r.exchange(h)}
	request, choices := object{}, routingKeys
	if original.Topic != "" && !r.oneIn(4) {
		again.Exchange = model.TopicExchange
	} else if r.oneIn(2) {
		again.Exchange, choices = "", queueNames
	}
	if r.oneIn(2) {
		again.Key = pick(r, choices...)
		request["routing_key"] = again.Key
	}
	if r.oneIn(3) {
		again.Body = r.body()
		request["payload"], request["payload_encoding"] = again.Body, "string"
		if r.oneIn(2) {
			again.Color = pick(r, "red", "blue")
			request["properties"] = object{"headers": object{"color": again.Color}}
		}
	}
	if original.Bundled {
		offset, known := r.offsetOf(q, slices.IndexFunc(q.Entries, func(e model.Entry) bool { return e.Message == original }))
		r.skipUnless(known)
		request["offset"] = offset
	}
	r.skipUnless(!mayBeCold(q))
	m, want := h.Republish(original, again)
	r.plan("%s: republish %s of %s as %s", h.Name, label(original.Body), q.Name, describeNew(&m))
	messages, refusal := r.browse(model.QueueName{Host: h.Name, Queue: q.Name}, q)
	r.expectAccepted(refusal, true)
	request["record"] = messages[at].Record
	var reply struct{ Routed bool }
	exchange := cmp.Or(again.Exchange, "amq.default")
	r.expectAccepted(r.request("POST", path("exchanges", h.Name, exchange, "republish"), request, &reply), !want.Refused)
	if want.Refused {
		return
	}
	r.expect("routed", reply.Routed, want.Routed)
	if again.Body != "" {
		r.confirmedIf(want.Routed, m)
	} else if want.Stored {
		r.noteRepublished(m.Body)
	}
}
