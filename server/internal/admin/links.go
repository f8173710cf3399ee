package admin

import (
	"fmt"

	"github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// listSessions shows the sessions of an AMQP 1.0 connection with their links (A1-SET-21).
func listSessions(r *request) (any, error) {
	c, err := r.connection()
	if err != nil {
		return nil, err
	}
	sessions, ok := c.Links()
	if !ok {
		return nil, badRequest("connection does not use AMQP 1.0")
	}
	return listing[broker.SessionLinks]{sessions, sessionColumns, func(s *broker.SessionLinks) string { return fmt.Sprint(s.Channel) }}, nil
}

var sessionColumns = columns[broker.SessionLinks]{
	"channel_number":                func(_ *request, s *broker.SessionLinks) any { return s.Channel },
	"handle_max":                    func(_ *request, s *broker.SessionLinks) any { return s.HandleMax },
	"next_incoming_id":              func(_ *request, s *broker.SessionLinks) any { return s.NextIncomingID },
	"incoming_window":               func(_ *request, s *broker.SessionLinks) any { return s.IncomingWindow },
	"next_outgoing_id":              func(_ *request, s *broker.SessionLinks) any { return s.NextOutgoingID },
	"remote_incoming_window":        func(_ *request, s *broker.SessionLinks) any { return s.RemoteIncomingWindow },
	"remote_outgoing_window":        func(_ *request, s *broker.SessionLinks) any { return s.RemoteOutgoingWindow },
	"outgoing_unsettled_deliveries": func(_ *request, s *broker.SessionLinks) any { return s.Unsettled },
	"incoming_links":                func(_ *request, s *broker.SessionLinks) any { return linkObjects(s.Incoming, addIncoming) },
	"outgoing_links":                func(_ *request, s *broker.SessionLinks) any { return linkObjects(s.Outgoing, addOutgoing) },
}

// linkObjects describes links. add adds the fields that depend on their direction.
func linkObjects(links []broker.Link, add func(object, *broker.Link)) []object {
	all := make([]object, len(links))
	for i, l := range links {
		all[i] = object{
			"handle": l.Handle, "link_name": l.Name, "max_message_size": l.MaxMessageSize, "delivery_count": l.DeliveryCount, "credit": l.Credit,
		}
		if l.MaxMessageSize == 0 {
			all[i]["max_message_size"] = "unlimited"
		}
		add(all[i], &l)
	}
	return all
}

func addIncoming(o object, l *broker.Link) {
	o["target_address"], o["snd_settle_mode"], o["unconfirmed_messages"] = orNull(l.Address), l.SenderSettleMode, l.Unconfirmed
}

func addOutgoing(o object, l *broker.Link) {
	filters := make([]object, len(l.Filters))
	for i, f := range l.Filters {
		filters[i] = object{"name": f.Name, "descriptor": plainAMQP1(f.Descriptor), "value": plainAMQP1(f.Value)}
	}
	o["source_address"], o["queue_name"], o["filter"] = orNull(l.Address), l.Queue, filters
	o["send_settled"], o["consumer_timeout"] = l.SenderSettleMode == "settled", l.TimedOut
}

// plainAMQP1 converts an AMQP 1.0 value for JSON. As in RabbitMQ, a map becomes a list of keys and values, since a key may have any type.
func plainAMQP1(v any) any {
	switch v := v.(type) {
	case amqp1.Map:
		entries := make([]object, len(v))
		for i, e := range v {
			entries[i] = object{"key": plainAMQP1(e.Key), "value": plainAMQP1(e.Value)}
		}
		return entries
	case amqp1.Array:
		return plainAMQP1(amqp1.List(v))
	case amqp1.List:
		items := make([]any, len(v))
		for i := range v {
			items[i] = plainAMQP1(v[i])
		}
		return items
	case amqp1.Described:
		return plainAMQP1(v.Value)
	case amqp1.Symbol:
		return plain(string(v))
	case amqp1.Char:
		return string(rune(v))
	case amqp1.UUID:
		return fmt.Sprintf("%x-%x-%x-%x-%x", v[:4], v[4:6], v[6:8], v[8:10], v[10:])
	case amqp1.Decimal:
		return fmt.Sprintf("%#x", []byte(v))
	}
	return plain(v)
}
