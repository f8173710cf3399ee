package protocoltest_test

import (
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/amqp010test"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/server/rig"
)

// entityFixture is a running server.
type entityFixture struct {
	*rig.Server
	t *testing.T
}

func setUpEntities(t *testing.T) *entityFixture {
	t.Helper()
	t.Parallel()
	return &entityFixture{rig.Start(t, rig.Options{}), t}
}

func (f *entityFixture) restart() { f.Server = f.Restart(f.t) }

func (f *entityFixture) put(path string, body object) {
	f.t.Helper()
	f.API().Call(f.t, "PUT", "/api/"+path, body, nil)
}

// session opens a connection as guest, and a session on it.
func (f *entityFixture) session() *session {
	f.t.Helper()
	return f.sessionWith(amqp010test.Options{})
}

func (f *entityFixture) sessionWith(o amqp010test.Options) *session {
	f.t.Helper()
	c, err := amqp010test.Connect(f.Dial(f.t), o)
	must(f.t, err)
	return (&session{Session: &amqp010test.Session{Conn: c}, t: f.t, attached: new(int)}).another()
}

type session struct {
	*amqp010test.Session
	t        *testing.T
	attached *int // sessions of the connection so far
}

// another opens a session on the same connection.
func (s *session) another() *session {
	s.t.Helper()
	*s.attached++
	next, err := s.Conn.Attach(string(rune('a' + *s.attached)))
	must(s.t, err)
	return &session{next, s.t, s.attached}
}

func (s *session) run(commands ...wire.Method) {
	s.t.Helper()
	must(s.t, s.Run(commands...))
}

// refused checks that a command fails in another session of the connection.
func (s *session) refused(code wire.ErrorCode, command wire.Method) {
	s.t.Helper()
	if err := s.another().Run(command); amqp010test.ErrorCode(err) != code {
		s.t.Errorf("%T%+v: got %v, want code %d", command, command, err, code)
	}
}

// publish sends persistent messages to a queue.
func (s *session) publish(queue string, bodies ...string) {
	s.t.Helper()
	var messages []*amqp010test.Message
	for _, body := range bodies {
		messages = append(messages, amqp010test.Persistent("", queue, body))
	}
	must(s.t, s.Publish(messages...))
}

func (s *session) query(queue string) *wire.QueueQueryResult {
	s.t.Helper()
	r, err := amqp010test.Call[*wire.QueueQueryResult](s.Session, &wire.QueueQuery{Queue: queue})
	must(s.t, err)
	return r
}

func (s *session) wantQueue(name string, exists bool) {
	s.t.Helper()
	if got := s.query(name).Queue != ""; got != exists {
		s.t.Errorf("queue %s exists: %v, want %v", name, got, exists)
	}
}

func (s *session) bound(m wire.ExchangeBound) wire.ExchangeBoundResult {
	s.t.Helper()
	r, err := amqp010test.Call[*wire.ExchangeBoundResult](s.Session, &m)
	must(s.t, err)
	return *r
}

// wantMessages acquires all ready messages of a queue, and checks their bodies.
func (s *session) wantMessages(queue string, want ...string) []*amqp010test.Delivery {
	s.t.Helper()
	deliveries, err := s.Fetch(queue, uint32(len(want)+1))
	must(s.t, err)
	var got []string
	for _, d := range deliveries {
		got = append(got, string(d.Body))
	}
	if !slices.Equal(got, want) {
		s.t.Fatalf("queue %s has %q, want %q", queue, got, want)
	}
	return deliveries
}

// declareAlternate declares the fanout exchange "alt" with the queue "orphans".
func (s *session) declareAlternate() {
	s.t.Helper()
	s.run(&wire.ExchangeDeclare{Exchange: "alt", Type: "fanout", Durable: true}, &wire.QueueDeclare{Queue: "orphans", Durable: true},
		&wire.ExchangeBind{Queue: "orphans", Exchange: "alt"})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
