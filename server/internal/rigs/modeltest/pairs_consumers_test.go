package modeltest

import (
	"fmt"
	"net"
	"strconv"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/amqp010test"
	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/dev/stomptest"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/rigs/conservation"
	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

const (
	// smallMessage is the size limit of some AMQP 1.0 consumers.
	smallMessage = 1000
	// A visit has this many turns, in which the consumer settles what has arrived.
	visitTurns = 3
	// noVerdict leaves a delivery unsettled.
	noVerdict model.Verdict = "none"
)

// visit lets a consumer of any protocol come, fail on some messages, and leave or crash.
func (a *app) visit() {
	consume := pick(a.run, a.consume091, a.consume091, a.consume1, a.consume010, a.consumeSTOMP)
	switch {
	case a.isStream():
		consume = a.consume091
	case a.has(overMQTT) && !a.oneIn(3):
		consume = a.consumeMQTT
	}
	// The broker ends a consumer that is late, and refuses a selector if the queue has groups.
	if err := catch(consume); !a.has(timingOut) && !(a.has(selecting) && a.has(grouped)) {
		a.must(err)
	}
}

// think is the time that a consumer takes before it settles.
func (a *app) think() {
	pause := 5 * time.Millisecond
	if a.has(timingOut) && a.oneIn(4) {
		pause = slowness
	}
	time.Sleep(pause) // pause: a slow consumer is part of the workload, and no result depends on the time
}

// verdict decides about a delivery, and enters that in the ledger.
func (a *app) verdict(body string) model.Verdict {
	verdict := pick(a.run, model.Ack, model.Ack, model.Reject, model.Reject, model.Requeue, model.Fail, noVerdict)
	if a.has(retrying) && a.oneIn(2) {
		verdict = model.Reject
	}
	switch {
	case a.isStream():
		return model.Ack
	case verdict == model.Ack:
		a.ledger.Consume(label(body))
	case verdict == model.Reject:
		a.ledger.Ask(nearHost, a.queue, conservation.Rejection, label(body))
	}
	return verdict
}

func (a *app) subscribe091(c *connection, arguments amqp.Table) (*amqp.Channel, <-chan amqp.Delivery) {
	ch := a.newChannel(c)
	a.must(ch.Qos(pick(a.run, 1, 4), 0, false))
	if a.has(selecting) {
		arguments["x-selector"] = "color = 'red'"
	}
	deliveries, err := ch.Consume(a.queue, "", false, false, false, false, arguments)
	a.must(err)
	return ch, deliveries
}

func (a *app) consume091() {
	c, err := a.dial(nearHost, model.Admin, model.Admin)
	a.must(err)
	defer c.socket.Close()
	arguments := amqp.Table{}
	if a.isStream() {
		arguments["x-stream-offset"] = "first"
	}
	ch, deliveries := a.subscribe091(c, arguments)
	for range visitTurns {
		a.must(roundTrip(ch))
		got := arrived(deliveries)
		a.think()
		for _, d := range got {
			if verdict := a.verdict(string(d.Body)); verdict != noVerdict {
				a.sendVerdict(ch, d.DeliveryTag, false, verdict)
			}
		}
	}
	if a.oneIn(2) {
		a.must(c.Close())
	}
}

// arrived returns the deliveries that come without a pause.
func arrived(deliveries <-chan amqp.Delivery) (got []amqp.Delivery) {
	for {
		select {
		case d, open := <-deliveries:
			if !open {
				return got
			}
			got = append(got, d)
		case <-time.After(2 * time.Millisecond):
			return got
		}
	}
}

var outcomes = map[model.Verdict]amqp1.State{
	model.Ack:     {Code: amqp1.CodeAccepted},
	model.Reject:  {Code: amqp1.CodeRejected},
	model.Requeue: {Code: amqp1.CodeReleased},
	model.Fail:    {Code: amqp1.CodeModified, DeliveryFailed: true},
}

func (a *app) consume1() {
	s, attach := a.begin(&model.Host{Name: nearHost}), amqp1test.From(amqp1test.Queue(a.queue))
	defer a.cut(s.Conn)
	if a.has(selecting) {
		attach.Source.Filter = colorFilter("red")
	}
	if a.oneIn(4) {
		attach.MaxMessageSize = smallMessage
	}
	link := s.Attach(attach)
	link.Credit(pick[uint32](a.run, 2, 8))
	for range visitTurns {
		s.Sync()
		a.think()
		for _, d := range link.Deliveries {
			if verdict := a.verdict(d.Body()); verdict != noVerdict {
				d.Settle(outcomes[verdict])
			} else if a.oneIn(2) && !a.has(replicated) { // that asks for another consumer, but a quorum queue would drop the message
				d.Settle(amqp1.State{Code: amqp1.CodeModified, UndeliverableHere: true})
			}
		}
		link.Deliveries = nil
	}
	if a.oneIn(2) {
		s.Conn.Close()
	}
}

// listenSlowly accepts everything over AMQP 1.0, but its prefetch takes longer than the consumer timeout. It must come to an end.
func (a *app) listenSlowly() {
	const prefetch, maxAccepts = 10, 8
	a.publishSome()
	s, accepts := a.begin(&model.Host{Name: nearHost}), map[string]int{}
	defer a.cut(s.Conn)
	link := s.Receiver(amqp1test.Queue(a.queue))
	link.Credit(prefetch)
	for s.Sync(); len(link.Deliveries) > 0; s.Sync() {
		d := link.Receive()
		name := label(d.Body())
		if accepts[name]++; accepts[name] > maxAccepts {
			a.failf("%w: a slow consumer has accepted %s %d times", conservation.ErrLoop, name, maxAccepts)
		}
		time.Sleep(consumerTimeout / 2) // pause: the consumer is slow
		a.ledger.Consume(name)
		d.Accept()
		link.Credit(uint32(max(prefetch-len(link.Deliveries), 0)))
	}
}

func (a *app) consume010() {
	a.inSession(&model.Host{Name: nearHost}, func(s *amqp010test.Session) {
		a.must(s.Subscribe(a.queue, a.id, pick[uint32](a.run, 2, 8)))
		for range visitTurns {
			a.must(s.Sync())
			a.think()
			for _, d := range s.Received() {
				switch verdict, ids := a.verdict(string(d.Body)), amqp010.SetOf(d.ID); verdict {
				case model.Ack:
					a.must(s.Accept(d.ID))
				case model.Reject:
					a.must(s.Run(&amqp010.MessageReject{Transfers: ids}))
				case model.Requeue, model.Fail:
					a.must(s.Run(&amqp010.MessageRelease{Transfers: ids, SetRedelivered: verdict == model.Fail}))
				}
			}
		}
	})
}

// consumeSTOMP also publishes a message, whose receipt is its confirm.
func (a *app) consumeSTOMP() {
	socket, err := net.DialTimeout("tcp", a.entry().broker.STOMPAddress(a.test), a.timeout)
	a.must(err)
	defer socket.Close()
	c := stomptest.New(socket, a.timeout)
	a.must(c.LogIn(model.Admin, model.Admin, nearHost))
	a.must(c.Call("SUBSCRIBE", "", "id", a.id, "destination", "/amq/queue/"+a.queue, "ack", "client-individual", "prefetch-count", "4"))
	for range visitTurns {
		a.must(c.Ask(stomptest.Ping()))
		a.think()
		got := c.Messages
		c.Messages = nil
		for _, m := range got {
			if verdict := a.verdict(m.Body); verdict == model.Ack {
				a.must(c.Call("ACK", "", "id", m.Headers["ack"]))
			} else if verdict != noVerdict {
				a.must(c.Call("NACK", "", "id", m.Headers["ack"], "requeue", strconv.FormatBool(verdict != model.Reject)))
			}
		}
	}
	if len(a.awaits) == 0 && !a.has(limited) { // otherwise the host or the queue may be full
		a.messages++
		name := fmt.Sprint(a.id, "-", a.messages)
		a.sent, a.due = append(a.sent, name), append(a.due, name)
		a.must(c.Call("SEND", name, "destination", "/amq/queue/"+a.queue, "persistent", "true", "color", "red", "x-deduplication-header", name))
		a.ledger.Confirm(name)
	}
}

// consumeMQTT resumes the session, and acks all messages or none.
func (a *app) consumeMQTT() {
	name := deviceName{nearHost, a.id}
	a.dialDevice(name, model.Connection{V5: a.oneIn(2), Stored: true, Lazy: a.oneIn(2)})
	d := a.devices[name]
	defer d.Close()
	a.think()
	d.roundTrip()
}

// linger leaves consumers at both ends of a federated queue, and publishes a message that their selectors do not want.
func (a *app) linger() {
	if !a.has(federated) || a.isStream() || a.has(selecting) && a.has(grouped) {
		return
	}
	for _, host := range []string{nearHost, farHost} {
		a.subscribe091(a.connection(&model.Host{Name: host}), amqp.Table{"x-consumer-timeout": day})
	}
	m := model.Message{Key: a.queue, Body: a.id + "-unwanted", Color: "blue", Persistent: true}
	a.publishConfirmed(a.connection(&model.Host{Name: farHost}), &m, model.Outcome{Routed: true})
}
