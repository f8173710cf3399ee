package message

import (
	"slices"

	"github.com/millrace-mq/millrace/internal/message/routingkey"
	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/message/xnative"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// Message is a message as a client or the broker publishes it.
type Message struct {
	// Keys holds the exchange and the routing key, and Header the payload of the content header frame. Both are logged as received.
	Keys   amqp.Keys
	Header amqp.Header
	// Body is the content, in the pieces it came in.
	Body [][]byte
	// Time is when it arrived, in milliseconds since 1970.
	Time int64

	// ExtraKeys are further routing keys, beside those that its headers name.
	ExtraKeys [][]byte
	// StateKey, unless empty, is the key under which the virtual host keeps the message as client state until another replaces it. The
	// header's native part must have the same key: see [Native]. An empty message removes the key; a tombstone must follow it in its batch.
	StateKey string
	// Link names the record that the message is a copy of; it is zero for a new message.
	Link segment.Link

	Expiration int64         // its own time to live in ms; negative for none
	Delay      int64         // how long an exchange holds it, in ms
	Due        int64         // the time before which queues do not deliver it, in ms; 0 if it is not scheduled
	Flags      segment.Flags // for the log

	// Sequenced says that the headers may name a producer: see [ProducerOf].
	Sequenced bool
	// Numbered says that a producer and a sequence number were sent outside the message, so it is deduplicated although it is moved.
	Numbered bool
	// Bridged says that a bridge has brought the message, which is deduplicated although it is moved.
	Bridged bool
	// Transactional says that the headers have a transaction's id: see [Message.Transaction].
	Transactional bool

	// Mandatory says that the sender gets the message back if it reaches no queue.
	Mandatory bool
	// Broadcast says that it is normal for the message to have no subscriber, as in MQTT. It is not logged.
	Broadcast bool
	// KeyMayBeTopic says that a person typed the routing key. On the MQTT exchange, a key with slashes then reaches all queues that the
	// MQTT topic would reach, not only those of MQTT subscribers.
	KeyMayBeTopic bool
}

// Size returns the size of the body in bytes.
func (m *Message) Size() (size int) {
	for _, piece := range m.Body {
		size += len(piece)
	}
	return size
}

// Clone returns a copy with its own Keys, Header and Body.
func (m *Message) Clone() *Message {
	c := *m
	c.Keys = slices.Clone(m.Keys)
	c.Header.Raw = slices.Clone(m.Header.Raw)
	c.Body = [][]byte{slices.Concat(m.Body...)}
	return &c
}

// Forward notes that the routing of a copy begins at an exchange other than the one in its keys. The empty name means that it goes straight
// to a queue.
func (m *Message) Forward(exchange string) {
	m.Flags |= segment.FlagForwarded
	m.Link.Exchange = exchange
}

// RoutedFrom returns the exchange at which the message's routing began.
func (m *Message) RoutedFrom() []byte {
	if m.Flags&segment.FlagForwarded != 0 {
		return []byte(m.Link.Exchange)
	}
	return m.Keys.Exchange()
}

// FurtherKeys returns the keys besides its routing key by which a stored message, or a copy of one, is routed.
func (m *Message) FurtherKeys() [][]byte {
	return routingkey.Further(&m.Header, m.Flags, m.Keys.RoutingKey())
}

// AsRouted is like [Stored], but returns the message as it was routed then, with the record's own link and due time.
func AsRouted(record segment.Record) (Message, error) {
	m, err := Stored(record)
	if err != nil {
		return m, err
	}
	stored, _ := record.Publish()
	m.Flags |= record.Flags() & segment.FlagForwarded
	m.Due = stored.Due()
	m.Link, err = stored.Link()
	return m, err
}

// Stored returns the message in a record. It borrows from the record. Its link names that record, so every caller that publishes it again
// logs a copy.
func Stored(record segment.Record) (Message, error) {
	stored, err := record.Publish()
	if err != nil {
		return Message{}, err
	}
	header, err := amqp.ParseHeader(stored.Header)
	if err != nil {
		return Message{}, err
	}
	return Message{
		Link: segment.Link{Original: record.LSN()},
		Keys: amqp.Keys(stored.Keys), Header: header, Body: [][]byte{stored.Body}, Time: record.Time(),
		Expiration: ExpirationOf(&header), Flags: record.Flags() & (segment.FlagDeadLettered | segment.FlagMoved | hidden),
	}, nil
}

// ScanHeaders makes the one pass over a new message's headers that every publish pays for. It sets Sequenced and Transactional, clears
// Due, and reports whether the message needs [Message.Schedule], and whether its CC and BCC headers must be read. That reading reports
// a malformed table. A message in the stored form of AMQP 1.0 or 0-10 is adopted: see [Message.Adopt].
func (m *Message) ScanHeaders() (scheduled, copies bool) {
	m.Due, m.Sequenced, m.Transactional = 0, false, false
	table, ok := m.Header.Headers()
	if !ok {
		return false, false
	}
	s, stored := table.Scan(), false
	for s.Next() {
		switch string(s.Key()) {
		case HeaderCopies, HeaderBlindCopies:
			copies = true
		case HeaderDeliveryTime, HeaderDeliveryDelay:
			scheduled = true
		case HeaderSequence:
			m.Sequenced = true
		case HeaderTransactionID:
			m.Transactional = !xnative.FromMQTT(&m.Header, m.Flags) // in MQTT it is an ordinary user property
		case sections.HeaderShown, headerNative:
			stored = true
		}
	}
	if stored {
		m.Adopt()
	}
	return scheduled, copies || s.Err() != nil
}

// Adopt makes a message that arrives in the stored form, from an archive or another broker, a message of AMQP 1.0 or 0-10 again. Other
// messages stay as they are.
func (m *Message) Adopt() {
	m.adoptSections()
	m.adoptNative()
}
