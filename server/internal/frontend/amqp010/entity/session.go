package entity

import (
	"cmp"
	"maps"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Session is the part of an AMQP 0-10 session that declares things. Owned by the connection's reader.
type Session struct {
	conn   *broker.Connection
	vhost  *broker.VHost
	holder *queue.Holder

	held    map[*queue.Queue]struct{} // its exclusive queues
	pruneAt int                       // the size of held at which deleted queues are removed
}

// NewSession returns a session of a connection. [Session.Close] must follow.
func NewSession(c *broker.Connection) *Session {
	return &Session{conn: c, vhost: c.VHost(), holder: &queue.Holder{Owner: c.Owner}}
}

// Execute executes a command of the exchange or the queue class. The result is nil unless the command has one. Without an error, a change
// of something durable has been synced. After wal.ErrFull the command may be executed again.
func (s *Session) Execute(command amqp010.Method) (amqp010.Struct, error) {
	switch m := command.(type) {
	case *amqp010.ExchangeDeclare:
		return nil, s.declareExchange(m)
	case *amqp010.ExchangeDelete:
		return nil, s.deleteExchange(m)
	case *amqp010.ExchangeQuery:
		return s.queryExchange(m), nil
	case *amqp010.ExchangeBind:
		return nil, s.bind(m)
	case *amqp010.ExchangeUnbind:
		return nil, s.unbind(m)
	case *amqp010.ExchangeBound:
		return s.bound(m)
	case *amqp010.QueueDeclare:
		return nil, s.declareQueue(m)
	case *amqp010.QueueDelete:
		return nil, s.deleteQueue(m)
	case *amqp010.QueuePurge:
		return nil, s.purge(m)
	case *amqp010.QueueQuery:
		return s.queryQueue(m), nil
	}
	return nil, amqp010.Errorf(amqp010.NotImplemented, "%v is not implemented", command.Code())
}

// CheckQueue is called before a subscription. It refuses a queue that the user may not read, that is missing, or that another session has
// to itself.
func (s *Session) CheckQueue(name string) error {
	q, err := s.useQueue(name, access.Read)
	if err == nil {
		s.watchLocal(q)
	}
	return err
}

// Close gives up the session's exclusive queues, and deletes those that are auto-delete. The session's deliveries must have returned to
// their queues.
func (s *Session) Close() {
	for q := range s.held {
		s.vhost.EndHold(q, s.conn.RelayInterrupted())
	}
	s.held = nil
}

// remember notes a queue that the session holds, and forgets the deleted ones each time their number has doubled.
func (s *Session) remember(q *queue.Queue) {
	const few = 16
	if s.held == nil {
		s.held = make(map[*queue.Queue]struct{})
	}
	if s.held[q] = struct{}{}; len(s.held) < max(s.pruneAt, few) {
		return
	}
	maps.DeleteFunc(s.held, func(q *queue.Queue, _ struct{}) bool { return s.vhost.QueueNamed(q.Name) != q })
	s.pruneAt = 2 * len(s.held)
}

// watchLocal is called for a queue that the connection may get to itself. Other connections pay nothing for no-local.
func (s *Session) watchLocal(q *queue.Queue) {
	if isNoLocal(q) {
		s.conn.SkipLocal(isNoLocal)
	}
}

// useQueue returns the queue for an operation. The permission is checked first, so an error reveals nothing.
func (s *Session) useQueue(name string, o access.Operation) (*queue.Queue, error) {
	name = router.CleanName(name)
	if err := cmp.Or(checkQueueName(name), s.conn.MayUse(o, access.Queue(name))); err != nil {
		return nil, err
	}
	q := s.vhost.QueueNamed(name)
	if q == nil {
		return nil, s.vhost.NoQueue(name)
	}
	if h := q.Usage().Holder(); h != nil && h != s.holder || q.Usage().Excludes(s.conn.Owner) {
		return nil, amqp010.Errorf(amqp010.ResourceLocked, "queue '%s' in vhost '%s' is exclusive to another session", name, s.vhost.Name)
	}
	return q, nil
}

// maySee reports whether the user has any permission for something, as a passive declaration requires.
func (s *Session) maySee(r access.Resource) bool { return s.conn.Permits.CheckAny(r) == nil }

func checkQueueName(name string) error {
	if name == "" {
		return amqp010.Errorf(amqp010.IllegalArgument, "the queue name is empty")
	}
	return checkText(name)
}

// checkText refuses names and keys that the other protocols and the API could not carry.
func checkText(texts ...string) error {
	for _, text := range texts {
		if !utf8.ValidString(text) {
			return amqp010.Errorf(amqp010.InvalidArgument, "%q is not valid UTF-8", text)
		}
	}
	return nil
}
