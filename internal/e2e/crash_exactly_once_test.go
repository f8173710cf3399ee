package e2e_test

import (
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
)

// victim is a broker or a cluster, and the ways to kill it.
type victim struct {
	url  func() string // waits until it serves clients
	kill func()        // ends the process that has the queues, and starts it again

	mu      sync.Mutex
	sockets []*net.TCPConn
}

// Small files and a short history make the broker compact and delete its log during a test.
var shortHistory = []string{"--segment-size", "4MiB", "--retain-bytes", "8MiB"}

func singleVictim(t *testing.T) *victim {
	b := brokertest.Start(t, t.TempDir(), shortHistory...)
	brokertest.UseHeader(t, b.Dir, "x-sequence")
	return &victim{url: func() string { return b.URL }, kill: func() {
		b.Kill()
		b = brokertest.Start(t, b.Dir, shortHistory...)
	}}
}

func clusterVictim(t *testing.T) *victim {
	cluster := brokertest.StartCluster(t, shortHistory...)
	check(t, cluster.Leader(t).Request("PUT", "/api/vhosts/%2F", map[string]bool{"ignore_sequence": false}, nil))
	return &victim{url: func() string { return cluster.Leader(t).URL }, kill: func() {
		leader := cluster.Leader(t)
		leader.Kill()
		leader.Start(t)
	}}
}

// session runs a client on a connection of its own.
func (v *victim) session(url string, client func(*amqp.Channel) error) error {
	conn, err := amqp.DialConfig(url, amqp.Config{Dial: func(network, address string) (net.Conn, error) {
		socket, err := net.DialTimeout(network, address, brokertest.Timeout)
		if err == nil {
			v.mu.Lock()
			defer v.mu.Unlock()
			v.sockets = append(v.sockets, socket.(*net.TCPConn))
		}
		return socket, err
	}})
	if err != nil {
		return err
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	return client(ch)
}

// cut resets all connections.
func (v *victim) cut() {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, socket := range v.sockets {
		_, _ = socket.SetLinger(0), socket.Close()
	}
	v.sockets = nil
}

// insist repeats a client until it succeeds, because a busy machine can cause an election at any time.
func (v *victim) insist(t *testing.T, client func(*amqp.Channel) error) {
	t.Helper()
	var err error
	for range 20 {
		if err = v.session(v.url(), client); err == nil {
			return
		}
	}
	t.Fatal(err)
}

func (v *victim) declare(t *testing.T, name string, args amqp.Table) {
	v.insist(t, func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclare(name, true, false, false, false, args)
		return err
	})
}

// round runs clients, and injects a fault as soon as one of them calls its second argument or ends.
func (v *victim) round(t *testing.T, fault func(), clients ...func(ch *amqp.Channel, reached func()) error) {
	url, due := v.url(), make(chan bool, 1)
	reached := sync.OnceFunc(func() { due <- true })
	var running, connecting sync.WaitGroup
	connecting.Add(len(clients))
	for _, client := range clients {
		running.Go(func() {
			connected := sync.OnceFunc(connecting.Done)
			defer reached()
			defer connected()
			_ = v.session(url, func(ch *amqp.Channel) error { // the fault ends it
				connected()
				return client(ch, reached)
			})
		})
	}
	connecting.Wait() // a client that connected later would escape the fault
	brokertest.Await(t, "the clients' progress", due)
	fault()
	running.Wait()
}

// wantEachOnce checks that the bodies in a queue are the numbers below n, each once.
func (v *victim) wantEachOnce(t *testing.T, queue string, n int) {
	t.Helper()
	var copies []int
	v.insist(t, func(ch *amqp.Channel) error {
		copies = make([]int, n)
		q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
		if err != nil {
			return err
		}
		deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
		if err != nil {
			return err
		}
		for range q.Messages {
			d, open := <-deliveries
			if !open {
				return amqp.ErrClosed
			}
			i, _ := strconv.Atoi(string(d.Body))
			copies[i]++
		}
		return nil
	})
	lost, doubled := 0, 0
	for _, count := range copies {
		lost, doubled = lost+max(1-count, 0), doubled+max(count-1, 0)
	}
	t.Logf("%s: %d messages, %d lost, %d duplicates", queue, n, lost, doubled)
	if lost+doubled > 0 {
		t.Fail()
	}
}

// retrier publishes the numbers from first up to end. On each connection it starts again before its first unconfirmed message.
type retrier struct {
	queue      string
	first, end int
	bySequence bool // else by message id

	confirmed, sent int // the numbers below these
	resent          int
}

func newRetrier(queue string, first, end int, bySequence bool) *retrier {
	return &retrier{queue: queue, first: first, end: end, bySequence: bySequence, confirmed: first, sent: first}
}

// publish sends up to the number until, and calls sending with each number.
func (r *retrier) publish(ch *amqp.Channel, until int, sending func(n int)) error {
	const window, lostConfirms = 500, 5
	if err := ch.Confirm(false); err != nil {
		return err
	}
	var open []*amqp.DeferredConfirmation
	for next := max(r.confirmed-lostConfirms, r.first); next < until || len(open) > 0; {
		if len(open) == window || next >= until {
			if !open[0].Wait() {
				return errors.New("no confirm")
			}
			open = open[1:]
			r.confirmed = max(r.confirmed, next-len(open))
			continue
		}
		m := brokertest.Persistent(strconv.Itoa(next))
		if r.bySequence {
			m.Headers = amqp.Table{"x-producer": fmt.Sprint("from ", r.first), "x-sequence": int64(next)}
		} else {
			m.MessageId = string(m.Body)
		}
		sending(next)
		confirm, err := ch.PublishWithDeferredConfirm("", r.queue, false, false, m)
		if err != nil {
			return err
		}
		if open = append(open, confirm); next < r.sent {
			r.resent++
		}
		next++
		r.sent = max(r.sent, next)
	}
	return nil
}

func (r *retrier) finish(t *testing.T, v *victim) {
	v.insist(t, func(ch *amqp.Channel) error { return r.publish(ch, r.end, func(int) {}) })
}

func TestExactlyOncePublishing(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		start func(*testing.T) *victim
		kills int
	}{"brokers": {singleVictim, testsize.Pick(1, 3, 50)}, "leaders": {clusterVictim, testsize.Pick(1, 1, 20)}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const publishers = 4
			each, v := testsize.Pick(500, 2000, 1_000_000/publishers), c.start(t)
			v.declare(t, "orders", amqp.Table{"x-deduplicate-ids": "1d"})
			var all []*retrier
			for i := range publishers {
				all = append(all, newRetrier("orders", i*each, (i+1)*each, i%2 == 0))
			}
			rounds := 2 * c.kills
			for round := range rounds {
				var clients []func(*amqp.Channel, func()) error
				for _, r := range all {
					at, until := r.first+(round+1)*each/(rounds+2), r.first+(round+2)*each/(rounds+2)
					clients = append(clients, func(ch *amqp.Channel, reached func()) error {
						return r.publish(ch, until, func(n int) {
							if n >= at {
								reached()
							}
						})
					})
				}
				v.round(t, []func(){v.kill, v.cut}[round%2], clients...)
			}
			resent := 0
			for _, r := range all {
				r.finish(t, v)
				resent += r.resent
			}
			t.Logf("%d kills, %d resets of all connections, %d messages sent again", c.kills, c.kills, resent)
			v.wantEachOnce(t, "orders", publishers*each)
		})
	}
}

// transform copies messages from "in" to "out" in transactions, until its channel closes or committed returns false. It also sends each
// result twice to "audit", which deduplicates.
func transform(ch *amqp.Channel, committed func() bool) error {
	if err := errors.Join(ch.Qos(20, 0, false), ch.Tx()); err != nil {
		return err
	}
	deliveries, err := ch.Consume("in", "", false, false, false, false, nil)
	for err == nil {
		d, open := <-deliveries
		if !open {
			return amqp.ErrClosed
		}
		result := brokertest.Persistent(string(d.Body))
		result.MessageId = string(d.Body)
		for _, queue := range []string{"out", "audit", "audit"} {
			err = errors.Join(err, ch.Publish("", queue, false, false, result))
		}
		if err = errors.Join(err, d.Ack(false), ch.TxCommit()); err == nil && !committed() {
			return nil
		}
	}
	return err
}

func TestExactlyOnceTransform(t *testing.T) {
	t.Parallel()
	const perRound = 20
	kills, v := testsize.Pick(2, 6, 1000), singleVictim(t)
	v.declare(t, "in", nil)
	v.declare(t, "out", nil)
	v.declare(t, "audit", amqp.Table{"x-deduplicate-ids": "1d"})
	feeder := newRetrier("in", 0, 2*perRound*(kills+1), true)
	for round := range kills {
		var done atomic.Int64
		work := func(ch *amqp.Channel, reached func()) error {
			return transform(ch, func() bool {
				if done.Add(1) > int64(round%perRound) {
					reached()
				}
				return true
			})
		}
		v.round(t, v.kill, work, work, func(ch *amqp.Channel, _ func()) error {
			closed := ch.NotifyClose(make(chan *amqp.Error, 1))
			if err := feeder.publish(ch, 2*perRound*(round+1), func(int) {}); err != nil {
				return err
			}
			<-closed // ending would bring the kill forward
			return nil
		})
	}
	feeder.finish(t, v)
	v.insist(t, func(ch *amqp.Channel) error {
		in, err := ch.QueueDeclarePassive("in", true, false, false, false, nil)
		if left := in.Messages; err == nil && left > 0 {
			err = transform(ch, func() bool {
				left--
				return left > 0
			})
		}
		return err
	})
	t.Logf("%d kills, %d inputs sent again", kills, feeder.resent)
	v.wantEachOnce(t, "out", feeder.end)
	v.wantEachOnce(t, "audit", feeder.end)
}
