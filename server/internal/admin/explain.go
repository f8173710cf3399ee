package admin

import (
	"encoding/json"
	"fmt"
	"net/url"
	"strings"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// explainRoute tells where a message would go, and through which bindings. Nothing is published.
func explainRoute(r *request) (any, error) {
	host, x, err := r.exchange()
	if err != nil {
		return nil, err
	}
	query := r.URL.Query()
	p, err := queriedProperties(query)
	if err != nil {
		return nil, err
	}
	key, payload := query.Get("routing_key"), []byte(query.Get("payload"))
	if len(key) > longestName {
		return nil, badRequest(fmt.Sprintf("routing_key is longer than %d bytes", longestName))
	}
	header, err := amqp.ParseHeader(amqp.AppendHeader(nil, uint64(len(payload)), &p))
	if err != nil {
		return nil, badRequest(err.Error())
	}
	var inquiry state.Inquiry
	inquiry.Subject = &message.Message{Keys: amqp.MakeKeys(x.Name, key), Header: header, Body: [][]byte{payload}}
	inquiry.Init()
	inquiry.Message.Exchange, inquiry.Message.Key, inquiry.Message.Delayed = []byte(x.Name), []byte(key), inquiry.Delayed
	inquiry.Message.ExtraKeys = r.topicKeys(x.Name, key)
	if topic := inquiry.Subject.HeaderTopic(); topic != nil && r.isMQTTExchange(x.Name) {
		inquiry.Message.ExtraKeys = [][]byte{[]byte(message.BindingKey(string(topic)))}
	}
	taken, reached, err := host.Explain(&inquiry)
	if err != nil {
		return nil, err
	}
	steps := make([]object, len(taken))
	for i := range taken {
		steps[i] = r.step(&taken[i])
	}
	queues := make([]string, len(reached))
	for i, q := range reached {
		queues[i] = q.Name
	}
	return object{"routed": len(queues) > 0, "queues": queues, "steps": steps}, nil
}

// queriedProperties reads the parameters properties and headers. The latter replaces any headers in the former.
func queriedProperties(query url.Values) (p amqp.Properties, err error) {
	b := body{fields: object{}}
	for _, name := range []string{"properties", "headers"} {
		if text := query.Get(name); text != "" {
			fields := object{}
			decoder := json.NewDecoder(strings.NewReader(text))
			decoder.UseNumber()
			if err := decoder.Decode(&fields); err != nil {
				return p, badRequest(name + " must be a JSON object: " + err.Error())
			}
			b.fields[name] = fields
		}
	}
	if p = b.properties(); b.fault != nil {
		return p, b.fault
	}
	if fields, ok := b.fields["headers"].(object); ok {
		if p.Headers, err = tableOf("headers", fields, 0); err != nil {
			return p, badRequest(err.Error())
		}
	}
	return p, nil
}

// step is what one exchange does with the message.
func (r *request) step(s *router.Step) object {
	matched := make([]object, len(s.Matched))
	for i := range s.Matched {
		matched[i] = bindingColumns.object(r, &binding{s.Matched[i], r.names["vhost"]}, nil)
	}
	o := object{"exchange": s.Exchange.Name, "type": s.Exchange.Type, "from": s.From, "matched": matched}
	for name, holds := range map[string]bool{"chance": s.Chance, "held": s.Held, "remembered": s.Remembered, "missing": s.Missing} {
		if holds {
			o[name] = true
		}
	}
	if s.Alternate != "" {
		o["alternate"] = s.Alternate
	}
	return o
}

// showDestinations returns the message rate from an exchange to each queue. Counting starts on request, so the first
// answer has none.
func showDestinations(r *request) (any, error) {
	h, x, err := r.exchange()
	if err != nil {
		return nil, err
	}
	vh := h.Leader().(*broker.VHost)
	now, before, span := vh.Destinations(x.Name)
	queues := object{}
	for q, n := range now.To {
		if rate := monitor.Rate(n, before.To[q], span); rate > 0 {
			queues[q.Name] = rate
		}
	}
	return object{"queues": queues, "unroutable": monitor.Rate(now.Nowhere, before.Nowhere, span)}, nil
}
