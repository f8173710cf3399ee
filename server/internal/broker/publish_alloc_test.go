package broker_test

import (
	"sync/atomic"
	"testing"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// quietSink keeps the last delivery and forgets the rest.
type quietSink struct{ last atomic.Uint64 }

func (s *quietSink) Deliver(ds []queue.Delivery)  { s.last.Store(uint64(ds[len(ds)-1].Tag)) }
func (s *quietSink) Confirm(uint16, uint64, bool) {}
func (s *quietSink) Cancel(uint16, string)        {}

func (s *quietSink) Facts() *broker.Facts  { return nil }
func (s *quietSink) Refuse(uint16, uint64) {}
func (s *quietSink) Return([]byte)         {}

func (s *quietSink) CloseSession(*queue.Session, *refusal.Error) {}
func (s *quietSink) CloseConnection(*refusal.Error)              {}

func (s *quietSink) Content(uint16, *message.Message) []byte            { return nil }
func (s *quietSink) Reply(uint16, string, queue.Tag, amqp.Keys, []byte) {}

func TestMessageInSteadyStateCostsNoAllocation(t *testing.T) {
	for _, name := range []string{"guest", "foreign"} {
		t.Run(name, func(t *testing.T) { messageCostsNoAllocation(t, name) })
	}
}

func messageCostsNoAllocation(t *testing.T, name string) {
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 64 << 20, Logins: []access.Step{{Name: "internal"}, {Name: "elsewhere", Backend: &elsewhere{}}}})
	sink := &quietSink{}
	c, err := f.Broker.Connect(f.User(name, "guest"), "/", sink)
	if err != nil {
		t.Fatal(err)
	}
	s := f.OpenChannel(c, 1)
	t.Cleanup(func() {
		s.Close()
		c.Close()
		f.Stop()
	})
	if _, err := c.DeclareQueue(topology.QueueDeclaration{Name: "q", Durable: true}); err != nil {
		t.Fatal(err)
	}
	consumer := &queue.Consumer{Tag: "c", Session: s.Session}
	if err := c.Consume("q", consumer, func() {}); err != nil {
		t.Fatal(err)
	}
	const batch = 100
	p := coretest.Publication("", "q", coretest.Persistent, "0123456789")
	settled := uint64(0)
	round := func() {
		for range batch {
			if _, err := s.Publish(p); err != nil {
				t.Fatal(err)
			}
		}
		if err := c.Flush(); err != nil {
			t.Fatal(err)
		}
		if last := sink.last.Load(); last > settled {
			s.Settle(0, queue.Tag(last), true, queue.Acked)
			c.Outlet.Sent(int(last-settled), int64(last-settled)*10)
			settled = last
			if err := c.FlushSettles(); err != nil {
				t.Fatal(err)
			}
		}
	}
	for range 100 {
		round()
	}
	// The journal writer allocates a little for each of its rounds, beside us and seldom.
	if got := testing.AllocsPerRun(200, round) / batch; got > 0.05 {
		t.Errorf("%v allocations a message", got)
	}
}
