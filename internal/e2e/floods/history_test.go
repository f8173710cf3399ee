package floods_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

// floodChannel opens a connection of the flooder with one channel.
func (s *site) floodChannel() *amqp.Channel {
	s.t.Helper()
	conn, err := amqp.Dial(s.asFlooder().URL)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { conn.Close() })
	ch, err := conn.Channel()
	if err != nil {
		s.t.Fatal(err)
	}
	return ch
}

// fillHistory publishes small messages through amq.fanout to a new queue, and returns when the queue has them.
func (s *site) fillHistory(queue string, messages int) {
	s.t.Helper()
	ch := s.floodChannel()
	_, err := ch.QueueDeclare(queue, true, false, false, false, nil)
	if err == nil {
		err = ch.QueueBind(queue, "", "amq.fanout", false, nil)
	}
	for i := 0; i < messages && err == nil; i++ {
		err = ch.Publish("amq.fanout", "", false, false, amqp.Publishing{Body: []byte("m")})
	}
	if err == nil {
		_, err = ch.QueueDeclarePassive(queue, true, false, false, false, nil)
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

// backfill declares a queue and binds it with all history.
func backfill(ch *amqp.Channel, queue string) error {
	if _, err := ch.QueueDeclare(queue, true, false, false, false, nil); err != nil {
		return err
	}
	return ch.QueueBind(queue, "", "amq.fanout", false, amqp.Table{"x-backfill-from": "first"})
}

func TestManyBackfills(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.fillHistory("source", 5000)
	channels := make([]*amqp.Channel, 160)
	for i := range channels {
		channels[i] = s.floodChannel()
	}
	var wg sync.WaitGroup
	for i, ch := range channels {
		wg.Go(func() {
			if err := backfill(ch, fmt.Sprint("q", i)); err != nil && !strings.Contains(err.Error(), "limit of 128 concurrent backfills") {
				t.Error(err)
			}
		})
	}
	wg.Wait()
}

// The limit is lowered, because the default allows two million messages.
func TestLargeBackfill(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.fillHistory("source", 100_000)
	ch := s.floodChannel()
	s.mustAsk("PUT", "/vhost-limits/"+flooder+"/max-client-memory", `{"value":2000000}`)
	if err := backfill(ch, "q"); err == nil || !strings.Contains(err.Error(), "max-client-memory") {
		t.Errorf("the backfill: %v", err)
	}
}

func TestManyReplayingConsumers(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.fillHistory("source", 5000)
	ch := s.floodChannel()
	err := ch.Qos(1, 0, false)
	for i := 0; i < 5000 && err == nil; i++ {
		arguments := []amqp.Table{{"x-replay-from": "first"}, {"x-browse": true}}[i%2]
		_, err = ch.Consume("source", "", false, false, false, false, arguments)
	}
	if err == nil || !strings.Contains(err.Error(), "max-client-memory") {
		t.Errorf("the last consumer: %v", err)
	}
}
