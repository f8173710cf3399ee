package amqp10

import (
	"bytes"

	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/segment"
)

// ForOtherBroker wraps a destination of AMQP 0-9-1 that is not Millrace. It gets messages of AMQP 1.0 as a consumer of AMQP 0-9-1 would,
// not in the stored form. A content header of more than maxHeader bytes loses what it has twice, but no property.
func ForOtherBroker(d forward.Destination, maxHeader int) forward.Destination {
	return visible{d, maxHeader}
}

type visible struct {
	forward.Destination
	maxHeader int
}

// Send implements [forward.Destination].
func (v visible) Send(m *forward.Message) error {
	if !bytes.Contains(m.Header, []byte(sections.HeaderShown)) { // much quicker than the lookup
		return v.Destination.Send(m)
	}
	shown := *m
	if _, stored := m.Lookup(sections.HeaderShown); stored {
		if shown.Header = message.Visible(m.Header, segment.FlagAMQP1); len(shown.Header) > v.maxHeader {
			shown.Header = sections.WithoutCopy(shown.Header, m.Header)
		}
	}
	return v.Destination.Send(&shown)
}
