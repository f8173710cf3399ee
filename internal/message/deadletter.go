package message

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// headerDeaths is the header that lists a message's deaths, the newest first.
const headerDeaths = "x-death"

// Rejected is the cause of death of a message that a client rejected.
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
	deaths  amqp.Value // its x-death header

	fields, header, shorter, keys []byte // memory that Set reuses
}

// The headers that summarize the first and the last death (DLX-07), in the order of the values in Set.
var (
	firstDeath = [...]string{"x-first-death-exchange", "x-first-death-queue", "x-first-death-reason"}
	lastDeath  = [...]string{"x-last-death-exchange", "x-last-death-queue", "x-last-death-reason"}
)

// NewDeadLetter returns the dead letter of a message that dies in the named queue (DLX-02 to DLX-07). It borrows the body.
func NewDeadLetter(dead *Message, name, cause string, to Destination, now time.Time) (*DeadLetter, error) {
	l := new(DeadLetter)
	return l, l.Set(dead, name, cause, to, now)
}

// Set is [NewDeadLetter] in the memory of an earlier letter, from which dead must not borrow.
//
// The other headers are copied as bytes. A publish does not check nested values, so they may not be decodable.
func (l *DeadLetter) Set(dead *Message, name, cause string, to Destination, now time.Time) error {
	const usualDeath = 512 // bytes of the added headers
	_, from010 := hasNative010(&dead.Header, dead.Flags)
	table, _ := dead.Header.Headers()
	var (
		fields   = slices.Grow(l.fields[:0], len(table)+usualDeath)
		earlier  amqp.Value
		copies   amqp.Value
		hasFirst [len(firstDeath)]bool
	)
	if dead.continuesDeaths() {
		earlier, _, _ = table.Lookup(headerDeaths)
	}
	s := table.Scan()
	for s.Next() {
		keep := true
		switch key := s.Key(); string(key) {
		case headerDeaths, lastDeath[0], lastDeath[1], lastDeath[2]:
			keep = false
		case firstDeath[0], firstDeath[1], firstDeath[2]:
			keep = len(earlier.Data) > 0
			hasFirst[slices.Index(firstDeath[:], string(key))] = keep
		case HeaderCopies, HeaderBlindCopies:
			if string(key) == HeaderCopies && dead.Flags&segment.FlagNative == 0 { // see RoutedCopies
				copies = s.Value()
			}
			keep = !to.KeySet || from010 // DLX-03
		}
		if keep {
			fields = appendField(fields, s.Key(), s.Value())
		}
	}
	if err := s.Err(); err != nil {
		return err
	}
	l.deaths = withDeath(l.deaths.Data[:0], earlier, dead, copies, name, cause)
	fields = sections.AppendBytes(fields, headerDeaths, l.deaths.Type, l.deaths.Data)
	values := [...]string{string(dead.Keys.Exchange()), name, cause}
	for i, value := range values {
		if !hasFirst[i] {
			fields = amqp.AppendTextField(fields, firstDeath[i], value)
		}
	}
	for i, value := range values {
		fields = amqp.AppendTextField(fields, lastDeath[i], value)
	}

	l.fields, l.header = fields, dead.Header.AppendWithHeaders(slices.Grow(l.header[:0], len(dead.Header.Raw)+4+len(fields)), fields)
	header, err := amqp.ParseHeader(l.header)
	if err == nil && header.Has(amqp.PropertyExpiration) {
		l.shorter = header.AppendWithout(l.shorter[:0], amqp.PropertyExpiration)
		header, err = amqp.ParseHeader(l.shorter)
	}
	if err != nil {
		return err
	}
	key := to.Key
	if !to.KeySet {
		key = string(dead.Keys.RoutingKey())
	}
	l.keys = amqp.AppendShortstr(amqp.AppendShortstr(l.keys[:0], to.Exchange), key)
	l.Message = Message{
		Keys: l.keys, Header: header, Body: dead.Body, Link: dead.Link,
		Time: now.UnixMilli(), Expiration: -1, Flags: segment.FlagDeadLettered | dead.Flags&hidden,
	}
	l.Message.Link.Exchange = ""
	return nil
}

// continuesDeaths reports whether the message's x-death header counts. One from a publisher does not (DLX-09). Nor does that of a dead
// letter that an operator has moved or replayed: like a shovel, that is a fresh start.
func (m *Message) continuesDeaths() bool {
	return m.Flags&(segment.FlagDeadLettered|segment.FlagMoved) == segment.FlagDeadLettered
}

// withDeath returns the earlier deaths with one more, in dst. Each queue and cause has one entry, and the latest comes first (DLX-05).
func withDeath(dst []byte, earlier amqp.Value, dead *Message, copies amqp.Value, name, cause string) amqp.Value {
	var memory [2][256]byte
	entry, others := memory[0][:0], memory[1][:0]
	for deaths, _ := earlier.Array(); deaths.Next(); {
		switch known, ok := deaths.Value().Table(); {
		case !ok:
		case hasText(known, "queue", name) && hasText(known, "reason", cause):
			value, _, _ := known.Lookup("count")
			count, _ := value.Int()
			entry, _ = known.AppendWithout(amqp.AppendInt64Field(entry[:0], "count", count+1), "count")
		default:
			others = known.Append(append(others, 'F'))
		}
	}
	if len(entry) == 0 {
		entry = appendDeath(entry, dead, copies, name, cause)
	}
	all := append(slices.Grow(dst, 5+len(entry)+len(others)), 'F')
	return amqp.Value{Type: 'A', Data: append(amqp.RawTable(entry).Append(all), others...)}
}

// appendDeath appends the fields of a new entry. Some programs rely on their order, which is RabbitMQ's (DLX-06).
func appendDeath(dst []byte, dead *Message, copies amqp.Value, name, cause string) []byte {
	var memory [64]byte
	keys := appendArrayText(memory[:0], dead.Keys.RoutingKey())
	for more, _ := copies.Array(); more.Next(); {
		if key, ok := more.Value().Longstr(); ok {
			keys = appendArrayText(keys, key)
		}
	}
	dst = amqp.AppendInt64Field(dst, "count", 1)
	dst = amqp.AppendTextField(dst, "reason", cause)
	dst = amqp.AppendTextField(dst, "queue", name)
	dst = append(amqp.AppendShortstr(dst, "time"), 'T')
	dst = binary.BigEndian.AppendUint64(dst, uint64(time.Now().Unix())) // the time of day, not the broker's time
	dst = sections.AppendBytes(dst, "exchange", 'S', dead.Keys.Exchange())
	dst = sections.AppendBytes(dst, "routing-keys", 'A', keys)
	if dead.Header.Has(amqp.PropertyExpiration) {
		dst = sections.AppendBytes(dst, "original-expiration", 'S', dead.Header.Expiration())
	}
	return dst
}

func appendArrayText(array, text []byte) []byte {
	return append(binary.BigEndian.AppendUint32(append(array, 'S'), uint32(len(text))), text...)
}

// hasText reports whether a field of the table has that text.
func hasText(table amqp.RawTable, field, text string) bool {
	for s := table.Scan(); s.Next(); {
		if string(s.Key()) == field {
			return string(s.Value().Data) == text
		}
	}
	return false
}

// InCircle reports whether the message died in that queue before, and no client has rejected it since (DLX-08).
func (l *DeadLetter) InCircle(queue string) bool { return circle(l.deaths, queue) }

// InCircle is [DeadLetter.InCircle] for a message as it is stored. It is false for all but dead letters.
func (m *Message) InCircle(queue string) bool {
	if !m.continuesDeaths() {
		return false
	}
	table, _ := m.Header.Headers()
	deaths, _, _ := table.Lookup(headerDeaths)
	return circle(deaths, queue)
}

func circle(header amqp.Value, queue string) bool {
	for deaths, _ := header.Array(); deaths.Next(); {
		switch death, _ := deaths.Value().Table(); {
		case hasText(death, "reason", Rejected):
			return false
		case hasText(death, "queue", queue):
			return true
		}
	}
	return false
}

// DeathReason returns the latest reason in the x-death header, or "".
func DeathReason(h *amqp.Header) string { return string(LastDeath(h, "reason").Data) }

// DeathIn returns the reason of a message's latest death in a queue. That is not the first entry of x-death if a full queue has
// dead-lettered the letter again.
func DeathIn(h *amqp.Header, queue string) (reason string, found bool) {
	headers, _ := h.Headers()
	value, _, _ := headers.Lookup(headerDeaths)
	for deaths, _ := value.Array(); deaths.Next(); {
		if death, _ := deaths.Value().Table(); hasText(death, "queue", queue) {
			value, _, _ := death.Lookup("reason")
			return string(value.Data), true
		}
	}
	return "", false
}

// LastDeath returns a field of the latest entry in the x-death header, or the zero Value.
func LastDeath(h *amqp.Header, field string) amqp.Value {
	headers, _ := h.Headers()
	value, _, _ := headers.Lookup(headerDeaths)
	deaths, ok := value.Array()
	if !ok || !deaths.Next() {
		return amqp.Value{}
	}
	last, _ := deaths.Value().Table()
	value, _, _ = last.Lookup(field)
	return value
}
