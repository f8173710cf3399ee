// Package events publishes broker events to amq.rabbitmq.event, and copies of published and delivered messages to
// amq.rabbitmq.trace. Routing keys and headers match RabbitMQ's.
//
//	p := events.New(events.Config{State: s, …})
//	go p.Run(stop)
//	if p.Heard() { // false if nothing is bound: skip building the event
//		p.Tell(events.Event{Key: "user.deleted", Headers: amqp.Table{"name": "ann"}})
//	}
//
// An event is published after its cause and never delays it. Tell adds the event to a bounded queue; events that do not
// fit are dropped and counted. Run, the package's only goroutine, drains that queue and sleeps while it is empty.
//
// Traces are written only where [state.Host.Traced] is true. The publishing or delivering goroutine appends them to the
// log through its own [Tracer]. So no trace is lost on the way, and the traced client bears the cost.
//
// Events and traces must not fill the disk and block publishers. A very long queue without its own length limit gets no
// more of them: see room.go.
package events
