package entity

import (
	"cmp"
	"math"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

func (s *Session) declareQueue(m *amqp010.QueueDeclare) error {
	d := topology.QueueDeclaration{Name: router.CleanName(m.Queue), Passive: m.Passive, AcceptsAny: true}
	if err := checkQueueName(d.Name); err != nil {
		return err
	}
	if !m.Passive {
		if err := s.describeQueue(&d, m); err != nil {
			return err
		}
		if m.Exclusive {
			d.Holder = s.holder
		}
	}
	q, _, err := s.conn.EnsureQueue(d)
	switch {
	case q == nil && !m.Exclusive:
		_, _, err = s.conn.Caller.RedeclareRemote(d, err)
	case q == nil || !m.Exclusive:
	case q.Usage().Holder() == s.holder:
		s.remember(q)
		s.watchLocal(q)
	case err == nil:
		return amqp010.Errorf(amqp010.ResourceLocked, "queue '%s' in vhost '%s' is not exclusive to this session", d.Name, s.vhost.Name)
	}
	return err
}

// describeQueue fills in what the queue will be if it is new.
func (s *Session) describeQueue(d *topology.QueueDeclaration, m *amqp010.QueueDeclare) error {
	alternate := router.CleanName(m.AlternateExchange)
	if err := cmp.Or(checkText(alternate), s.conn.MayUse(access.Configure, access.Queue(d.Name))); err != nil {
		return err
	}
	args, err := decodeArguments(m.Arguments)
	if err != nil {
		return err
	}
	if err := translate(args); err != nil {
		return err
	}
	if alternate != "" && s.vhost.QueueNamed(d.Name) == nil {
		if err := s.checkAlternate(alternate); err != nil {
			return err
		}
	}
	if alternate != "" {
		args[argDeadLetterExchange], args[policy.ArgDeadLetterOnDelete] = alternate, true
	}
	d.Arguments, d.Durable, d.AutoDelete = args, m.Durable, m.AutoDelete && !deletesLater(args)
	// A queue that ends with its session is exclusive in the sense of AMQP 0-9-1 too, and so is never stored or exported. But if it is durable
	// and has an alternate, its messages must survive a crash.
	d.Exclusive = m.Exclusive && d.AutoDelete && (!d.Durable || alternate == "")
	if _, typed := args[argQueueType]; !typed && s.vhost.DefaultType() != policy.Classic && !s.fitsDefaultType(d, m) {
		args[argQueueType] = policy.Classic.String()
	}
	return nil
}

// fitsDefaultType reports whether a queue can have the virtual host's default type. Qpid's clients know no types, so their queues are
// classic if it cannot.
func (s *Session) fitsDefaultType(d *topology.QueueDeclaration, m *amqp010.QueueDeclare) bool {
	if !m.Durable || d.AutoDelete {
		return true // the default does not apply to it
	}
	_, err := policy.ParseQueue(s.vhost.Wish(&queue.Declaration{Name: d.Name, Durable: true}), d.Arguments)
	return err == nil && !m.Exclusive && !deletesLater(d.Arguments)
}

func (s *Session) deleteQueue(m *amqp010.QueueDelete) error {
	q, err := s.useQueue(m.Queue, access.Configure)
	if err == nil {
		_, err = s.conn.DeleteQueue(q.Name, m.IfUnused, m.IfEmpty)
	}
	return err
}

func (s *Session) purge(m *amqp010.QueuePurge) error {
	q, err := s.useQueue(m.Queue, access.Read)
	if err == nil {
		_, err = s.conn.Purge(q.Name)
	}
	return err
}

func (s *Session) queryQueue(m *amqp010.QueueQuery) *amqp010.QueueQueryResult {
	q := s.visibleQueue(router.CleanName(m.Queue))
	if q == nil {
		return &amqp010.QueueQueryResult{}
	}
	info := s.vhost.InfoOf(q)
	alternate := s.vhost.QueueRules(q).DeadLetterExchange
	return &amqp010.QueueQueryResult{
		Queue: q.Name, AlternateExchange: alternate, Durable: q.Durable, Exclusive: q.Usage().ExclusiveTo() != nil,
		AutoDelete: q.AutoDelete || deletesLater(q.Arguments), Arguments: message.ArgumentsIn010(q.Arguments),
		MessageCount: uint32(min(int64(info.Ready), math.MaxUint32)), SubscriberCount: uint32(info.Consumers),
	}
}

// visibleQueue returns a queue if the user may know of it, or nil.
func (s *Session) visibleQueue(name string) *queue.Queue {
	if name == "" || !s.maySee(access.Queue(name)) {
		return nil
	}
	return s.vhost.QueueNamed(name)
}
