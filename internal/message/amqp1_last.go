package message

import (
	"bytes"
	"math"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// Most messages on a connection begin like the one before. AMQP1 remembers that part in each direction, and compares instead of converting.

// lastPublished remembers the header section of the last published message.
type lastPublished struct {
	section []byte
	head    wire.Header
	// plain is the content header of a message that has only this header and a plain payload. Its Raw is nil until there has been one.
	plain  amqp.Header
	buffer [32]byte // holds plain.Raw
}

// decode sets l.head from a header section.
func (l *lastPublished) decode(section wire.Value) error {
	if bytes.Equal(section, l.section) {
		return nil
	}
	var head wire.Header
	if err := head.Decode(section); err != nil {
		return err
	}
	l.section, l.head, l.plain.Raw = append(l.section[:0], section...), head, nil // a valid header is short
	return nil
}

// plainPayload returns the payload of a message that has nothing to store but a header and one data section in its shortest encoding.
func plainPayload(s *wire.Sections) (payload []byte, ok bool) {
	const shortHead, longHead = "\x00\x53\x75\xa0", "\x00\x53\x75\xb0"
	switch {
	case s.BodyCount != 1 || len(s.MessageAnnotations)+len(s.Properties)+len(s.ApplicationProperties)+len(s.Footer) > 0:
	case hasPrefix(s.Body, shortHead):
		return s.Body[len(shortHead)+1:], true
	case hasPrefix(s.Body, longHead):
		payload = s.Body[len(longHead)+4:]
	}
	return payload, len(payload) > math.MaxUint8
}

// lastDelivered remembers the header and annotations of the last first delivery, and what they were made from.
type lastDelivered struct {
	head      wire.Header
	keys, own []byte
	encoded   []byte
}

// maxRemembered is the size of the longest header and annotations that are remembered.
const maxRemembered = 1 << 10

func (l *lastDelivered) matches(head *wire.Header, keys, own []byte) bool {
	return len(l.encoded) > 0 && *head == l.head && bytes.Equal(keys, l.keys) && bytes.Equal(own, l.own)
}

func (l *lastDelivered) set(head *wire.Header, keys, own, encoded []byte) {
	if len(encoded) <= maxRemembered {
		l.head, l.keys, l.own, l.encoded = *head, append(l.keys[:0], keys...), append(l.own[:0], own...), append(l.encoded[:0], encoded...)
	}
}
