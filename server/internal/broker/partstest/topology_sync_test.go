package partstest_test

import (
	"errors"
	"os"
	"sync/atomic"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/wal"
)

// A redeclaration also promises durability, so it must wait for the first declaration's sync.
func TestAnswerThatSomethingExistsWaitsForItsSync(t *testing.T) {
	t.Parallel()
	exchange := topology.ExchangeDeclaration{Name: "x", Type: "fanout", Durable: true}
	queue := topology.QueueDeclaration{Name: "q", Durable: true}
	for name, declare := range map[string]func(c *broker.Connection) error{
		"exchange": func(c *broker.Connection) error { return c.DeclareExchange(exchange) },
		"queue":    func(c *broker.Connection) error { _, err := c.DeclareQueue(queue); return err },
		"binding":  func(c *broker.Connection) error { return c.BindQueue("amq.fanout", "there", "", amqp.Table{}) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var broken atomic.Bool
			syncing, fail := make(chan struct{}, 1), make(chan struct{})
			disk := wal.Disk{Datasync: func(f *os.File) error {
				if !broken.Load() {
					return f.Sync()
				}
				select {
				case syncing <- struct{}{}:
				default:
				}
				<-fail
				return errors.New("power cut")
			}}
			b, err := broker.Open(broker.Config{Data: t.TempDir(), SegmentSize: 256 << 10, Disk: disk})
			if err != nil {
				t.Fatal(err)
			}
			defer b.Close() // its log has failed
			f := &coretest.Fixture{TB: t, Broker: b}
			one, other := f.Client(), f.Client()
			one.Queue(topology.QueueDeclaration{Name: "there", Durable: true})
			broken.Store(true)
			answers := make(chan error, 2)
			go func() { answers <- declare(one.Connection) }()
			<-syncing
			go func() { answers <- declare(other.Connection) }()
			close(fail)
			for range 2 {
				if err := <-answers; err == nil {
					t.Error("declared, and not on disk")
				}
			}
			one.Disconnect()
			other.Disconnect()
		})
	}
}
