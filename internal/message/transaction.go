package message

import (
	"math"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
)

// The headers of transactional messages, and the one that numbers their check-backs.
const (
	HeaderTransactionID    = "x-transaction-id"
	HeaderTransactionCheck = "x-transaction-check"
	headerTransactionAsked = "x-transaction-check-count"
)

// checkBackType is the type property of a check-back.
const checkBackType = "transaction-check"

// Transaction is what the headers say about a transactional message or a decision. It may borrow from them.
type Transaction struct {
	ID    []byte
	Check []byte // the queue for check-backs; nil if there is none
}

// Transaction reads the headers of a message for which [Message.ScanHeaders] has reported an id. Errors are *refusal.Error.
func (m *Message) Transaction() (t Transaction, err error) {
	table, _ := m.Header.Headers()
	s := table.Scan()
	for s.Next() {
		switch value := s.Value(); string(s.Key()) {
		case HeaderTransactionID:
			t.ID = idOf(value)
		case HeaderTransactionCheck:
			name, ok := value.Longstr()
			if t.Check = name; !ok || len(name) == 0 || len(name) > math.MaxUint8 || !utf8.Valid(name) {
				return t, invalidHeader(HeaderTransactionCheck, "the name of a queue")
			}
		}
	}
	if err := s.Err(); err != nil {
		return t, Undecodable(err)
	}
	if len(t.ID) == 0 || len(t.ID) > math.MaxUint8 {
		return t, invalidHeader(HeaderTransactionID, "a string of 1 to 255 bytes")
	}
	return t, nil
}

// Decides reports whether the message is for the exchange that takes decisions.
func (m *Message) Decides() bool { return string(m.Keys.Exchange()) == router.TransactionExchange }

// HasOnlyID reports whether nothing but its id marks the message as part of a transaction.
func (m *Message) HasOnlyID() bool {
	table, _ := m.Header.Headers()
	_, checked, _ := table.Lookup(HeaderTransactionCheck)
	return !checked && !m.Decides()
}

// AddTransactionID gives a stored message the id back that [Unmarker.Unmark] has removed. In AMQP 1.0 it becomes a message annotation.
func (m *Message) AddTransactionID(id string) {
	table, _ := m.Header.Headers()
	header, err := amqp.ParseHeader(m.Header.AppendWithHeaders(nil, amqp.AppendTextField(slices.Clone(table), HeaderTransactionID, id)))
	if err != nil {
		return // the message matters more than its id
	}
	if m.Header = header; m.Flags&segment.FlagAMQP1 != 0 {
		m.Flags &^= segment.FlagAMQP1
		m.adoptSections() // merges the header into the stored sections
		m.Flags |= segment.FlagAMQP1
	}
}

// idOf returns the text of an id, or nil. As in deduplication, an integer equals its decimal text.
func idOf(value amqp.Value) []byte {
	if n, ok := value.Int(); ok {
		return strconv.AppendInt(nil, n, 10)
	}
	if value.Type == 'S' || value.Type == 'x' {
		return value.Data
	}
	return nil
}

func isTransactionHeader(name []byte) bool {
	return string(name) == HeaderTransactionID || string(name) == HeaderTransactionCheck
}

// Unmarker removes the headers of transactional messages before they are stored. They are instructions to this broker: if consumers got
// them, every program that passes a message on would open a transaction that it does not know of. The zero value is ready for use, by one
// goroutine.
type Unmarker struct{ fields, header []byte }

// Unmark gives m a header without them, which is valid until the next call. [Message.Transaction] must have accepted m.
func (u *Unmarker) Unmark(m *Message) (err error) {
	table, _ := m.Header.Headers()
	fields, _ := table.AppendWithout(u.fields[:0], HeaderTransactionID, HeaderTransactionCheck)
	if m.Flags&segment.FlagAMQP1 != 0 {
		stored := sections.In(table)
		stored.Annotations = withoutKeys(stored.Annotations, isTransactionHeader)
		stored.Application = withoutKeys(stored.Application, isTransactionHeader)
		fields, _ = fields.AppendWithout(nil, storedHeaders...)
		fields = appendStored(fields, &stored, string(m.Header.Shortstr(amqp.PropertyType)) == sections.EncodedBody)
	}
	var raw []byte
	if len(fields) == 0 {
		raw = m.Header.AppendWithout(u.header[:0], amqp.PropertyHeaders)
	} else {
		raw = m.Header.AppendWithHeaders(u.header[:0], fields)
	}
	keep(&u.fields, fields)
	keep(&u.header, raw)
	m.Header, err = amqp.ParseHeader(raw)
	return err
}

// Empty reports whether the message has no body. Many clients of AMQP 1.0 cannot leave the body out, so a null or an empty value counts too.
func (m *Message) Empty() bool {
	if m.Size() == 0 {
		return true
	}
	if m.Flags&segment.FlagAMQP1 == 0 || len(m.Body) > 1 || string(m.Header.Shortstr(amqp.PropertyType)) != sections.EncodedBody {
		return false
	}
	var s wire.Sections
	if s.Parse(m.Body[0]) != nil || s.BodyCode != wire.CodeValue {
		return false
	}
	value := wire.Value(s.Body).Content()
	_, isText := value.Text()
	return value.IsNull() || (isText || value.Kind() == wire.KindBinary) && len(value.Data()) == 0
}

// NewCheckBack returns the message that asks a producer for the nth time to decide a transaction. now is in ms.
func NewCheckBack(queue, id string, nth int, now int64) (Message, error) {
	header, err := amqp.ParseHeader(amqp.AppendHeader(nil, 0, &amqp.Properties{
		DeliveryMode: amqp.Persistent, Type: checkBackType, CorrelationID: id, Timestamp: amqp.Timestamp(now / 1000),
		Headers: amqp.Table{HeaderTransactionID: id, headerTransactionAsked: int64(nth)},
	}))
	return Message{Keys: amqp.MakeKeys("", queue), Header: header, Time: now, Expiration: -1}, err
}
