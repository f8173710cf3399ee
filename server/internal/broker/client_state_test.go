package broker_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// clientState describes what the virtual host keeps for clients: values, and the bodies of messages.
func clientState(f *coretest.Fixture) string {
	f.Helper()
	vh := f.Broker.VHost("/")
	records := make(map[string]segment.LSN)
	for _, k := range vh.ClientKeys.Stored(func(schema.KeyPrefix) bool { return true }) {
		records[k.Key] = k.Record
	}
	view := f.Broker.NewView()
	defer view.Release()
	var words []string
	for _, key := range slices.Sorted(maps.Keys(records)) {
		if err := view.Read(records[key], func(r segment.Record) error {
			found, value, _, err := state.StateValue(r)
			if p, _ := r.Publish(); value == nil {
				value = p.Body
			}
			words = append(words, fmt.Sprintf("%s=%s", found, value))
			return err
		}); err != nil {
			f.Errorf("state under %q: %v", key, err)
		}
	}
	return strings.Join(words, " ")
}

// holdState connects a client that can have state kept.
func holdState(f *coretest.Fixture) *coretest.Client {
	f.Helper()
	c := f.Client()
	if err := c.VHost().HoldClientState(); err != nil {
		f.Fatal(err)
	}
	coretest.SelectConfirms(f, c.Ch)
	return c
}

func awaitConfirm(c *coretest.Client, seq uint64) {
	c.F.Helper()
	c.Sink.Await(c.F, "confirm", func() bool { return c.Sink.ConfirmedLocked(c.Ch.Number) >= seq })
}

// keptMessage is a message that the host keeps under a key.
func keptMessage(exchange, key, stateKey, body string) *message.Message {
	table := message.Native{StateKey: []byte(stateKey), Data: []byte("more")}.AppendTo(nil)
	m := coretest.Publication(exchange, key, amqp.Properties{DeliveryMode: amqp.Persistent}, body)
	m.StateKey, m.Flags = stateKey, segment.FlagNative
	m.Header, _ = amqp.ParseHeader(m.Header.AppendWithHeaders(nil, table))
	return m
}

func TestClientStateOutlivesTheBroker(t *testing.T) {
	t.Parallel()
	for _, e := range coretest.Ends {
		t.Run(e.Name, func(t *testing.T) {
			f := coretest.Open(t)
			c := holdState(f)
			c.Durable("q")
			c.Send("q", "m")
			c.Ch.Remember("a", []byte("1"))
			c.Ch.Remember("b", []byte("2"))
			c.MustFlush()
			c.Ch.Remember("a", []byte("3"))
			c.Ch.Forget("b")
			c.Ch.Forget("never")
			if _, err := c.Ch.Publish(keptMessage("", "q", "m", "kept")); err != nil {
				t.Fatal(err)
			}
			if _, err := c.Ch.Publish(keptMessage("amq.topic", "nobody", "n", "unrouted")); err != nil {
				t.Fatal(err)
			}
			c.MustFlush()
			awaitConfirm(c, 8)
			const all = "a=3 m=kept n=unrouted"
			coretest.Want(t, "before", clientState(f), all)
			e.End(f)
			coretest.Want(t, "after", clientState(f), all)
			c = holdState(f)
			coretest.Want(t, "in the queue", c.Drain("q"), "m kept")
			c.Ch.Forget("a")
			c.Ch.Forget("m")
			c.MustFlush()
			e.End(f)
			coretest.Want(t, "after another", clientState(f), "n=unrouted")
		})
	}
}

// A client that is told that its acknowledgement counts must not get the message again.
func TestASafeSettlementComesWithWhatIsRememberedOrNotAtAll(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := holdState(f)
	c.Durable("q")
	c.Send("q", "1", "2", "3")
	c.MustConsume("q", queue.Consumer{Tag: "c"})
	coretest.Want(t, "deliveries", c.Received(3), "1 2 3")
	c.Ch.SettleSafely(2, queue.Acked)
	c.Ch.Remember("second", nil)
	c.MustFlush()
	awaitConfirm(c, 5)
	copied := f.CopyData() // without what the journal writes later: the batch alone must have it
	f.Stop()
	f.Config.Data = copied
	f.Start()
	coretest.Want(t, "state", clientState(f), "second=")
	c = holdState(f)
	coretest.Want(t, "again", c.Drain("q"), "1+ 3+")
}

func TestClientsOfAMQPSeeNothingOfAnotherProtocol(t *testing.T) {
	t.Parallel()
	m := keptMessage("", "q", "key", "body")
	native, ok := message.NativeOf(&m.Header, m.Flags)
	coretest.Want(t, "native part", fmt.Sprintf("%s %s %v", native.StateKey, native.Data, ok), "key more true")
	if _, ok := message.NativeOf(&m.Header, 0); ok {
		t.Error("a client's own header passes for another protocol's")
	}
	visible, err := amqp.ParseHeader(m.VisibleHeader())
	if err != nil || visible.Has(amqp.PropertyHeaders) || visible.DeliveryMode != amqp.Persistent {
		t.Errorf("visible: %+v, %v", visible, err)
	}
}
