package history

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/millrace-mq/millrace/internal/message/msgfield"
	"github.com/millrace-mq/millrace/internal/message/routingkey"
	"github.com/millrace-mq/millrace/internal/message/trail"
	"github.com/millrace-mq/millrace/internal/selector"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
)

// Route explains where a message goes as of now that is published in a virtual host: the bindings that match, the
// exchanges on its way. The record of a publish says where it went; the two differ where chance decides, where queues
// were full, and where a dead letter would have gone round in a circle. An error is router.NoExchange, or says what of
// the header cannot be decoded.
func (t *Topology) Route(host uint32, exchange, key []byte, header *amqp.Header) (router.Explanation[*Queue], error) {
	return t.route(host, exchange, amqp.MakeKeys(string(exchange), string(key)), header, 0, nil, 0)
}

// RouteMessage is Route for a whole message, whose body and flags may matter too.
func (t *Topology) RouteMessage(host uint32, keys amqp.Keys, rawHeader, body []byte, flags segment.Flags) (router.Explanation[*Queue], error) {
	header, err := amqp.ParseHeader(rawHeader)
	if err != nil {
		return router.Explanation[*Queue]{}, err
	}
	return t.route(host, keys.Exchange(), keys, &header, flags, body, 0)
}

// route explains the way from exchange on, which for a forwarded message is not the exchange in its keys.
func (t *Topology) route(host uint32, exchange []byte, keys amqp.Keys, header *amqp.Header, flags segment.Flags, body []byte, now int64) (router.Explanation[*Queue], error) {
	v := t.hosts[host]
	if v == nil {
		return router.Explanation[*Queue]{}, fmt.Errorf("virtual host %d not found", host)
	}
	table, _ := header.Headers()
	key := keys.RoutingKey()
	m := router.Message{Exchange: exchange, Key: key, ExtraKeys: routingkey.Further(header, flags, key)}
	m.Headers = func() (map[string]any, error) {
		headers, err := table.Decode()
		return headers.Normal(), err
	}
	m.Header = func(name string) ([]byte, bool, error) {
		value, ok, err := table.Lookup(name)
		return value.Data, ok, err
	}
	m.Property = func(name string) ([]byte, bool) { return property(header, name) }
	m.Trail = func(cluster, vhost string) (int, bool) { return trail.Check(table, cluster, vhost) }
	m.Content = func() selector.Message {
		fields := msgfield.New(keys, header, flags, body)
		fields.Now = now
		return fields
	}
	m.Delayed = func() (bool, error) {
		value, ok, err := table.Lookup("x-delay")
		if !ok || err != nil {
			return false, err
		}
		number, err := value.Decode()
		_, delayed := router.Delay(number)
		return delayed, err
	}
	return v.router.Explain(&m)
}

var errNotRouted = errors.New("an exchange replayed it from its history to a new binding")

// Explain is Route for a record of the log. The explanation is empty if the message was [MovedDirectly].
func (t *Topology) Explain(r segment.Record) (router.Explanation[*Queue], error) {
	p, err := r.Publish()
	if err != nil {
		return router.Explanation[*Queue]{}, err
	}
	header, err := amqp.ParseHeader(p.Header)
	if err != nil {
		return router.Explanation[*Queue]{}, err
	}
	exchange := amqp.Keys(p.Keys).Exchange()
	if r.Flags()&segment.FlagForwarded != 0 {
		link, err := p.Link()
		if err != nil || link.Exchange == "" { // it went straight to a queue
			return router.Explanation[*Queue]{}, cmp.Or(err, errNotRouted)
		}
		exchange = []byte(link.Exchange)
	} else if MovedDirectly(r) {
		return router.Explanation[*Queue]{}, nil
	}
	return t.route(r.VHost(), exchange, amqp.Keys(p.Keys), &header, r.Flags(), p.Body, r.Time())
}

// MovedDirectly reports whether a record is of a message that a move or a replay put into a queue without routing it.
func MovedDirectly(r segment.Record) bool {
	p, err := r.Publish()
	return err == nil && r.Flags()&segment.FlagMoved != 0 && len(amqp.Keys(p.Keys).Exchange()) == 0
}

// property finds one for an exchange that hashes it.
func property(h *amqp.Header, name string) ([]byte, bool) {
	switch name {
	case "correlation_id":
		return h.Shortstr(amqp.PropertyCorrelationID), h.Has(amqp.PropertyCorrelationID)
	case "message_id":
		return h.Shortstr(amqp.PropertyMessageID), h.Has(amqp.PropertyMessageID)
	case "timestamp":
		t, ok := h.Timestamp()
		return binary.BigEndian.AppendUint64(nil, uint64(t)), ok
	}
	return nil, false
}
