package load

import (
	"bytes"
	"context"
	"errors"
	"net"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// scaleApp scales a workload of Apps, shortens its waits, and leaves it at least five messages per queue.
func scaleApp(w Workload, factor float64) Workload {
	w.Scale(factor)
	w.app.outage, w.app.ttl = 0, w.app.ttl/20
	if most := w.Messages / 100 * 20; w.Queues > most { // a multiple of the shared connections
		w.Queues, w.Consumers = most, min(w.Consumers, most)
	}
	return w
}

// tinyApp returns the named workload with 100 operations.
func tinyApp(name string) Workload {
	all := Apps()
	return scaleApp(all[slices.IndexFunc(all, func(w Workload) bool { return w.Name == name })], 0)
}

func TestEveryAppRunsWithoutFault(t *testing.T) {
	t.Parallel()
	address := startServer(t, smallSegment)
	type counts struct{ declared, published, delivered uint64 }
	unusual := map[string]counts{"subscribe": {100, 0, 0}, "drain-one": {0, 0, 5}, "drain-all": {0, 0, 100}, "priorities": {0, 0, 100}}
	for _, w := range Apps() {
		t.Run(w.Name, func(t *testing.T) {
			m := Measurement{Workload: tinyApp(w.Name), Address: address}
			results, err := m.Run(t.Context())
			if err != nil || len(results) != 1 {
				t.Fatalf("%+v, %v", results, err)
			}
			want, ok := unusual[w.Name]
			if !ok {
				want = counts{0, 100, 100}
			}
			if r := results[0]; r.Failed() || (counts{r.Declared, r.Published, r.Delivered}) != want {
				t.Errorf("%+v, want %+v", r, want)
			}
		})
	}
}

func TestDrainFindsLossesInQueuesWithoutConsumers(t *testing.T) {
	t.Parallel()
	m := Measurement{Workload: tinyApp("drain-one"), Address: startServer(t, smallSegment)}
	m.Meter = hook{func() {
		c, err := m.dialApp(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if err := closeAfter(c.Conn, c.call(&amqp.QueuePurge{Queue: m.Workload.queueName(3)})); err != nil {
			t.Fatal(err)
		}
	}}
	if results, err := m.Run(t.Context()); err != nil || results[0].Faults != (Faults{Lost: 5}) {
		t.Errorf("%+v, %v", results, err)
	}
}

func TestAppFailsWhenDeliveriesAreMissing(t *testing.T) {
	t.Parallel()
	broker := &fakeBroker{mischief: func(m []fakeMessage) []fakeMessage { return m[1:] }}
	m := Measurement{Workload: tinyApp("priorities"), Address: broker.start(t)}
	m.Meter = hook{func() { m.Patience = 1 }}
	_, err := m.Run(t.Context())
	wantFault(t, err, "no progress")
}

func TestInterruptedAppHasNoFaults(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	m := Measurement{Workload: tinyApp("rpc"), Address: startServer(t, smallSegment), Meter: hook{cancel}}
	if results, err := m.Run(ctx); !errors.Is(err, context.Canceled) || len(results) > 0 && results[0].Failed() {
		t.Errorf("%+v, %v", results, err)
	}
}

func TestAppFindsWrongDeliveries(t *testing.T) {
	m := &Measurement{Workload: tinyApp("drain-one")}
	a := appRun{Measurement: m, ledger: newLedger(&m.Workload), publishers: []*appProducer{{total: 100}}}
	c := &appConn{deliver: amqp.BasicDeliver{ConsumerTag: []byte("0")}, body: make([]byte, stampSize)}
	latest := make([]uint64, m.Workload.Queues)
	for _, s := range []stamp{{sequence: 40}, {sequence: 40}, {sequence: 20}, {sequence: 41}, {sequence: 100}, {producer: 1}} {
		s.put(c.body)
		a.note(c, latest)
	}
	if want := (Faults{Duplicated: 1, Reordered: 1, Misrouted: 1, Foreign: 2}); a.faults != want {
		t.Errorf("%+v, want %+v", a.faults, want)
	}
}

// writeLog is a connection that records its writes.
type writeLog struct {
	net.Conn
	writes [][]byte
}

func (l *writeLog) Write(p []byte) (int, error) {
	l.writes = append(l.writes, slices.Clone(p))
	return len(p), nil
}

func TestAppWritesEachPublishAndAckByItself(t *testing.T) {
	socket := &writeLog{}
	c := &appConn{Conn: client.NewConn(socket, client.MaxFrame, 0), deliver: amqp.BasicDeliver{DeliveryTag: 7}}
	p := newAppProducer(&Measurement{Workload: tinyApp("many-queues")}, c, 0)
	if err := errors.Join(p.publishConfirmed(t.Context()), c.finish(false)); err != nil || len(socket.writes) != 2 {
		t.Fatalf("%d writes, %v", len(socket.writes), err)
	}
	if publish := socket.writes[0]; !bytes.Contains(publish, []byte("traceparent")) || bytes.Contains(publish, []byte(labelMark)) {
		t.Errorf("the publish lacks its headers or ids: %q", publish)
	}
	if want := amqp.AppendMethod(nil, client.FirstChannel, &amqp.BasicAck{DeliveryTag: 7}); !bytes.Equal(socket.writes[1], want) {
		t.Errorf("ack %x, want %x", socket.writes[1], want)
	}
}
