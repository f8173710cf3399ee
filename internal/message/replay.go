package message

import (
	"bytes"
	"slices"

	"github.com/millrace-mq/millrace/internal/message/xnative"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// The headers that 'millrace replay' adds.
const (
	HeaderReplayLSN  = "x-millrace-lsn"  // the original's record number, a signed 64-bit integer
	HeaderReplayTime = "x-millrace-time" // when the log took the original in: text as in 2026-01-02T15:04:05.123Z
	// HeaderReplayFeeds lists the replays with --follow that have passed the message on, separated by commas.
	HeaderReplayFeeds = "x-millrace-feeds"
)

// IsReplayOf reports whether a message has the properties and headers of a stored one, apart from what a replay may change. flags are
// those of the stored message's record.
func (m *Message) IsReplayOf(stored *amqp.Header, flags segment.Flags) bool {
	own := withoutReplayEdits(m.Header.Raw)
	matches := func(raw []byte) bool {
		if xnative.FromMQTT(stored, flags) {
			raw = ForBroker(raw, segment.FlagNative)
		}
		return bytes.Equal(own, withoutReplayEdits(raw))
	}
	return own != nil && (matches(stored.Raw) || matches(ForReader(stored.Raw, flags)))
}

// withoutReplayEdits returns the properties of a content header followed by its headers, without those that a replay may change. The
// result is nil if the header is malformed.
func withoutReplayEdits(raw []byte) []byte {
	h, err := amqp.ParseHeader(raw)
	if err != nil {
		return nil
	}
	table, _ := h.Headers()
	kept, err := table.AppendWithout(nil, HeaderReplayLSN, HeaderReplayTime, HeaderReplayFeeds, HeaderDeliveryTime, HeaderDeliveryDelay)
	for _, property := range []amqp.Property{amqp.PropertyHeaders, amqp.PropertyUserID} {
		if err == nil && h.Has(property) {
			h, err = amqp.ParseHeader(h.AppendWithout(nil, property))
		}
	}
	if err != nil {
		return nil
	}
	return slices.Concat(h.Raw, []byte(kept))
}
