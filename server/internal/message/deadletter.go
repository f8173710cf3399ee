package message

import (
	"maps"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
)

// headerDeaths is the header that tells of a message's deaths, the newest first.
const headerDeaths = "x-death"

// Rejected is the cause of death that a client has decided upon.
const Rejected = "rejected"

// Destination is where a queue sends its dead messages.
type Destination struct {
	Exchange string
	Key      string // in place of the message's own, if KeySet
	KeySet   bool
}

// DeadLetter is a dead message as it is published again.
type DeadLetter struct {
	Message Message
	headers amqp.Table
	Copies  [][]byte // further routing keys, first the visible ones
	visible int
	cause   string
}

// NewDeadLetter makes the message that one becomes which dies in a queue of that name (DLX-02 to DLX-07).
// What it says is borrowed from the dead one.
func NewDeadLetter(dead *Message, name, cause string, to Destination, now time.Time) (*DeadLetter, error) {
	header := dead.Header
	letter := &DeadLetter{headers: amqp.Table{}, cause: cause}
	if raw, ok := header.Headers(); ok {
		var err error
		if letter.headers, err = raw.Decode(); err != nil {
			return nil, err
		}
		if letter.Copies, letter.visible, err = Copies(&header); err != nil || dead.Flags&segment.FlagNative != 0 { // see RoutedCopies
			letter.Copies, letter.visible = nil, 0
		}
	}
	if dead.Flags&segment.FlagDeadLettered == 0 {
		delete(letter.headers, headerDeaths) // a publisher's own means nothing (DLX-09)
	}
	letter.bury(dead.Keys, &header, name)
	key := string(dead.Keys.RoutingKey())
	if to.KeySet {
		key = to.Key
		letter.Copies = nil
	}
	if _, from010 := hasNative010(&header, dead.Flags); to.KeySet && !from010 {
		delete(letter.headers, HeaderCopies) // DLX-03
		delete(letter.headers, HeaderBlindCopies)
	}
	header, err := amqp.ParseHeader(header.AppendWithHeaders(nil, letter.encoded()))
	if err != nil {
		return nil, err
	}
	if header.Has(amqp.PropertyExpiration) {
		if header, err = amqp.ParseHeader(header.AppendWithout(nil, amqp.PropertyExpiration)); err != nil {
			return nil, err
		}
	}
	letter.Message = Message{
		Keys: amqp.MakeKeys(to.Exchange, key), Header: header, Body: dead.Body, Link: segment.Link{Original: dead.Link.Original},
		Time: now.UnixMilli(), Expiration: -1, Flags: segment.FlagDeadLettered | dead.Flags&hidden,
	}
	return letter, nil
}

// bury writes the death into the headers (DLX-05 to DLX-07). When it was is a time of day there, not the broker's time.
func (l *DeadLetter) bury(keys amqp.Keys, header *amqp.Header, name string) {
	cause, exchange := l.cause, string(keys.Exchange())
	deaths, _ := l.headers[headerDeaths].([]any)
	entry := amqp.Table{
		"count": int64(1), "reason": cause, "queue": name, "time": amqp.Timestamp(time.Now().Unix()), "exchange": exchange,
	}
	routing := []any{string(keys.RoutingKey())}
	for _, copied := range l.Copies[:l.visible] {
		routing = append(routing, string(copied))
	}
	entry["routing-keys"] = routing
	if header.Has(amqp.PropertyExpiration) {
		entry["original-expiration"] = string(header.Expiration())
	}
	rest := make([]any, 0, len(deaths)+1)
	for _, one := range deaths {
		known, ok := one.(amqp.Table)
		if ok && known["queue"] == name && known["reason"] == cause {
			count, _ := amqp.Int(known["count"])
			entry = maps.Clone(known)
			entry["count"] = count + 1
			continue
		}
		rest = append(rest, one)
	}
	l.headers[headerDeaths] = append([]any{entry}, rest...)
	for what, value := range map[string]string{"reason": cause, "queue": name, "exchange": exchange} {
		if _, ok := l.headers["x-first-death-"+what]; !ok || len(deaths) == 0 { // a publisher's own means nothing
			l.headers["x-first-death-"+what] = value
		}
		l.headers["x-last-death-"+what] = value
	}
}

// deathFields are what an entry of x-death holds, in the order in which RabbitMQ writes it (DLX-06). Programs should look for
// names, but some take what stands where.
var deathFields = []string{"count", "reason", "queue", "time", "exchange", "routing-keys", "original-expiration"}

// encoded is the headers as they are published.
func (l *DeadLetter) encoded() amqp.RawTable {
	headers := maps.Clone(l.headers)
	deaths, _ := headers[headerDeaths].([]any)
	ordered := make([]any, len(deaths))
	for i, one := range deaths {
		ordered[i] = one
		if death, ok := one.(amqp.Table); ok {
			var entry amqp.RawTable
			for _, name := range deathFields {
				if value, ok := death[name]; ok {
					entry = amqp.AppendField(entry, name, value)
				}
			}
			ordered[i] = entry
		}
	}
	headers[headerDeaths] = ordered
	return headers.Raw()
}

// InCircle reports whether the message died in that queue before, without a client's rejection being part
// of the circle (DLX-08).
func (l *DeadLetter) InCircle(queue string) bool {
	if l.cause == Rejected {
		return false
	}
	deaths, _ := l.headers[headerDeaths].([]any)
	return circle(deaths, queue)
}

// InCircle is [DeadLetter.InCircle] for a message as it is stored. It is false for all but dead letters.
func (m *Message) InCircle(queue string) bool {
	if m.Flags&segment.FlagDeadLettered == 0 {
		return false
	}
	raw, _ := m.Header.Headers()
	headers, _ := raw.Decode() // the broker has encoded them
	deaths, _ := headers[headerDeaths].([]any)
	return circle(deaths, queue)
}

func circle(deaths []any, queueName string) bool {
	for _, one := range deaths {
		death, _ := one.(amqp.Table)
		if death["reason"] == Rejected {
			return false
		}
		if death["queue"] == queueName {
			return true
		}
	}
	return false
}

// DeathReason is why a dead letter died last, as its x-death header says; empty if that does not tell.
func DeathReason(h *amqp.Header) string {
	headers, _ := h.Headers()
	value, _, _ := headers.Lookup("x-death")
	deaths, ok := value.Array()
	if !ok || !deaths.Next() {
		return ""
	}
	last, _ := deaths.Value().Table()
	reason, _, _ := last.Lookup("reason")
	return string(reason.Data)
}
