package recording

import (
	"bytes"
	"strings"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/message/routingkey"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
)

// fromClient reports whether a message came from outside the broker. An imported or bridged one is marked as moved, but has no original.
func fromClient(m *archive.Message, header *amqp.Header) bool {
	table, _ := header.Headers()
	_, checkBack, _ := table.Lookup("x-transaction-check-count")
	return m.Flags&(segment.FlagDeadLettered|segment.FlagForwarded) == 0 && m.Original == 0 && !checkBack &&
		!strings.HasPrefix(m.Exchange, "amq.rabbitmq.")
}

// controlHeaders make a broker hold a message back, drop it as a duplicate when the recording repeats, or route it by a further key.
var controlHeaders = []string{
	"x-delay", message.HeaderDeliveryDelay, message.HeaderDeliveryTime, message.HeaderProducer, message.HeaderSequence,
	message.HeaderTransactionID, message.HeaderTransactionCheck, routingkey.TopicHeader,
}

// directReplyTo is the pseudo-queue of RPC clients. A broker refuses it from a channel that does not consume it.
const directReplyTo = "amq.rabbitmq.reply-to"

// playable returns a message's content header as an AMQP 0-9-1 client would publish it, without the parts for which a broker might drop,
// hold or refuse the message. It adds their names to removed.
func playable(m *archive.Message, removed map[string]bool) ([]byte, error) {
	header, err := amqp.ParseHeader(message.Visible(m.Header, m.Flags&^segment.FlagBlindCopies))
	removeProperty := func(p amqp.Property, name string) {
		if err == nil && header.Has(p) {
			removed[name] = true
			header, err = amqp.ParseHeader(header.AppendWithout(nil, p))
		}
	}
	removeProperty(amqp.PropertyExpiration, "expiration")
	removeProperty(amqp.PropertyUserID, "user_id")
	if string(header.ReplyTo()) == directReplyTo {
		removeProperty(amqp.PropertyReplyTo, "reply_to")
	}
	table, _ := header.Headers()
	names := unplayableHeaders(table)
	if err != nil || len(names) == 0 {
		return header.Raw, err
	}
	for _, name := range names {
		removed[name] = true
	}
	table, err = table.AppendWithout(nil, names...)
	return header.AppendWithHeaders(nil, table), err
}

func unplayableHeaders(table amqp.RawTable) (names []string) {
	for _, name := range []string{message.HeaderCopies, message.HeaderBlindCopies} {
		if _, _, err := message.AppendCopies(nil, table, name); err != nil { // in other protocols they may be ordinary properties
			names = append(names, name)
		}
	}
	if !bytes.Contains(table, []byte("x-")) {
		return names
	}
	for _, name := range controlHeaders {
		if _, found, _ := table.Lookup(name); found {
			names = append(names, name)
		}
	}
	return names
}
