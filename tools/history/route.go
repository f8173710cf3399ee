package history

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
)

// Route explains where a message would go if it were published now: the bindings that match, and the exchanges on its way. The queues in
// the record of a publish can differ, because of a random exchange, a full queue or a dead-letter cycle. An error is router.NoExchange,
// or describes a malformed header.
func (t *Topology) Route(host uint32, exchange, key []byte, header *amqp.Header) (router.Explanation[*Queue], error) {
	return t.route(host, exchange, &message.Message{Keys: amqp.MakeKeys(string(exchange), string(key)), Header: *header})
}

// RouteMessage is Route for a whole message, whose body and flags may matter too.
func (t *Topology) RouteMessage(host uint32, keys amqp.Keys, rawHeader, body []byte, flags segment.Flags) (router.Explanation[*Queue], error) {
	return t.routeStored(host, keys.Exchange(), &segment.Publish{Keys: keys, Header: rawHeader, Body: body}, flags, 0)
}

func (t *Topology) routeStored(host uint32, exchange []byte, p *segment.Publish, flags segment.Flags, now int64) (router.Explanation[*Queue], error) {
	header, err := amqp.ParseHeader(p.Header)
	if err != nil {
		return router.Explanation[*Queue]{}, err
	}
	return t.route(host, exchange, &message.Message{Keys: p.Keys, Header: header, Body: [][]byte{p.Body}, Flags: flags, Time: now})
}

// route starts at exchange, which for a forwarded message is not the exchange in its keys.
func (t *Topology) route(host uint32, exchange []byte, m *message.Message) (router.Explanation[*Queue], error) {
	v := t.hosts[host]
	if v == nil {
		return router.Explanation[*Queue]{}, fmt.Errorf("virtual host %d not found", host)
	}
	routed := new(message.Inquiry).About(m)
	routed.Exchange = exchange
	return v.router.Explain(routed)
}

var errNotRouted = errors.New("an exchange replayed it from its history to a new binding")

// Explain is Route for a record of the log. The explanation is empty if the message was [MovedDirectly].
func (t *Topology) Explain(r segment.Record) (router.Explanation[*Queue], error) {
	p, err := r.Publish()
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
	return t.routeStored(r.VHost(), exchange, &p, r.Flags(), r.Time())
}

// MovedDirectly reports whether a record is of a message that a move or a replay put into a queue without routing it.
func MovedDirectly(r segment.Record) bool {
	p, err := r.Publish()
	return err == nil && r.Flags()&segment.FlagMoved != 0 && len(amqp.Keys(p.Keys).Exchange()) == 0
}
