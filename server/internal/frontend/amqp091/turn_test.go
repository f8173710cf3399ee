package amqp091_test

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// One publisher floods and disconnects while another has been light for over a
// second. Whether the flood is throttled depends on the machine, but all its
// messages must arrive.
func TestFloodBesideALightPublisherArrives(t *testing.T) {
	if testing.Short() {
		t.Skip("sends megabytes; skipped with -short")
	}
	t.Parallel()
	s := newOwnServer(t)
	light, flood := s.connect(t), s.dialTCP(t)
	flood.handshake()
	flood.openChannel(1)
	light.declare(1, "light")
	light.declare(1, "flood")
	round := func() {
		light.publish(1, "", "light", "m")
		light.call(1, &amqp.BasicQos{PrefetchCount: 1}, &amqp.BasicQosOk{}) // the round trip keeps it from outrunning the broker
	}
	for began := time.Now(); time.Since(began) < 1100*time.Millisecond; {
		round()
	}
	const messages = 900
	publish := &amqp.BasicPublish{Keys: amqp.MakeKeys("", "flood")}
	octets, sent := message(1, publish, amqp.Properties{}, strings.Repeat("x", 64<<10)), make(chan struct{})
	go func() {
		defer close(sent)
		for range messages {
			flood.raw(octets)
		}
		flood.Socket.Close()
	}()
	for more := true; more; {
		round()
		select {
		case <-sent:
			more = false
		default:
		}
	}
	<-flood.ended
	light.expectReady(1, "flood", messages, 0)
}
