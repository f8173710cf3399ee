package message_test

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

func TestOnlyJMSMessagesGetADefaultPriority(t *testing.T) {
	jms := wire.Map{{Key: wire.Symbol("x-opt-jms-msg-type"), Value: int8(5)}}
	for name, c := range map[string]struct {
		message amqp1test.Message
		want    wire.Optional[uint8]
	}{
		"JMS":            {amqp1test.Message{Annotations: jms}, wire.Some[uint8](4)},
		"JMS with 0":     {amqp1test.Message{Annotations: jms, Header: &wire.Header{Priority: wire.Some[uint8](0)}}, wire.Some[uint8](0)},
		"another client": {amqp1test.Message{Data: "body"}, wire.Optional[uint8]{}},
	} {
		h := storedAMQP1(t, c.message.Encode()).Header
		if got := (wire.Optional[uint8]{Value: h.Priority, Set: h.Has(amqp.PropertyPriority)}); got != c.want {
			t.Errorf("%s: the priority is %v, want %v", name, got, c.want)
		}
	}
}
