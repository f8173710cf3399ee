package message

import (
	"github.com/millrace-mq/millrace/internal/message/xnative"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/segment"
)

// A message of AMQP 0-10 is stored as its conversion to AMQP 0-9-1. If converting that back would not give what was published, x-native holds
// a header segment with only the fields and application headers that would differ. A delivery converts the content header and lays those
// over it.
//
// Keeping the whole segment instead would double its size, and would hide what the broker changes later, such as the headers of a dead
// letter. An import passes x-native on like any header, so a client may have made it up. It is therefore never trusted for the user-id.

// AMQP010 converts messages of AMQP 0-10 to and from the stored form. The zero value is ready for use, by one goroutine.
type AMQP010 struct {
	// Scratch memory: a content header, a header segment, an application-headers map, and single values.
	header, segment, entries, value, back []byte

	originals []original
}

// hasNative010 reports whether a message has an x-native header of AMQP 0-10, and returns the header segment in it.
func hasNative010(h *amqp.Header, flags segment.Flags) (rest []byte, ok bool) {
	stateKey, data, _ := xnative.Of(h, flags)
	if len(stateKey) > 0 || !xnative.IsAMQP010(data) {
		return nil, false
	}
	return data[1:], true
}

// adoptNative is Adopt for AMQP 0-10.
func (m *Message) adoptNative() {
	if m.Flags&(segment.FlagAMQP1|segment.FlagNative) != 0 {
		return
	}
	var rest amqp010.Header
	if data, ok := hasNative010(&m.Header, segment.FlagNative); ok && rest.Decode(data) == nil {
		m.Flags |= segment.FlagNative
	}
}
