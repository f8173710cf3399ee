package broker_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// clientState describes what the virtual host keeps for clients: values, and the bodies of messages.
func (f *fixture) clientState() string {
	f.Helper()
	vh := f.broker.VHost("/")
	records := make(map[string]segment.LSN)
	for _, k := range vh.ClientKeys.Stored(func(schema.KeyPrefix) bool { return true }) {
		records[k.Key] = k.Record
	}
	view := f.broker.NewView()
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
func (f *fixture) holdState() *client {
	f.Helper()
	c := f.client()
	if err := c.VHost().HoldClientState(); err != nil {
		f.Fatal(err)
	}
	selectConfirms(f, c.ch)
	return c
}

func (c *client) awaitConfirm(seq uint64) {
	c.f.Helper()
	c.sink.await(c.f, "confirm", func() bool { return c.sink.confirmedLocked(c.ch.Number) >= seq })
}

// keptMessage is a message that the host keeps under a key.
func keptMessage(exchange, key, stateKey, body string) *message.Message {
	table := message.Native{StateKey: []byte(stateKey), Data: []byte("more")}.AppendTo(nil)
	m := publication(exchange, key, amqp.Properties{DeliveryMode: amqp.Persistent}, body)
	m.StateKey, m.Flags = stateKey, segment.FlagNative
	m.Header, _ = amqp.ParseHeader(m.Header.AppendWithHeaders(nil, table))
	return m
}

func TestClientStateOutlivesTheBroker(t *testing.T) {
	t.Parallel()
	for _, e := range ends {
		t.Run(e.name, func(t *testing.T) {
			f := open(t)
			c := f.holdState()
			c.durable("q")
			c.send("q", "m")
			c.ch.Remember("a", []byte("1"))
			c.ch.Remember("b", []byte("2"))
			c.flush()
			c.ch.Remember("a", []byte("3"))
			c.ch.Forget("b")
			c.ch.Forget("never")
			if _, err := c.ch.Publish(keptMessage("", "q", "m", "kept")); err != nil {
				t.Fatal(err)
			}
			if _, err := c.ch.Publish(keptMessage("amq.topic", "nobody", "n", "unrouted")); err != nil {
				t.Fatal(err)
			}
			c.flush()
			c.awaitConfirm(8)
			const all = "a=3 m=kept n=unrouted"
			want(t, "before", f.clientState(), all)
			e.end(f)
			want(t, "after", f.clientState(), all)
			c = f.holdState()
			want(t, "in the queue", c.drain("q"), "m kept")
			c.ch.Forget("a")
			c.ch.Forget("m")
			c.flush()
			e.end(f)
			want(t, "after another", f.clientState(), "n=unrouted")
		})
	}
}

// A client that is told that its acknowledgement counts must not get the message again.
func TestASafeSettlementComesWithWhatIsRememberedOrNotAtAll(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.holdState()
	c.durable("q")
	c.send("q", "1", "2", "3")
	c.consume("q", queue.Consumer{Tag: "c"})
	want(t, "deliveries", c.received(3), "1 2 3")
	c.ch.SettleSafely(2, queue.Acked)
	c.ch.Remember("second", nil)
	c.flush()
	c.awaitConfirm(5)
	copied := f.copyData() // without what the journal writes later: the batch alone must have it
	f.stop()
	f.cfg.Data = copied
	f.start()
	want(t, "state", f.clientState(), "second=")
	c = f.holdState()
	want(t, "again", c.drain("q"), "1+ 3+")
}

func TestClientsOfAMQPSeeNothingOfAnotherProtocol(t *testing.T) {
	t.Parallel()
	m := keptMessage("", "q", "key", "body")
	native, ok := message.NativeOf(&m.Header, m.Flags)
	want(t, "native part", fmt.Sprintf("%s %s %v", native.StateKey, native.Data, ok), "key more true")
	if _, ok := message.NativeOf(&m.Header, 0); ok {
		t.Error("a client's own header passes for another protocol's")
	}
	visible, err := amqp.ParseHeader(m.VisibleHeader())
	if err != nil || visible.Has(amqp.PropertyHeaders) || visible.DeliveryMode != amqp.Persistent {
		t.Errorf("visible: %+v, %v", visible, err)
	}
}
