package load

import (
	"context"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// modeApp is the mode of the workloads of [Apps]. Messages counts their operations, Window is the number of publishes after which a
// producer waits for all confirms, and only consumers share Connections.
const modeApp Mode = -1

// app holds the settings that only modeApp has.
type app struct {
	prepare amqp.Method                               // each producer calls it once; nil for none
	operate func(*appProducer, context.Context) error // performs a producer's next operation

	replies    bool          // consumers answer each message by direct reply-to
	priorities int           // messages get one of this many levels at random; 0 for none
	ttl        time.Duration // messages wait this long in queue 1, which dead-letters them to queue 0
	drain      bool          // everything is published first, and only consuming is measured
	outage     time.Duration // the pause before a drain, in which the broker finishes writing
}

// Apps returns workloads that use a broker as applications do through a stock client. Messages have properties, each is acked
// singly, and every publish and ack is a write of its own. [Workload.Scale] is the only supported way to change them.
func Apps() []Workload {
	var all []Workload
	add := func(name, summary string, operations, producers, consumers int, change func(*Workload)) {
		w := Base()
		w.ID, w.Name, w.Summary, w.Mode = "A"+strconv.Itoa(len(all)+1), name, summary, modeApp
		w.Messages, w.Producers, w.Consumers = operations, producers, consumers
		w.Size, w.Persistent, w.Window, w.Prefetch, w.AckEvery = Bytes(500), true, 1, 250, 1
		w.Headers = amqp.Table{ // like a Celery task's
			"task": "billing.tasks.invoice", "id": labelMark, "root_id": labelMark, "lang": "py", "retries": int32(0),
			"origin": "api-7", "traceparent": "00-" + labelMark + labelMark + "-01",
		}
		w.app = app{prepare: &amqp.ConfirmSelect{}, operate: (*appProducer).publishConfirmed}
		change(&w)
		all = append(all, w)
	}
	drain := func(w *Workload) {
		w.Size, w.Headers, w.Window, w.Queues = Bytes(1<<10), nil, 1000, 100
		w.app.drain, w.app.outage = true, 3*time.Second
	}
	add("tasks", "tasks: each confirm awaited, prefetch 1", 50_000, 16, 32, func(w *Workload) { w.Prefetch = 1 })
	add("rpc", "calls with direct reply-to", 80_000, 16, 4, func(w *Workload) {
		w.Size, w.Headers, w.Persistent, w.Prefetch = Bytes(200), nil, false, 10
		w.app = app{prepare: &amqp.BasicConsume{Queue: directReplyTo, NoAck: true}, operate: (*appProducer).request, replies: true}
	})
	add("connect", "a connection for each message", 6000, 8, 1, func(w *Workload) {
		w.Prefetch, w.app = 100, app{operate: (*appProducer).connectAndPublish}
	})
	add("wait-queue", "a TTL of 1 s, then dead-lettered", 200_000, 4, 1, func(w *Workload) {
		w.Window, w.Queues, w.app.ttl = 50, 2, time.Second
	})
	add("drain-one", "drain of one of 100 backlogged queues", 600_000, 1, 1, drain)
	add("drain-all", "drain of 100 backlogged queues", 600_000, 1, 100, drain)
	add("priorities", "drain of ten priority levels", 400_000, 1, 1, func(w *Workload) {
		drain(w)
		w.Queues, w.Arguments, w.Unordered, w.app.priorities = 1, amqp.Table{"x-max-priority": int32(9)}, true, 10
	})
	add("subscribe", "exclusive queues declared, bound and deleted", 25_000, 8, 0, func(w *Workload) {
		w.app = app{operate: (*appProducer).subscribe}
	})
	add("many-queues", "5,000 queues, each with a consumer", 120_000, 4, 5000, func(w *Workload) {
		w.Window, w.Queues, w.Connections, w.Prefetch = 50, 5000, 20, 10
	})
	add("tx", "a transaction for each message", 50_000, 16, 1, func(w *Workload) {
		w.app = app{prepare: &amqp.TxSelect{}, operate: (*appProducer).commit}
	})
	return all
}

// random returns a pseudorandom number that depends only on the stamp, so every broker gets the same messages.
func (s stamp) random() uint64 { return rand.NewPCG(uint64(s.producer), s.sequence).Uint64() }

// queueOf returns the queue that must deliver a message in modeApp.
func (w *Workload) queueOf(s stamp) int {
	switch {
	case w.app.ttl > 0:
		return 0
	case w.app.drain:
		return int(s.sequence % uint64(w.Queues))
	}
	return int(s.random() % uint64(w.Queues))
}
