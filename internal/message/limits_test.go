package message_test

import (
	"bytes"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

func TestAcceptedSectionsFitATransfer(t *testing.T) {
	properties := func(n int, value any) []byte {
		var m wire.Map
		for i := range n {
			m = append(m, wire.Entry{Key: strconv.Itoa(i), Value: value})
		}
		return wire.Append(wire.AppendDescriptor(nil, wire.CodeApplicationProperties), m)
	}
	limits := message.BridgedSections
	for name, c := range map[string]struct {
		payload           []byte
		accepted, movable bool
	}{
		"long":          {properties(1, strings.Repeat("x", limits.Bytes-50)), true, true},
		"many":          {properties(limits.Values/2-5, wire.UUID{}), true, true},
		"too long":      {properties(1, strings.Repeat("x", 2*limits.Bytes)), false, false},
		"too many":      {properties(limits.Values, true), false, false},
		"nested":        {properties(1, make(wire.List, 3*limits.Values)), false, false},
		"data sections": {bytes.Repeat([]byte{0, 0x53, 0x75, 0xa0, 0}, limits.Bytes/4), false, true},
	} {
		var s wire.Sections
		var m message.Message
		if s.Parse(c.payload) != nil || new(message.AMQP1).Message(&m, &s, amqp.MakeKeys("", "q"), "", 0) != nil {
			t.Fatalf("%s: malformed", name)
		}
		if refused, stuck := limits.Check(&s), message.CheckHeaderSize(&m.Header); (refused == nil) != c.accepted || (stuck == nil) != c.movable {
			t.Errorf("%s: the publish gets %v, and the move %v", name, refused, stuck)
		}
	}
}
