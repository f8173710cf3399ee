package federation

import (
	"encoding/binary"

	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/message/trail"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// The headers in which a message keeps how it was routed before it first crossed a queue's link.
const (
	originalExchange = "x-original-exchange"
	originalKey      = "x-original-routing-key"
	originalCopies   = "x-original-cc"
)

// visitsField counts how often a message has crossed the link that an entry of [trail.Header] names.
const visitsField = "visit-count"

// queueRewriter addresses messages to a federated queue, and notes where they came from, as RabbitMQ does. One goroutine uses it.
type queueRewriter struct {
	link
	uri    string // of the upstream; set before the first message
	visits int64  // how often the last message has crossed the link

	fields, entries []byte // scratch memory
}

func (r *queueRewriter) rewrite(m *forward.Message) error {
	if !r.upstream.TrustUserID {
		if err := m.RemoveProperty(amqp.PropertyUserID); err != nil {
			return err
		}
	}
	fields, replaced := r.fields[:0], append(make([]string, 0, 5), trail.Header)
	earlier, travelled := m.Lookup(trail.Header)
	if !travelled {
		exchange, key := m.Keys.Split()
		fields = sections.AppendBytes(sections.AppendBytes(fields, originalExchange, 'S', exchange), originalKey, 'S', key)
		replaced = append(replaced, originalExchange, originalKey)
	}
	if copies, found := m.Lookup("CC"); found && copies.Type == 'A' {
		fields, replaced = sections.AppendBytes(fields, originalCopies, 'A', copies.Data), append(replaced, "CC", originalCopies)
	}
	r.fields = sections.AppendBytes(fields, trail.Header, 'A', r.trail(earlier, m.Redelivered))
	m.SetKeys(nil, []byte(r.Local))
	m.Ticket = amqp.TicketToExchange
	return m.EditHeaders(r.fields, replaced...)
}

// trail returns the entries of a trail with this link's in front. That replaces an older one, so the header of a message that goes back and
// forth does not grow.
func (r *queueRewriter) trail(earlier amqp.Value, redelivered bool) []byte {
	var others []byte
	visits := int64(1)
	for entries, _ := earlier.Array(); entries.Next(); {
		entry, isTable := entries.Value().Table()
		if trail.HasText(entry, "uri", r.uri) && trail.HasText(entry, "queue", r.Remote) {
			count, _, _ := entry.Lookup(visitsField)
			n, _ := count.Int()
			visits = max(n+1, visits)
		} else if isTable {
			others = append(binary.BigEndian.AppendUint32(append(others, 'F'), uint32(len(entry))), entry...)
		}
	}
	r.visits = visits
	const head = 5 // a table's type and size
	own := amqp.AppendField(append(r.entries[:0], 'F', 0, 0, 0, 0), "uri", r.uri)
	own = amqp.AppendField(amqp.AppendField(amqp.AppendField(own, "queue", r.Remote), "redelivered", redelivered), visitsField, visits)
	binary.BigEndian.PutUint32(own[1:], uint32(len(own)-head))
	r.entries = append(own, others...)
	return r.entries
}
