package e2e_test

import (
	"bytes"
	"fmt"
	"net"
	"path/filepath"
	"reflect"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/amqp010test"
	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// typedSession is a session of AMQP 0-10 that sends and expects one message, which AMQP 0-9-1 cannot express.
type typedSession struct {
	*amqp010test.Session
	t *testing.T
}

const typedIDText = "ab000000-0000-0000-0000-000000000001"

var typedHeaders = map[string]any{"id": amqp010.UUID{0: 0xab, 15: 1}, "count": uint64(7), "raw": []byte("text"), "CC": "nobody"}

func attachTyped(t *testing.T, b *brokertest.Broker) typedSession {
	t.Helper()
	s := typedSession{t: t}
	c, err := amqp010test.Dial(b.Address(t), amqp010test.Options{})
	s.must(err)
	t.Cleanup(c.Abort)
	s.Session, err = c.Attach("typed")
	s.must(err)
	return s
}

func (s typedSession) must(err error) {
	s.t.Helper()
	check(s.t, err)
}

func (s typedSession) send(exchange, key string) {
	s.t.Helper()
	m := amqp010test.Persistent(exchange, key, "typed").WithHeaders(typedHeaders)
	m.Header.Delivery.Timestamp = amqp010.Some[uint64](1_700_000_000_123)
	s.must(s.Publish(m))
}

// next waits for the next message of a queue.
func (s typedSession) next(queue string) *amqp010test.Delivery {
	s.t.Helper()
	s.must(s.Subscribe(queue, "next", 1))
	d, err := s.Receive()
	s.must(err)
	s.must(s.Run(&amqp010.MessageCancel{Destination: "next"}))
	return d
}

func (s typedSession) expect(queue string) *amqp010test.Delivery {
	s.t.Helper()
	d := s.next(queue)
	headers := d.Header.Message.ApplicationHeaders.Decode()
	for name, want := range typedHeaders {
		if !reflect.DeepEqual(headers[name], want) {
			s.t.Errorf("queue %s: header %s is %#v, want %#v", queue, name, headers[name], want)
		}
	}
	if ms := d.Header.Delivery.Timestamp.Value; ms != 1_700_000_000_123 || string(d.Body) != "typed" || headers["x-native"] != nil {
		s.t.Errorf("queue %s: timestamp %d, body %q, headers %v", queue, ms, d.Body, headers)
	}
	return d
}

func TestAMQP010MessagesCrossToAndFromEveryProtocol(t *testing.T) {
	brokertest.NeedsProcess(t)
	t.Parallel()
	address := fmt.Sprint("127.0.0.1:", brokertest.FreePort(t))
	b := brokertest.Start(t, t.TempDir(), "--mqtt", address)
	c, s, peer := b.Connect(t), attachTyped(t, b), dialPeer(t, address, "", "peer", nil)
	socket, err := net.Dial("tcp", b.Address(t))
	s.must(err)
	one := amqp1test.Connect(t, socket, amqp1test.Options{}).Begin()
	for queue, key := range map[string]string{"basic": "out.*", "one": "out.*", "own": "out.*", "in": "in.*"} {
		c.Bind(c.Declare(queue, brokertest.QueueSpec{Durable: true}), key, "amq.topic", nil)
	}
	peer.subscribe("out/+")

	s.send("amq.topic", "out.1")
	s.expect("own")
	peer.awaitAll(mqttMessage{"out/1", "typed"})
	want := amqp091.Table{"id": typedIDText, "count": int64(7), "raw": "text", "CC": "nobody"}
	if d := c.Fetch("basic"); !reflect.DeepEqual(d.Headers, want) || d.Timestamp.Unix() != 1_700_000_000 {
		t.Errorf("AMQP 0-9-1 got %v at %v", d.Headers, d.Timestamp)
	}
	if d := one.Receiver("/queues/one").Take(); d.Body() != "typed" || d.Application("id") != typedIDText || d.Annotation("x-native") != nil {
		t.Errorf("AMQP 1.0 got %q", d.Bare())
	}

	c.SendMessage("amq.topic", "in.basic", amqp091.Publishing{Body: []byte("basic"), Headers: amqp091.Table{"n": int32(1)}})
	c.WantReady("in", 1)
	one.Sender("/exchanges/amq.topic/in.one").Publish(amqp1test.Message{Value: "one", Properties: map[int]any{amqp1.CorrelationID: "c"}}.Encode())
	peer.publish("in/mqtt", "mqtt", true)
	for _, want := range []string{"in.basic basic  map[n:1]", "in.one one c map[]", "in.mqtt mqtt  map[]"} {
		d := s.next("in")
		m := d.Header.Message
		if got := fmt.Sprintf("%s %s %s %v", d.Header.Delivery.RoutingKey, d.Body, m.CorrelationID, m.ApplicationHeaders.Decode()); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestAMQP010TypesSurviveDeadLettersMovesAndArchives(t *testing.T) {
	brokertest.NeedsProcess(t)
	t.Parallel()
	from, to := brokertest.Start(t, t.TempDir()), brokertest.Start(t, t.TempDir())
	old, now := from.Connect(t), to.Connect(t)
	for _, queue := range []string{"dead", "moved", "archived", "local", "shifted"} {
		old.Declare(queue, brokertest.QueueSpec{Durable: true})
		now.Declare(queue, brokertest.QueueSpec{Durable: true})
	}
	old.Declare("work", brokertest.QueueSpec{Durable: true, Args: amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}})
	s, there := attachTyped(t, from), attachTyped(t, to)
	for _, queue := range []string{"work", "moved", "archived", "local"} {
		s.send("", queue)
	}

	s.must(s.Run(&amqp010.MessageReject{Transfers: amqp010.SetOf(s.expect("work").ID)}))
	if _, ok := s.expect("dead").Header.Message.ApplicationHeaders.Lookup("x-death"); !ok {
		t.Error("the dead letter has no x-death")
	}
	from.Operate(t, "queue", "move", "local", "shifted")
	s.expect("shifted")
	run(t, "move", "moved", "--from-url", from.URL, "--to-url", to.URL)
	there.expect("moved")

	archive := filepath.Join(t.TempDir(), "archive")
	run(t, "log", "export", "--data", from.Dir, "--held", "--queue", "archived", "-o", archive)
	run(t, "log", "import", archive, "--url", to.URL)
	there.expect("archived")
	for _, file := range savedLines(t, from, "archived") {
		run(t, "log", "import", file, "--url", to.URL)
		there.expect("archived")
	}
	shown := []byte(run(t, "log", "cat", "--data", to.Dir, "--queue", "archived", "--json"))
	if !bytes.Contains(shown, []byte("amqp-0-10")) || bytes.Contains(shown, []byte("mqtt")) {
		t.Errorf("log cat shows %s", shown)
	}
}
