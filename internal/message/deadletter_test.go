package message_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

func TestUndecodableNestedHeaderSurvivesADelayAndTwoDeaths(t *testing.T) { // WIRE-14
	const noProperties = "\x00\x3c\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"
	unknownType := []byte("\x06nestedF\x00\x00\x00\x05\x01k?\x00\x07")
	raw, _ := amqp.AppendWithFields(nil, []byte(noProperties), amqp.AppendInt64Field(unknownType, "x-delay", 5))
	header, err := amqp.ParseHeader(raw)
	if err != nil {
		t.Fatal(err)
	}
	m := &message.Message{Keys: amqp.MakeKeys("", "q"), Header: header}
	if err := message.NegateDelay(&m.Header); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		letter, err := message.NewDeadLetter(m, "q", "expired", message.Destination{}, time.Time{})
		if err != nil {
			t.Fatal(err)
		}
		m = &letter.Message
	}
	if !bytes.Contains(m.Header.Raw, unknownType) || !m.InCircle("q") || m.InCircle("other") {
		t.Errorf("the dead letter has the properties %q", m.Header.Raw)
	}
}
