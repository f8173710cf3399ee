package republish

import (
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
)

// keepDueTime adds a delivery time to a message that has only a delivery delay, which would otherwise start again, or a due time that no
// header has. It appends the new content header to dst and parses it into header. Other messages leave both unchanged.
func keepDueTime(dst []byte, m *archive.Message, header *amqp.Header) ([]byte, error) {
	table, _ := header.Headers()
	value, _, _ := table.Lookup(message.HeaderDeliveryDelay)
	delay, _ := value.Int()
	if delay <= 0 && m.Due.IsZero() {
		return dst, nil
	}
	if _, hasTime, _ := table.Lookup(message.HeaderDeliveryTime); hasTime {
		return dst, nil
	}
	var due int64 // a message that has been delivered, moved or dead-lettered has had its delay
	if !m.Due.IsZero() {
		due = m.Due.UnixMilli()
	} else if !m.Time.IsZero() && m.Flags&(segment.FlagMoved|segment.FlagDeadLettered) == 0 {
		due = m.Time.UnixMilli() + min(delay, segment.MaxWaitTime)
	}
	dst = header.AppendWithHeaders(dst, amqp.AppendField(table[:len(table):len(table)], message.HeaderDeliveryTime, due))
	parsed, err := amqp.ParseHeader(dst)
	if err != nil {
		return dst, fmt.Errorf("its headers: %w", err)
	}
	*header = parsed
	return dst, nil
}

// withDue marks the ticket of a message that has finished waiting: in the given queue, or in all that it comes from.
func (s *Sender) withDue(ticket amqp.Ticket, m *archive.Message, queue string) amqp.Ticket {
	if ticket != 0 && len(m.Released) > 0 && (len(m.Released) >= len(m.Queues) || slices.Contains(m.Released, queue)) && s.target.conn.Bridges() {
		return ticket | amqp.TicketDue
	}
	return ticket
}

// wouldWaitAgain reports whether an ordinary publish would schedule a message that has finished waiting.
func (s *Sender) wouldWaitAgain(m *archive.Message, header *amqp.Header) bool {
	table, _ := header.Headers()
	_, hasTime, _ := table.Lookup(message.HeaderDeliveryTime)
	return hasTime && s.withDue(amqp.TicketToExchange, m, "")&amqp.TicketDue != 0
}
