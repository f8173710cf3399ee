package measure

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/internal/dev/proc"
)

const (
	jobTime       = 3 * time.Second
	callTime      = 200 * time.Millisecond
	callTimeout   = 3 * time.Second
	publishPause  = 100 * time.Millisecond
	reconnectWait = time.Second
	eventPause    = 10 * time.Millisecond
	ackBatch      = 50
	queuedJobs    = 2000 // enough for a quarter of an hour
)

// harm is what a fleet has noticed.
type harm struct {
	closed, repeatedJobs, failedCalls, missed, wills int
	longestWait, longestSilence                      time.Duration
}

// fleet is 31 clients, which are spread over the nodes at first. Each has a goroutine. A client that loses its connection, or cannot make one,
// waits for a second and tries a random node.
type fleet struct {
	nodes                                    []member
	orders, jobs, calls, wills, events, news string // queues, and the topic of the broadcasts
	cancel                                   context.CancelFunc
	goroutines                               sync.WaitGroup
	clients                                  []*fleetClient

	mu struct {
		sync.Mutex
		harm
		finishing bool            // no more messages are published
		started   map[string]bool // jobs
		ordered   map[string]bool // confirmed
		announced []string        // broadcasts that the broker has answered
	}
}

// fleetClient is one client, across its connections.
type fleetClient struct {
	*fleet
	name string

	// Owned by its goroutine.
	sent  int       // messages
	since time.Time // of the first attempt to publish the current order; zero if there is none

	// Guarded by the fleet's lock.
	connected bool
	workedAt  time.Time       // when it last had a confirm, a delivery or a reply
	heard     map[string]bool // broadcasts; nil unless it subscribes
	failure   error           // the latest
}

// behaviour uses one connection to a node until that fails. It calls noteConnected once it is set up.
type behaviour func(*fleetClient, context.Context, member) error

// startFleet declares new queues, and returns once all clients work.
func startFleet(ctx context.Context, name string, nodes []member) (*fleet, error) {
	f := &fleet{nodes: nodes, orders: name + "-orders", jobs: name + "-jobs", calls: name + "-calls", wills: name + "-wills", events: name + "-events", news: name + "-news"}
	f.mu.started, f.mu.ordered = map[string]bool{}, map[string]bool{}
	if err := f.declare(ctx); err != nil {
		return nil, fmt.Errorf("declare the queues: %w", err)
	}
	running, cancel := context.WithCancel(ctx)
	f.cancel = cancel
	f.start(running, "subscriber", 6, (*fleetClient).subscribe)
	f.start(running, "device", 6, (*fleetClient).beDevice)
	f.start(running, "server", 3, (*fleetClient).serve)
	err := f.awaitAll(ctx, time.Time{}) // they must miss nothing yet
	if err == nil {
		f.start(running, "worker", 6, (*fleetClient).work)
		f.start(running, "caller", 3, (*fleetClient).call)
		f.start(running, "publisher", 3, (*fleetClient).order)
		f.start(running, "broadcaster", 3, (*fleetClient).broadcast)
		f.start(running, "batcher", 1, (*fleetClient).ackInBatches)
		err = f.awaitAll(ctx, time.Time{})
	}
	if err != nil {
		f.stop()
		return nil, err
	}
	return f, nil
}

// declare makes one of the three busy queues at each node, because RabbitMQ's node then leads it. It also queues the jobs.
func (f *fleet) declare(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, proc.ClusterTimeout)
	defer cancel()
	for i, name := range []string{f.orders, f.jobs, f.calls, f.wills, f.events} {
		err := withChannel(ctx, f.nodes[min(i, len(f.nodes)-1)], func(ch *amqp091.Channel) error {
			_, err := ch.QueueDeclare(name, true, false, false, false, amqp091.Table{"x-queue-type": "quorum"})
			return err
		})
		if err != nil {
			return err
		}
	}
	return withChannel(ctx, f.nodes[0], func(ch *amqp091.Channel) error {
		err := errors.Join(ch.QueueBind(f.wills, f.wills, topicExchange, false, nil), ch.Confirm(false))
		for job := 1; job < queuedJobs && err == nil; job++ {
			err = ch.Publish("", f.jobs, false, false, persistentMessage(fmt.Sprint(job)))
		}
		if err != nil {
			return err
		}
		if ok, err := publishConfirmed(ch, "", f.jobs, persistentMessage("last")); !ok {
			return errors.Join(errors.New("the jobs are not confirmed"), err)
		}
		return nil
	})
}

// start spreads clients of one kind over the nodes.
func (f *fleet) start(ctx context.Context, kind string, count int, behave behaviour) {
	for i := range count {
		c := &fleetClient{fleet: f, name: fmt.Sprint(kind, "-", i)}
		f.clients = append(f.clients, c)
		f.goroutines.Go(func() {
			for node := f.nodes[i%len(f.nodes)]; ; node = f.nodes[rand.N(len(f.nodes))] {
				c.noteEnded(behave(c, ctx, node))
				if lab.Sleep(ctx, reconnectWait) != nil {
					return
				}
			}
		})
	}
}

func (f *fleet) stop() {
	f.cancel()
	f.goroutines.Wait()
}

// locked calls do under the fleet's lock.
func (f *fleet) locked(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

func (c *fleetClient) noteConnected() { c.locked(func() { c.connected = true }) }

// noteWork notes that the client's connection works, and calls count under the lock.
func (c *fleetClient) noteWork(count func()) {
	c.locked(func() {
		c.workedAt = time.Now()
		count()
	})
}

func (c *fleetClient) noteEnded(why error) {
	c.locked(func() {
		if c.connected {
			c.mu.closed++
		}
		c.connected, c.failure = false, why
	})
}

// awaitAll waits until each client is connected, and has worked since a time.
func (f *fleet) awaitAll(ctx context.Context, since time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, proc.ClusterTimeout)
	defer cancel()
	for {
		var idle error
		f.locked(func() {
			if i := slices.IndexFunc(f.clients, func(c *fleetClient) bool { return !c.connected || c.workedAt.Before(since) }); i >= 0 {
				idle = errors.Join(fmt.Errorf("%s does not work", f.clients[i].name), f.clients[i].failure)
			}
		})
		if idle == nil {
			return nil
		}
		if err := lab.Sleep(ctx, 50*time.Millisecond); err != nil {
			return errors.Join(idle, err)
		}
	}
}

// awaitRecovery waits until each client has worked again. Every worker has then taken another job, so interrupted ones have been repeated.
func (f *fleet) awaitRecovery(ctx context.Context) error {
	return f.awaitAll(ctx, time.Now().Add(reconnectWait)) // earlier work may have come from a buffer
}

// finish lets the clients recover, and returns what they have noticed. It fails if a confirmed order is lost.
func (f *fleet) finish(ctx context.Context) (h harm, err error) {
	// A call that was under way during the event may still time out.
	if err := f.awaitAll(ctx, time.Now().Add(callTimeout)); err != nil {
		return h, err
	}
	f.locked(func() { f.mu.finishing = true })
	if err := lab.Sleep(ctx, time.Second); err != nil { // for the last broadcasts
		return h, err
	}
	var orders map[string]bool
	f.locked(func() {
		h, orders = f.mu.harm, maps.Clone(f.mu.ordered)
		for _, c := range f.clients {
			for _, body := range f.mu.announced {
				if c.heard != nil && !c.heard[body] {
					h.missed++
				}
			}
		}
	})
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	err = withChannel(ctx, f.nodes[2], func(ch *amqp091.Channel) error { // no event kills that node
		wills, err := ch.QueueDeclarePassive(f.wills, true, false, false, false, nil)
		if h.wills = wills.Messages; err != nil {
			return err
		}
		return receiveAll(ch, f.orders, orders)
	})
	return h, err
}

// receiveAll consumes until it has seen the wanted bodies, or the connection closes.
func receiveAll(ch *amqp091.Channel, queue string, wanted map[string]bool) error {
	deliveries, err := ch.Consume(queue, "", true, false, false, false, nil)
	for err == nil && len(wanted) > 0 {
		d, open := <-deliveries
		if !open {
			return fmt.Errorf("%w: %d confirmed ones have not arrived", lab.ErrMessages, len(wanted))
		}
		delete(wanted, string(d.Body))
	}
	return err
}
