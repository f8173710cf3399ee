package measure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/scratch"
	"github.com/millrace-mq/millrace/internal/dev/proc"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/client"
)

const (
	orderQueues = 20
	// relatedOrders is how many consecutive orders share a correlation id.
	relatedOrders = 4
	// largeTotal is exceeded by one order in a thousand.
	largeTotal = 999
)

// orderLog is a data folder with JSON orders of about 700 bytes. Each has a message id, a correlation id and a trace id.
type orderLog struct {
	millrace string
	folder   *scratch.Folder
	count    int

	large int // orders whose total exceeds largeTotal
}

func (l *orderLog) data() string { return filepath.Join(l.folder.Path, "data") }

// command returns the arguments that run a subcommand of 'millrace log' on the folder.
func (l *orderLog) command(args ...string) []string {
	return append(append([]string{l.millrace, "log"}, args...), "--data", l.data())
}

func orderQueue(n int) string    { return fmt.Sprint("t", n%orderQueues) }
func correlationID(n int) string { return orderID(-1 - n/relatedOrders) }

// orderID returns the UUID of order n.
func orderID(n int) string {
	id := fmt.Sprintf("%016x%016x", scatter(uint64(2*n+1)), scatter(uint64(2*n+2)))
	return id[:8] + "-" + id[8:12] + "-" + id[12:16] + "-" + id[16:20] + "-" + id[20:]
}

// serve starts a broker on the folder, declares the queues, calls use, and stops the broker.
func (l *orderLog) serve(ctx context.Context, use func(client.Address) error) error {
	var ports proc.Ports
	defer ports.Release()
	address := asGuest("")
	if err := ports.Assign("127.0.0.1", &address.Host); err != nil {
		return err
	}
	cmd := exec.Command(l.millrace, "serve", "--data", l.data(), "--listen", address.Host, "--http", "none", "--mqtt", "none")
	workIn(l.folder)(cmd)
	broker, err := proc.Start(cmd)
	if err != nil {
		return err
	}
	defer broker.Stop(time.Minute)
	if err := broker.AwaitAMQP(ctx, address.Host); err != nil {
		return err
	}
	if err := declareOrderQueues(ctx, address); err != nil {
		return err
	}
	return use(address)
}

func declareOrderQueues(ctx context.Context, address client.Address) error {
	conn, err := client.Dial(ctx, address, client.Config{})
	if err != nil {
		return err
	}
	defer conn.HangUp()
	for n := range orderQueues {
		queue := orderQueue(n)
		if _, err := conn.Ask(&amqp.QueueDeclare{Queue: queue, Durable: true}, amqp.QueueDeclareOkID); err != nil {
			return err
		}
		if _, err := conn.Ask(&amqp.QueueBind{Queue: queue, Exchange: "amq.topic", RoutingKey: "order." + queue + ".*"}, amqp.QueueBindOkID); err != nil {
			return err
		}
	}
	return nil
}

// publish sends all orders, and writes each body to bodies as a line.
func (l *orderLog) publish(ctx context.Context, address client.Address, bodies io.Writer) error {
	conn, err := client.Dial(ctx, address, client.Config{})
	if err != nil {
		return err
	}
	defer conn.HangUp()
	publisher, err := client.NewPublisher(conn, client.PublisherConfig{Window: 5000})
	if err != nil {
		return err
	}
	defer publisher.HangUp()
	random := rand.New(rand.NewPCG(1, 1))
	var m client.Publishing
	for n := range l.count {
		l.compose(&m, n, random)
		_, publishErr := publisher.Publish(ctx, m)
		_, writeErr := fmt.Fprintf(bodies, "%s\n", m.Body)
		if err := cmp.Or(publishErr, writeErr); err != nil {
			return err
		}
	}
	return errors.Join(publisher.Flush(), publisher.Wait(ctx))
}

// compose makes m order number n. The total comes last, so a selector must read the whole body.
func (l *orderLog) compose(m *client.Publishing, n int, r *rand.Rand) {
	id, tenant, cents := orderID(n), orderQueue(n), r.IntN(100*(largeTotal+1))
	if cents > 100*largeTotal {
		l.large++
	}
	head := fmt.Appendf(m.Body[:0], `{"id":"%s","tenant":"%s",`, id, tenant)
	body := appendPurchase(head, r, 310+r.IntN(610)) // about 3 to 9 items
	m.Body = fmt.Appendf(body[:len(body)-1], `],"total":%d.%02d}`, cents/100, cents%100)
	m.Keys = amqp.MakeKeys("amq.topic", "order."+tenant+".created")
	m.Header = amqp.AppendHeader(m.Header[:0], uint64(len(m.Body)), &amqp.Properties{
		ContentType: "application/json", DeliveryMode: 2, MessageID: id, CorrelationID: correlationID(n),
		Headers: amqp.Table{"tenant": tenant, "traceparent": fmt.Sprintf("00-%016x%016x-%016x-01", r.Uint64(), r.Uint64(), r.Uint64())},
	})
}

// publishAndConsume is like publish, but consumes the queue of order 0 meanwhile, so every file has acks. At the end it consumes order 1.
func (l *orderLog) publishAndConsume(ctx context.Context, address client.Address) error {
	consumed := make(chan error, 1)
	go func() { consumed <- ackOrders(ctx, address, orderQueue(0), l.count/orderQueues) }()
	if err := errors.Join(l.publish(ctx, address, io.Discard), <-consumed); err != nil { // without messages, the consumer times out
		return err
	}
	return ackOrders(ctx, address, orderQueue(1), 1)
}

func ackOrders(ctx context.Context, address client.Address, queue string, count int) error {
	c, err := consume(ctx, address, queue, 100, nil)
	if err != nil {
		return err
	}
	for n := 0; n < count && err == nil; n++ {
		if _, err = c.next(""); err == nil {
			err = cmp.Or(c.ackEvery(1), ctx.Err())
		}
	}
	return errors.Join(err, c.Close())
}
