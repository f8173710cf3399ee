package republish

import (
	"fmt"
	"strings"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/tools/archive"
)

// The headers that tell where a message comes from.
const (
	HeaderLSN  = message.HeaderReplayLSN
	HeaderTime = message.HeaderReplayTime
)

// stamp appends to dst the content header of a message with headers that tell where it comes from; those of an earlier
// replay go. The octets of all other headers and properties stay as they were.
func stamp(dst []byte, m *archive.Message, header *amqp.Header, feed string) ([]byte, error) {
	before, _ := header.Headers()
	table, err := before.AppendWithout(nil, HeaderLSN, HeaderTime)
	if err != nil {
		return dst, fmt.Errorf("its headers: %w", err)
	}
	if feed != "" {
		feeds := strings.TrimPrefix(feedsOf(header)+","+feed, ",")
		table, _ = amqp.RawTable(table).AppendWithout(nil, message.HeaderReplayFeeds) // it has just been read
		table = amqp.AppendField(table, message.HeaderReplayFeeds, feeds)
	}
	if m.LSN != 0 {
		table = amqp.AppendField(table, HeaderLSN, int64(m.LSN))
	}
	if !m.Time.IsZero() {
		table = amqp.AppendField(table, HeaderTime, m.Time.UTC().Format("2006-01-02T15:04:05.000Z07:00"))
	}
	if m.LSN == 0 && m.Time.IsZero() && len(table) == len(before) { // nothing is known of it
		return append(dst, header.Raw...), nil
	}
	return header.AppendWithHeaders(dst, table), nil
}

// IsOwnCopy reports whether a message has been through this Feed before.
func (c *Config) IsOwnCopy(m *archive.Message) bool {
	header, err := amqp.ParseHeader(m.Header)
	return err == nil && c.Feed != "" && strings.Contains(feedsOf(&header), c.Feed)
}

func feedsOf(header *amqp.Header) string {
	table, _ := header.Headers()
	value, _, _ := table.Lookup(message.HeaderReplayFeeds)
	text, _ := value.Longstr()
	return string(text)
}

// copies reports whether a message's headers name further routing keys.
func copies(header *amqp.Header) bool {
	table, _ := header.Headers()
	for _, name := range []string{"CC", "BCC"} {
		if _, found, err := table.Lookup(name); found || err != nil {
			return true
		}
	}
	return false
}

// namesTransaction reports whether a message has the header of transactional messages. A committed message has lost it, but check-backs,
// messages from MQTT and messages from other brokers can have it.
func namesTransaction(header *amqp.Header) bool {
	table, _ := header.Headers()
	_, found, _ := table.Lookup(message.HeaderTransactionID)
	return found
}
