package message_test

import (
	"bytes"
	"testing"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

func TestAMQP010ConsumerCanAnswerEveryAddress(t *testing.T) {
	for address, want := range map[string][2]string{
		"q": {"", "q"}, "/queues/q": {"", "q"}, "queue://q": {"", "q"}, "/exchanges/x": {"x", ""}, "topic://t": {"amq.topic", "t"},
	} {
		var m message.Message
		properties := wire.Properties{wire.ReplyTo: wire.Encode(address)}
		if err := new(message.AMQP1).Message(&m, &wire.Sections{Properties: properties.Append(nil)}, amqp.MakeKeys("", "k"), "", 0); err != nil {
			t.Fatal(err)
		}
		h, _ := delivered010(t, &m, 0)
		if to := h.Message.ReplyTo.Value; to.Exchange == nil || to.RoutingKey == nil || [2]string{string(to.Exchange), string(to.RoutingKey)} != want {
			t.Errorf("%s becomes %#v", address, to)
		}
	}
}

func TestAMQP1ConsumerCanAnswerToAnExchangeOfAMQP010(t *testing.T) {
	m := stored010(t, unusual010())
	head, _, _, err := new(message.AMQP1).Encode(nil, m.Keys, m.Header.Raw, nil, m.Flags, &message.Delivered{})
	if err != nil || !bytes.Contains(head, []byte("/exchanges/amq.direct/r")) {
		t.Errorf("got %q, %v", head, err)
	}
}
