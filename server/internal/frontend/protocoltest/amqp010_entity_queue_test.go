package protocoltest_test

import (
	"strconv"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/amqp010test"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp010"
)

func TestAnExclusiveQueueBelongsToItsSession(t *testing.T) {
	f := setUpEntities(t)
	owner, stranger := f.session(), f.session()
	owner.run(&wire.QueueDeclare{Queue: "kept", Exclusive: true, Durable: true}, &wire.QueueDeclare{Queue: "temporary", Exclusive: true, AutoDelete: true})
	for _, s := range []*session{owner, stranger} {
		for _, name := range []string{"kept", "temporary"} {
			for _, command := range []wire.Method{
				&wire.QueueDeclare{Queue: name, Exclusive: true},
				&wire.QueueDeclare{Queue: name, Exclusive: true, Passive: true},
				&wire.QueueDelete{Queue: name},
				&wire.QueuePurge{Queue: name},
				&wire.ExchangeBind{Queue: name, Exchange: "amq.direct"},
				&wire.MessageSubscribe{Queue: name},
			} {
				s.refused(wire.ResourceLocked, command)
			}
			s.run(&wire.QueueDeclare{Queue: name}, &wire.QueueDeclare{Queue: name, Passive: true})
		}
	}
	var shown struct{ Exclusive bool }
	f.API().Call(t, "GET", "/api/queues/%2F/kept", nil, &shown)
	if !shown.Exclusive || !stranger.query("kept").Exclusive {
		t.Error("the queue is not shown as exclusive")
	}
	stranger.publish("kept", "m")
	owner.wantMessages("temporary")
	stranger.wantQueue("temporary", true) // its last consumer has left, but not its owner

	must(t, owner.Detach())
	stranger.wantQueue("temporary", false)
	stranger.run(&wire.QueueDeclare{Queue: "kept", Exclusive: true})
	f.restart()
	f.session().wantMessages("kept", "m")
}

func TestAQueueWithConsumersCannotBecomeExclusive(t *testing.T) {
	s := setUpEntities(t).session()
	s.run(&wire.QueueDeclare{Queue: "q", AutoDelete: true}, &wire.MessageSubscribe{Queue: "q", Destination: "d"})
	s.refused(wire.ResourceLocked, &wire.QueueDeclare{Queue: "q", Exclusive: true})
	s.refused(wire.PreconditionFailed, &wire.QueueDelete{Queue: "q", IfUnused: true})
	s.run(&wire.MessageCancel{Destination: "d"})
	s.wantQueue("q", false)
}

func TestADeletedQueuesMessagesGoToItsAlternate(t *testing.T) {
	for name, remove := range map[string]func(*entityFixture, *session){
		"by a client": func(_ *entityFixture, s *session) { s.run(&wire.QueueDelete{Queue: "q"}) },
		"by the API":  func(f *entityFixture, _ *session) { f.API().Call(f.t, "DELETE", "/api/queues/%2F/q", nil, nil) },
	} {
		t.Run(name, func(t *testing.T) {
			f := setUpEntities(t)
			s := f.session()
			s.declareAlternate()
			s.run(&wire.QueueDeclare{Queue: "q", Durable: true, AlternateExchange: "alt"})
			bodies := make([]string, 1200) // several batches
			for i := range bodies {
				bodies[i] = strconv.Itoa(i)
			}
			s.publish("q", bodies...)
			f.restart()
			s = f.session()
			held, err := s.Fetch("q", 3)
			must(t, err)
			must(t, s.Accept(held[0].ID))
			s.run(&wire.MessageReject{Transfers: wire.SetOf(held[1].ID)})
			remove(f, s)
			must(t, s.Accept(held[2].ID))
			f.restart()
			s = f.session()
			s.wantQueue("q", false)
			s.wantMessages("orphans", bodies[1:]...)
		})
	}
}

func TestAnAutoDeletedQueuesMessagesGoToItsAlternate(t *testing.T) {
	s := setUpEntities(t).session()
	s.declareAlternate()
	for _, exclusive := range []bool{false, true} {
		other := s.another()
		other.run(&wire.QueueDeclare{Queue: "q", AutoDelete: true, Exclusive: exclusive, AlternateExchange: "alt"},
			&wire.ExchangeBind{Queue: "q", Exchange: "alt"})
		other.publish("q", "acquired", "ready")
		must(t, other.Subscribe("q", "d", 1))
		_, err := other.Receive()
		must(t, err)
		must(t, other.Detach())
		s.wantQueue("q", false)
		s.wantMessages("orphans", "acquired", "ready")
	}
}

func TestAnExpiredQueuesMessagesGoToItsAlternate(t *testing.T) {
	s := setUpEntities(t).session()
	s.declareAlternate()
	owner := s.another()
	owner.run(&wire.QueueDeclare{Queue: "q", Exclusive: true, AlternateExchange: "alt", Arguments: wire.MapOf(object{"x-expires": 1})})
	owner.publish("q", "m")
	must(t, s.Subscribe("orphans", "d", 1))
	must(t, owner.Detach())
	if d, err := s.Receive(); err != nil || string(d.Body) != "m" {
		t.Fatalf("got %+v, %v", d, err)
	}
}

func TestADeletionThatWouldLoseDeadLettersIsRefused(t *testing.T) {
	s := setUpEntities(t).session()
	s.run(&wire.ExchangeDeclare{Exchange: "alt", Type: "fanout"}, &wire.QueueDeclare{
		Queue: "q", Durable: true, AlternateExchange: "alt",
		Arguments: wire.MapOf(object{"x-queue-type": "quorum", "x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish"}),
	})
	s.publish("q", "a", "b")
	s.refused(wire.PreconditionFailed, &wire.QueueDelete{Queue: "q"})
	s.wantMessages("q", "a", "b")
}

func TestUndoRestoresWhatTheAlternateDidNotTake(t *testing.T) {
	f := setUpEntities(t)
	s := f.session()
	s.run(&wire.ExchangeDeclare{Exchange: "alt", Type: "fanout"},
		&wire.QueueDeclare{Queue: "q", Durable: true, AlternateExchange: "alt", Arguments: wire.MapOf(object{"qpid.priorities": 2})})
	must(t, s.Publish(prioritized("q", 3, 1, 9)...))
	s.run(&wire.QueueDelete{Queue: "q"})
	f.API().Call(t, "POST", "/api/undo/%2F", object{"queue": "q"}, nil)
	s.wantMessages("q", "9", "3", "1")
}

// prioritized returns a message for each priority, which is also its body.
func prioritized(queue string, priorities ...uint8) (messages []*amqp010test.Message) {
	for _, p := range priorities {
		m := amqp010test.Persistent("", queue, strconv.Itoa(int(p)))
		m.Header.Delivery.Priority = wire.Optional[uint8]{Value: p, Set: true}
		messages = append(messages, m)
	}
	return messages
}
