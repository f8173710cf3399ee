package measure

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/benchmarks/scorecard"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// w3 returns the workload W3: persistent 1 KiB messages, confirmed and acked.
func w3(messages int) load.Workload {
	w, _ := load.Find("W3")
	w.Messages = messages
	return w
}

// backlog returns a workload that leaves persistent messages of 16 bytes in a queue.
func backlog(queue string, messages int) load.Workload {
	w := w3(messages)
	w.Mode, w.QueueName, w.Size, w.Window = load.ModePublish, queue, load.Bytes(16), 10_000
	return w
}

// scatter maps consecutive numbers to distinct ones that look random. It is the finalizer of SplitMix64.
func scatter(n uint64) uint64 {
	n = (n ^ n>>30) * 0xbf58476d1ce4e5b9
	n = (n ^ n>>27) * 0x94d049bb133111eb
	return n ^ n>>31
}

// consumer reads one message at a time, with its headers. The load generator's consumers see only bodies.
type consumer struct {
	*client.Conn
	tag uint64 // of the last delivery
}

// consume subscribes to a queue on a connection of its own, which the caller must hang up.
func consume(ctx context.Context, a client.Address, queue string, prefetch uint16, arguments amqp.Table) (*consumer, error) {
	conn, err := client.Dial(ctx, a, client.Config{Product: "millrace bench"})
	if err != nil {
		return nil, err
	}
	conn.SetTimeout(client.CallTimeout)
	if _, err = conn.Call(client.FirstChannel, &amqp.BasicQos{PrefetchCount: prefetch}, amqp.BasicQosOkID); err == nil {
		_, err = conn.Call(client.FirstChannel, &amqp.BasicConsume{Queue: queue, Arguments: arguments}, amqp.BasicConsumeOkID)
	}
	if err != nil {
		conn.HangUp()
		return nil, fmt.Errorf("consume from %s: %w", queue, err)
	}
	return &consumer{Conn: conn}, nil
}

// nextBody waits for the next message for as long as it takes, and returns its body.
func (c *consumer) nextBody() (body []byte, err error) {
	c.SetTimeout(0)
	for size := uint64(math.MaxUint64); err == nil && uint64(len(body)) < size; {
		f, ok, nextErr := c.Next()
		switch err = nextErr; {
		case err != nil:
		case !ok:
			err = c.Fill()
		case f.Type == amqp.FrameBody:
			body = append(body, f.Payload...)
		case f.Type == amqp.FrameHeader:
			var h amqp.Header
			h, err = amqp.ParseHeader(f.Payload)
			size = h.BodySize
		case f.Type == amqp.FrameMethod && amqp.PeekMethod(f.Payload) == amqp.BasicDeliverID:
			c.tag++
		default:
			err = client.CloseOf(f)
		}
	}
	return body, err
}

// next waits for the next message, and returns an integer header of it, or 0.
func (c *consumer) next(header string) (int64, error) {
	for {
		f, ok, err := c.Next()
		switch {
		case err != nil:
		case !ok:
			c.SetTimeout(client.CallTimeout)
			err = c.Fill()
		case f.Type == amqp.FrameHeader:
			return numberIn(f.Payload, header)
		case f.Type == amqp.FrameMethod && amqp.PeekMethod(f.Payload) == amqp.BasicDeliverID:
			var d amqp.BasicDeliver
			err = d.Decode(f.Payload)
			c.tag = d.DeliveryTag
		default:
			err = client.CloseOf(f)
		}
		if err != nil {
			return 0, err
		}
	}
}

func numberIn(payload []byte, name string) (int64, error) {
	header, err := amqp.ParseHeader(payload)
	if err != nil {
		return 0, err
	}
	raw, ok := header.Headers()
	if !ok {
		return 0, nil
	}
	table, err := raw.Decode()
	n, _ := table[name].(int64)
	return n, err
}

// ackEvery acknowledges all deliveries after every nth.
func (c *consumer) ackEvery(nth uint64) error {
	if c.tag%nth != 0 {
		return nil
	}
	return c.Send(client.FirstChannel, &amqp.BasicAck{DeliveryTag: c.tag, Multiple: true})
}

// delayCells formats p50, p99 and the maximum in milliseconds.
func delayCells(delays []time.Duration) (cells []string) {
	for _, percent := range []int{50, 99, 100} {
		cells = append(cells, fmt.Sprintf("%.1f", scorecard.Percentile(delays, percent).Seconds()*1000))
	}
	return cells
}

func mebibytes(n int64) string { return fmt.Sprintf("%.0f", float64(n)/(1<<20)) }
