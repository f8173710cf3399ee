package measure

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/client"
)

// maxTransactionRatio is the target for the CPU time of a transactional message and its commit, as a multiple of W3's per message.
const maxTransactionRatio = 3.0

const (
	ordersQueue = "orders"
	checksQueue = "checks"
)

// transactionBench measures transactional messages.
type transactionBench struct {
	open int
}

func newTransactionBench(flags *flag.FlagSet) *transactionBench {
	b := &transactionBench{}
	flags.IntVar(&b.open, "open", 100_000, "transactions: how many are left open")
	return b
}

// measure compares transactional messages with W3, and measures the memory of open ones.
func (b *transactionBench) measure(ctx context.Context, t *trial) error {
	t.sheet.Table(fmt.Sprintf("Medians of %d pairs of runs", t.flags.rounds), "feature", "CPU time, as a multiple of W3's", "range")
	ratio, err := compareWithW3(ctx, t, "transactional message and commit", func() (float64, error) {
		used, err := measureShop(ctx, t, func(s *shop) error { return s.sell(ctx, t.flags.messages) })
		return float64(used.CPU.Nanoseconds()) / 1e3 / float64(t.flags.messages), err
	})
	if err != nil {
		return err
	}
	t.sheet.Target(ratio <= maxTransactionRatio, "at most %g times W3's CPU time", maxTransactionRatio)

	used, err := measureShop(ctx, t, func(s *shop) error { return s.leaveOpen(ctx, b.open) })
	if err != nil {
		return err
	}
	t.sheet.Table("Peak memory of the broker", "open transactions", "MiB", "without mapped files")
	t.sheet.Row(fmt.Sprint(b.open), mebibytes(used.PeakRSS), mebibytes(used.PeakAnon))
	t.sheet.Target(used.PeakRSS <= maxMemory, "at most %s MiB", mebibytes(maxMemory))
	return nil
}

// measureShop returns what a new broker uses during run.
func measureShop(ctx context.Context, t *trial, run func(*shop) error) (used contender.Usage, err error) {
	err = t.brokers.withBroker(ctx, "", func(broker *contender.Running) error {
		s, err := openShop(ctx, broker.Address)
		if err != nil {
			return err
		}
		defer s.publisher.Close()
		if err := broker.Meter.Begin(); err != nil {
			return err
		}
		failure := run(s)
		used, err = broker.Meter.End()
		return errors.Join(failure, err)
	})
	return used, err
}

// shop publishes W3's messages, each in a transaction of its own.
type shop struct {
	address        client.Address
	publisher      *client.Publisher
	order, commit  numbered
	window, ackGap int // as in W3
}

// numbered is a message whose transaction id is rewritten in place.
type numbered struct {
	client.Publishing
	id []byte // part of Header
}

// idForm has the length of a UUID.
const idForm = "order-000000000000000000000000000000"

func newNumbered(exchange, key string, size int, p amqp.Properties) numbered {
	p.Headers["x-transaction-id"] = idForm
	header := amqp.AppendHeader(nil, uint64(size), &p)
	end := bytes.Index(header, []byte(idForm)) + len(idForm)
	return numbered{client.Publishing{Keys: amqp.MakeKeys(exchange, key), Header: header, Body: make([]byte, size)}, header[end-16 : end]}
}

func openShop(ctx context.Context, a client.Address) (*shop, error) {
	conn, err := client.Dial(ctx, a, client.Config{Product: "millrace bench"})
	if err != nil {
		return nil, err
	}
	w := w3(0)
	s := &shop{
		address: a, window: w.Window, ackGap: w.AckEvery,
		order:  newNumbered("", ordersQueue, 1<<10, amqp.Properties{DeliveryMode: amqp.Persistent, Headers: amqp.Table{"x-transaction-check": checksQueue}}),
		commit: newNumbered("amq.transaction", "commit", 0, amqp.Properties{Headers: amqp.Table{}}),
	}
	for _, name := range []string{ordersQueue, checksQueue} {
		if err == nil {
			_, err = conn.Call(client.FirstChannel, &amqp.QueueDeclare{Queue: name, Durable: true}, amqp.QueueDeclareOkID)
		}
	}
	if err == nil {
		s.publisher, err = client.NewPublisher(conn, client.PublisherConfig{Window: s.window})
	}
	if err != nil {
		conn.HangUp()
		return nil, err
	}
	return s, nil
}

func (s *shop) send(ctx context.Context, m numbered, n int) error {
	var number [8]byte
	binary.BigEndian.PutUint64(number[:], scatter(uint64(n)))
	hex.Encode(m.id, number[:])
	_, err := s.publisher.Publish(ctx, m.Publishing)
	return err
}

// leaveOpen returns when that many transactions are confirmed.
func (s *shop) leaveOpen(ctx context.Context, transactions int) error {
	for n := range transactions {
		if err := s.send(ctx, s.order, n); err != nil {
			return err
		}
	}
	return s.publisher.Wait(ctx)
}

// sell returns when that many messages are committed and consumed.
func (s *shop) sell(ctx context.Context, messages int) error {
	c, err := consume(ctx, s.address, ordersQueue, uint16(s.window), nil)
	if err != nil {
		return err
	}
	defer c.HangUp()
	consumed := make(chan error, 1)
	go func() {
		var err error
		for n := 0; n < messages && err == nil; n++ {
			if _, err = c.next(""); err == nil {
				err = c.ackEvery(uint64(s.ackGap))
			}
		}
		consumed <- err
	}()
	if err := s.commitAll(ctx, messages); err != nil {
		c.HangUp()
		<-consumed
		return err
	}
	return <-consumed
}

// commitAll sends each commit a whole window after its message, which is therefore confirmed, as it must be before a database commits.
func (s *shop) commitAll(ctx context.Context, messages int) (err error) {
	for n := 0; n < messages+s.window && err == nil; n++ {
		if n < messages {
			err = s.send(ctx, s.order, n)
		}
		if n >= s.window && err == nil {
			err = s.send(ctx, s.commit, n-s.window)
		}
	}
	if err != nil {
		return err
	}
	return s.publisher.Wait(ctx)
}
