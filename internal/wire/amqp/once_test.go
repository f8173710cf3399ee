package amqp_test

import (
	"reflect"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

func TestStampsAndOriginsFollowTheFields(t *testing.T) {
	keys := amqp.MakeKeys("exchange", "key")
	for _, m := range []amqp.Method{
		&amqp.BasicPublish{Keys: keys, Ticket: amqp.TicketToQueue, Stamp: amqp.Stamp{Follows: true}},
		&amqp.BasicPublish{Keys: keys, Mandatory: true, Stamp: amqp.Stamp{Kind: amqp.StampSettles, Name: amqp.Token{1, 15: 2}, Number: 1 << 40}},
		&amqp.BasicPublish{Keys: keys, Stamp: amqp.Stamp{Kind: amqp.StampNumbered, Number: 1, Original: amqp.LogRecord{LSN: 9, Group: 2}}},
		&amqp.BasicDeliver{ConsumerTag: []byte("c"), Keys: keys, Origin: amqp.Origin{Message: amqp.Token{1}, Record: amqp.LogRecord{LSN: 9, Group: 2}}},
		&amqp.BasicDeliver{ConsumerTag: []byte("c"), DeliveryTag: 7, Keys: keys, Origin: amqp.Origin{Message: amqp.Token{1}, Channel: amqp.Token{15: 2}}},
	} {
		payload := m.Append(nil)
		if got, err := amqp.DecodeMethod(payload); err != nil || !reflect.DeepEqual(got, m) {
			t.Errorf("%+v is decoded as %+v, %v", m, got, err)
		}
		for _, bad := range [][]byte{payload[:len(payload)-1], append(payload, 0)} {
			if _, err := amqp.DecodeMethod(bad); err == nil {
				t.Errorf("%x is accepted", bad)
			}
		}
	}
}
